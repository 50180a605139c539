"""Shows a conditional publish that NATS rejects and stores: python3 nats_two_replies.py [--control]

A leader is paused until it has been replaced, and resumes while the publish is on its way. Its successor is slower to
answer. In the control, the old leader resumes before the publish. Needs `nats-server`.
"""

import argparse
import contextlib
import json
import signal
import socket
import subprocess
import time
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

Json = dict[str, Any]


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as free:
        return int(free.getsockname()[1])


class Server:
    def __init__(self, data: Path, peer: int, peers: list[int]) -> None:
        self.port, routes = free_port(), ",".join(f"nats://127.0.0.1:{port}" for port in peers)
        command = ["nats-server", "-js", "-sd", str(data), "-n", data.name, "-a", "127.0.0.1", "-p", str(self.port)]
        command += ["--cluster", f"nats://127.0.0.1:{peer}", "--cluster_name", "c", "--routes", routes]
        self.process = subprocess.Popen(command, stderr=subprocess.DEVNULL)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


class Client:
    def __init__(self, server: Server, timeout: int) -> None:
        self.connection = socket.create_connection(("127.0.0.1", server.port), timeout)
        self.inbox = f"inbox.{time.monotonic_ns()}"
        self.connection.sendall(f'CONNECT {{"verbose":false,"headers":true}}\r\nSUB {self.inbox} 1\r\n'.encode())
        self.replies = (json.loads(line) for line in self.connection.makefile() if line.startswith("{"))

    def send(self, subject: str, body: str, header: str = "") -> None:
        head = f"NATS/1.0\r\n{header}\r\n"
        self.connection.sendall(f"HPUB {subject} {self.inbox} {len(head)} {len(head + body)}\r\n{head}{body}\r\n".encode())


def request(server: Server, subject: str, body: str = "") -> Json:
    """Repeats a request until it succeeds."""
    for _ in range(60):
        with contextlib.suppress(OSError):
            client = Client(server, 2)
            client.send(subject, body)
            reply: Json = next(client.replies)
            if "error" not in reply:
                return reply
        time.sleep(0.5)
    raise TimeoutError(subject)


def trial(servers: dict[str, Server], is_control: bool) -> bool:
    """Whether the first reply to a conditional publish was a rejection, although its value was stored."""
    old = servers[request(servers["n0"], "$JS.API.STREAM.INFO.K")["cluster"]["leader"]]
    request(old, "K.key", "first")
    old.process.send_signal(signal.SIGSTOP)
    others = [server for server in servers.values() if server is not old]
    sequence = request(others[0], "K.key", "second")["seq"]
    new = servers[request(others[0], "$JS.API.STREAM.INFO.K")["cluster"]["leader"]]
    if is_control:
        old.process.send_signal(signal.SIGCONT)
        time.sleep(3)
    client = Client(next(it for it in others if it is not new), 10)
    time.sleep(0.2)
    new.process.send_signal(signal.SIGSTOP)
    client.send("K.key", "third", f"Nats-Expected-Last-Subject-Sequence: {sequence}\r\n")
    for server in (old, new):
        time.sleep(0.3)
        server.process.send_signal(signal.SIGCONT)
    first_reply = next(client.replies)
    time.sleep(3)
    stored = request(new, "$JS.API.STREAM.MSG.GET.K", '{"last_by_subj":"K.key"}')["message"]["data"] == "dGhpcmQ="
    print(first_reply, "stored" if stored else "not stored", flush=True)
    return bool(stored and "error" in first_reply)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--control", action="store_true")
    is_control, peers = parser.parse_args().control, [free_port() for _ in range(3)]
    with TemporaryDirectory() as data, contextlib.ExitStack() as stack:
        servers = {f"n{at}": Server(Path(data, f"n{at}"), port, peers) for at, port in enumerate(peers)}
        for server in servers.values():
            stack.callback(server.kill)
        request(servers["n0"], "$JS.API.STREAM.CREATE.K", '{"name":"K","subjects":["K.>"],"num_replicas":3}')
        print(f"rejected and stored in {sum(trial(servers, is_control) for _ in range(10))} of 10 trials")


if __name__ == "__main__":
    main()
