"""A client program that is its own system: a shop in a locked file, with switchable bugs."""

import fcntl
import json
import sys
from typing import Any

Message = dict[str, Any]
path, bug = sys.argv[1:]


def pay(shop: Message, op: Message) -> Message:
    resent = op["id"] in shop
    if resent and bug == "refuses-resends":
        return {"type": "fail", "error": "seen before"}
    if not resent or bug == "charges-twice":
        total = f"total {op['key']}"
        shop[total] = shop[op["id"]] = shop.get(total, 0) + op["value"]
    if not resent and op["value"] == 9 and bug in ("loses-responses", "refuses-resends"):
        return {"type": "info", "error": "the response was lost"}
    return {"type": "ok", "value": shop[op["id"]]}


def invoke(shop: Message, op: Message) -> Message:
    if op["f"] == "pay":
        return pay(shop, op)
    if op["f"] == "total":
        return {"type": "ok", "value": shop.get(f"total {op['key']}", 0)}
    seat = f"seat {op['key']}"
    holder = shop.get(seat)
    if op["f"] == "read":
        return {"type": "ok", "value": str(holder) if holder and bug == "strings" else holder}
    if op["f"] == "reserve":
        done = holder is None or bug == "double-booking"
        shop[seat] = op["value"] if done else holder
    else:
        done = holder == op["value"]
        shop[seat] = None if done else holder
    return {"type": "ok", "value": done}


sys.stdin.readline()
print('{"hello":1}', flush=True)
for line in sys.stdin:
    with open(path, "a+") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        file.seek(0)
        state = json.loads(file.read() or "{}")
        response = invoke(state, json.loads(line))
        file.truncate(0)
        json.dump(state, file)
    print(json.dumps(response), flush=True)
