"""Initialises a Vault cluster, or unseals a node: python3 vault_operator.py init|unseal HOST:PORT DATA..."""

import json
import os
import signal
import sys
import time
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any

action, address, *directories = sys.argv[1:]
key_files = [Path(directory, "unseal-key") for directory in directories]


def request(path: str, body: Any = None, token: str = "") -> Any:
    """Repeats a request until it succeeds."""
    while True:
        time.sleep(0.2)
        with suppress(OSError, HTTPException), closing(HTTPConnection(address)) as connection:
            method = "POST" if body else "GET"
            connection.request(method, f"/v1/{path}", body and json.dumps(body), {"X-Vault-Token": token})
            response = connection.getresponse()
            text = response.read()
            if response.status < 300:
                return json.loads(text or "{}")
            print(path, text.decode().strip(), flush=True)


def init() -> None:
    secrets = request("sys/init", {"secret_shares": 1, "secret_threshold": 1})
    for path in key_files:
        with path.open("w") as file:
            print(secrets["keys"][0], file=file, flush=True)
            os.fsync(file)
    root = secrets["root_token"]
    request("sys/storage/raft/autopilot/configuration", {"server_stabilization_time": "1s"}, root)
    request("sys/mounts/kv", {"type": "kv-v2"}, root)
    request("auth/token/create", {"id": "tester"}, root)
    while len(request("sys/storage/raft/autopilot/state", token=root)["data"]["voters"]) < len(directories):
        pass


def unseal() -> None:
    while request("sys/seal-status")["sealed"]:
        if key_files[0].exists() and (key := key_files[0].read_text().strip()):
            request("sys/unseal", {"key": key})
            deadline = time.monotonic() + 20
            while time.monotonic() < deadline and request("sys/seal-status")["sealed"]:
                pass
    signal.pause()  # The node counts as down once one of its commands exits.


{"init": init, "unseal": unseal}[action]()
