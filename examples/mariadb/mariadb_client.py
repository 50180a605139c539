"""A client program for MariaDB that runs the transactions of the workload `append`."""

import json
import sys
from typing import Any

import pymysql  # type: ignore[import-untyped,unused-ignore]

Message = dict[str, Any]
# Deadlock, lock wait timeout, and a row that changed since the snapshot.
CONFLICTS = {1213, 1205, 1020}
APPEND = "insert into test.lists values (%s, %s) on duplicate key update v = concat(v, ',', values(v))"


def connect(hello: Message) -> Any:
    host, port = hello["node"].rsplit(":", 1)
    isolation = f"set session transaction isolation level {hello['settings']['isolation']}"
    return pymysql.connect(host=host, port=int(port), user="root", init_command=isolation)


def execute(cursor: Any, step: list[Any]) -> list[Any]:
    kind, key, value = step
    if kind == "append":
        cursor.execute(APPEND, (key, value))
        return step
    cursor.execute("select v from test.lists where k = %s", (key,))
    row = cursor.fetchone()
    return [kind, key, [int(element) for element in row[0].split(",")] if row else []]


def invoke(connection: Any, op: Message) -> Message:
    cursor = connection.cursor()
    if op["f"] == "ready":
        cursor.execute("select 1")
        return {"type": "ok"}
    if op["f"] == "init":
        cursor.execute("create database if not exists test")
        cursor.execute("create table test.lists (k int primary key, v text) engine = InnoDB")
        return {"type": "ok"}
    try:
        steps = [execute(cursor, step) for step in op["value"]]
    except pymysql.MySQLError as error:
        if error.args[0] not in CONFLICTS:
            raise
        connection.rollback()
        return {"type": "fail", "error": str(error)}
    connection.commit()
    return {"type": "ok", "value": steps}


def main() -> None:
    """Any other error ends the program, which leaves the outcome unknown."""
    connection = connect(json.loads(sys.stdin.readline()))
    print(json.dumps({"hello": 1}), flush=True)
    for line in sys.stdin:
        print(json.dumps(invoke(connection, json.loads(line))), flush=True)


main()
