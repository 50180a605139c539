"""A client program for a MongoDB replica set: python3 mongodb_client.py HOST:PORT..."""

import json
import sys
from typing import Any

from pymongo import MongoClient, errors  # type: ignore[import-not-found,unused-ignore]

Message = dict[str, Any]
members = sys.argv[1:]


def probe(node: Any, question: str) -> Message:
    if question == "init":
        config = {
            "_id": "rs",
            "members": [{"_id": number, "host": host} for number, host in enumerate(members)],
            "settings": {"electionTimeoutMillis": 2000, "heartbeatIntervalMillis": 500, "chainingAllowed": False},
        }
        node.admin.command("replSetInitiate", config)
        return {"type": "ok"}
    status = node.admin.command("hello")
    if question == "ready":
        return {"type": "ok"} if "primary" in status else {"type": "fail", "error": "no primary yet"}
    # An election id ends with the term.
    term = int(str(status.get("electionId", 0))[-8:], 16)
    return {"type": "ok", "value": status["isWritablePrimary"], "rank": term}


def invoke(cluster: Any, op: Message) -> Message:
    sets = cluster.test.sets
    if op["f"] == "add":
        sets.update_one({"_id": op["key"]}, {"$push": {"elements": op["value"]}}, upsert=True)
        return {"type": "ok"}
    document = sets.find_one({"_id": op["key"]})
    return {"type": "ok", "value": document["elements"] if document else []}


def connect(hello: Message) -> Any:
    if hello["workload"] == "probe":
        return MongoClient(hello["node"], directConnection=True, serverSelectionTimeoutMS=5000)
    return MongoClient(
        members,
        replicaSet="rs",
        w=hello["settings"]["w"],
        readConcernLevel=hello["settings"]["read"],
        retryWrites=False,
        retryReads=False,
        socketTimeoutMS=3000,
        serverSelectionTimeoutMS=1000,
        heartbeatFrequencyMS=500,
    )


def main() -> None:
    hello = json.loads(sys.stdin.readline())
    client = connect(hello)
    print(json.dumps({"hello": 1}), flush=True)
    for line in sys.stdin:
        op = json.loads(line)
        try:
            response = probe(client, op["f"]) if hello["workload"] == "probe" else invoke(client, op)
        except errors.ServerSelectionTimeoutError as error:  # Nothing was sent.
            response = {"type": "fail", "error": str(error)}
        except errors.PyMongoError as error:
            response = {"type": "info", "error": str(error)}
        print(json.dumps(response), flush=True)


main()
