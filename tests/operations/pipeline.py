"""A client program that is its own system, in a locked file: a job queue and two accounts.

Progress depends on requests, not on time, except that `late` hides one job until four seconds after
the first read that follows a successful probe. With a third argument it is the probe, and prints the backlog.
"""

import fcntl
import json
import sys
import time
from typing import Any

Message = dict[str, Any]
path, bug = sys.argv[1:3]


def work(state: Message) -> None:
    """Runs the older half of the jobs."""
    done = 0 if bug == "stuck" else (len(state["jobs"]) + 1) // 2
    state["effects"] += state["jobs"][:done]
    del state["jobs"][:done]
    if 0 < state.get("redelivery", 0) < time.time():
        state["effects"].append(state["first"])
        state["redelivery"] = 0


def invoke(state: Message, op: Message) -> object:
    if op["f"] == "submit":
        copies = {"loses": 0, "late": 0, "repeats": 2}.get(bug, 1) if op["value"] % 1000 == 1 else 1
        state.setdefault("first", op["value"])
        state["jobs"] += [op["value"]] * copies
        return None
    if op["f"] == "effects":
        effects = sorted(state["effects"])
        if bug == "late" and state.get("probe_held"):
            state.setdefault("redelivery", time.time() + 4)
        work(state)
        return effects
    if op["f"] == "pay":
        state["open"].append(f"payment-{state['next']}")
        state["next"] += 1
        state["balances"] = [state["balances"][0] - 1, state["balances"][1] + 1]
        return state["open"][-1]
    if op["f"] == "refund":
        is_open = op["value"]["id"] in state["open"]
        state["open"] = [other for other in state["open"] if other != op["value"]["id"]]
        state["balances"][0] += is_open or bug == "refunds-twice"
        state["balances"][1] -= is_open
        return is_open
    if op["f"] == "ticket":
        state["next"] += 1
        return state["next"]
    return state["balances"]


def serve(op: Message | None) -> object:
    with open(path, "a+") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        file.seek(0)
        state = json.loads(
            file.read()
            or '{"jobs": [], "effects": [], "open": [], "next": 0, "balances": [50, 50]}'
        )
        if op is None:
            work(state)
            state["probe_held"] = not state["jobs"]
        result = len(state["jobs"]) if op is None else invoke(state, op)
        file.truncate(0)
        json.dump(state, file)
    return result


if sys.argv[3:]:
    print(serve(None))
else:
    sys.stdin.readline()
    print('{"hello":1}', flush=True)
    for line in sys.stdin:
        request = json.loads(line)
        if request["f"] == "submit":
            # A run in which no two operations overlap has no verdict.
            time.sleep(0.02)
        print(json.dumps({"type": "ok", "value": serve(request)}), flush=True)
