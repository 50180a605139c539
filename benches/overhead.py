"""What Tribunal costs on the paths that users take, each against a peer in alternating rounds.

    python3 benches/overhead.py target/release/tribunal [http] [grpc] [program] [proxy] [tap] [--rounds 5]

Needs nginx, hey and wrk (Debian: nginx-light, hey, wrk), and etcd for `grpc`.
"""

import argparse
import json
import re
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

Json = dict[str, Any]
Figures = dict[str, float]
Side = Callable[[], Figures]

CLIENTS = 32
SECONDS = 3
NGINX = """daemon off; worker_processes 1; pid nginx.pid; error_log stderr; events {}
http { access_log off; keepalive_requests 1000000000; client_body_temp_path .; proxy_temp_path .;
  fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
  server { listen ADDRESS; default_type application/json; return 200 '{"value":null}'; } }
"""
RELAY = re.sub(
    r"  server \{.*",
    """  upstream store { server {{ roles.store[0].main }}; keepalive 64; keepalive_requests 1000000000; }
  proxy_http_version 1.1; proxy_set_header Connection "";
  server { listen ADDRESS; location / { proxy_pass http://store; } } }""",
    NGINX,
)
PROGRAM = """import sys
sys.stdin.readline()
print('{"hello":1}', flush=True)
for _ in sys.stdin:
    print('{"type":"ok","value":null}', flush=True)
"""
READ = {"get": "/kv/{{ key }}", "value": "body.value"}


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return f"127.0.0.1:{probe.getsockname()[1]}"


@contextmanager
def server(command: list[str], address: str) -> Iterator[None]:
    process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        host, port = address.split(":")
        while process.poll() is None:
            with socket.socket() as probe:
                if probe.connect_ex((host, int(port))) == 0:
                    break
            time.sleep(0.05)
        if process.poll() is not None:
            sys.exit(f"{command[0]} did not start")
        yield
    finally:
        process.terminate()
        process.wait()


class Bench:
    def __init__(self, binary: Path, directory: Path, rounds: int) -> None:
        self.binary, self.directory, self.rounds = binary, directory, rounds
        self.nginx = shutil.which("nginx") or "/usr/sbin/nginx"

    def tribunal(self, system: Json, rate: int = 0, nemesis: Json | None = None) -> Figures:
        """Runs reads in a closed loop, or at a rate. Every operation is recorded and checked."""
        test = {
            "workload": {"name": "register", "mix": {"read": 1, "write": 0, "cas": 0}, "ops-per-key": 10_000},
            "cluster": {} if "roles" in system else {"nodes": 1},
            "load": {"clients": CLIENTS, "rate": rate, "time-limit": SECONDS},
            "nemesis": nemesis or "none",
            "system": system,
        }
        (self.directory / "test.yaml").write_text(json.dumps(test))
        command = [str(self.binary), "run", "test.yaml", "--json"]
        ran = subprocess.run(command, cwd=self.directory, capture_output=True, text=True, check=False)
        if ran.returncode not in (0, 2):
            sys.exit(ran.stdout + ran.stderr)
        results = json.loads(ran.stdout)
        shutil.rmtree(self.directory / "store")
        total = results["performance"]["total"]
        cores = statistics.mean(results["resources"]["processes"][0]["cpu"])
        return {
            "ops/s": total["ok_per_second"],
            "tester CPU per operation, us": 1e6 * cores / total["ok_per_second"],
            "p50, us": total["service"]["p50_ns"] / 1e3,
            "p99, us": total["service"]["p99_ns"] / 1e3,
        }

    def alternate(self, figure: str, sides: dict[str, Side]) -> None:
        rounds = [[side() for side in sides.values()] for _ in range(self.rounds)]
        for at, name in enumerate(sides):
            medians = {key: statistics.median(each[at][key] for each in rounds) for key in rounds[0][at]}
            print(f"{name}: " + "; ".join(f"{key} {value:,.1f}" for key, value in medians.items()))
        for at, peer in list(enumerate(sides))[1:]:
            ratios = [each[0][figure] / each[at][figure] for each in rounds]
            spread = f"{min(ratios):.2f} to {max(ratios):.2f}"
            print(f"ratio of {figure} to {peer}: {statistics.median(ratios):.2f} ({spread})")
        print()

    def http(self) -> None:
        address, config = free_address(), self.directory / "nginx.conf"
        config.write_text(NGINX.replace("ADDRESS", address))

        def peer(*command: str) -> Side:
            def run() -> Figures:
                output = subprocess.check_output([*command, f"http://{address}/kv/1"], text=True)
                return {"ops/s": float(re.findall(r"Requests/sec:\s*(\S+)", output)[0])}

            return run

        with server([self.nginx, "-p", str(self.directory), "-c", str(config)], address):
            system = {"name": "nginx", "at": [address], "read": READ}
            sides: dict[str, Side] = {
                "declared HTTP": lambda: self.tribunal(system),
                "hey": peer("hey", "-c", str(CLIENTS), "-z", f"{SECONDS}s"),
                "wrk": peer("wrk", "-t1", f"-c{CLIENTS}", f"-d{SECONDS}s"),
            }
            self.alternate("ops/s", sides)

    def grpc(self) -> None:
        address, peer = free_address(), f"http://{free_address()}"
        etcd = ["etcd", f"--data-dir={self.directory}/etcd", f"--listen-peer-urls={peer}"]
        etcd += [f"--{flag}-client-urls=http://{address}" for flag in ("listen", "advertise")]
        read = {
            "call": "etcdserverpb.KV/Range",
            "message": {"key": "{{ key|b64 }}"},
            "value": "body.kvs[0].value|unb64|int",
        }
        proto = Path(__file__).resolve().parent.parent / "examples/etcd-grpc/etcd.proto"
        declared = {"name": "etcd-grpc", "at": [address], "grpc": {"proto": str(proto)}, "read": read}
        with server(etcd, address):
            sides: dict[str, Side] = {
                "declared gRPC": lambda: self.tribunal(declared),
                "built-in etcd client": lambda: self.tribunal({"name": "etcd", "at": [address]}),
            }
            self.alternate("ops/s", sides)

    def program(self) -> None:
        command = [sys.executable, "-S", "-c", PROGRAM.replace("{", "\\x7b").replace("}", "\\x7d")]

        def bare() -> Figures:
            """The same programs, each sent a line as soon as the last round has been answered."""
            pipes = [
                subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
                for _ in range(CLIENTS)
            ]
            ends = [(each.stdin, each.stdout) for each in pipes if each.stdin and each.stdout]
            count, began = 0, 0.0
            while count == 0 or time.monotonic() < began + SECONDS:
                for requests, _ in ends:
                    requests.write(b'{"f":"read","key":1}\n')
                for _, responses in ends:
                    responses.read(4096)
                began = began or time.monotonic()
                count += CLIENTS
            for each in pipes:
                each.communicate()
            return {"ops/s": count / SECONDS}

        # The programs answer by themselves, so the node only has to accept connections.
        with socket.create_server(("127.0.0.1", 0), backlog=1024) as node:
            at = [f"127.0.0.1:{node.getsockname()[1]}"]
            system = {"name": "program", "at": at, "client": command, "operations": ["read"]}
            self.alternate("ops/s", {"client programs": lambda: self.tribunal(system), "bare pipes": bare})

    def nginx_node(self, config: str) -> Json:
        return {
            "files": {"nginx.conf": config.replace("ADDRESS", "{{ node.main }}")},
            "start": [self.nginx, "-p", "{{ node.data }}", "-c", "{{ node.data }}/nginx.conf"],
        }

    def proxy(self) -> None:
        system = {"name": "nginx", "read": READ, **self.nginx_node(NGINX)}
        # A fault at the very end puts the proxy between the clients and the node throughout.
        fault = {"fault": "partition", "shape": "clients-deaf"}
        plan = {"steps": [{"at": f"{SECONDS * 1000 - 5}ms", "for": "1ms", "do": fault}]}
        sides: dict[str, Side] = {
            "through the proxy": lambda: self.tribunal(system, 1000, plan),
            "direct": lambda: self.tribunal(system, 1000),
        }
        self.alternate("p50, us", sides)

    def tap(self) -> None:
        """Only messages between nodes are tapped, so one nginx relays each read to another."""
        roles = {"store": self.nginx_node(NGINX), "relay": {"clients": True, **self.nginx_node(RELAY)}}
        system = {"name": "nginx", "roles": roles, "read": READ}

        # Either fault puts the proxy between the nodes throughout, and one with `when` adds the tap.
        def ending_with(fault: Json) -> Side:
            plan = {"steps": [{"at": f"{SECONDS * 1000 - 5}ms", "for": "1ms", "do": fault}]}
            return lambda: self.tribunal(system, nemesis=plan)

        sides = {
            "proxy with the tap": ending_with({"fault": "delay-request", "when": {"request": "GET"}}),
            "proxy without the tap": ending_with({"fault": "partition", "shape": "isolate-one"}),
        }
        self.alternate("ops/s", sides)


def main() -> None:
    cases = ["http", "grpc", "program", "proxy", "tap"]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("binary", type=Path)
    parser.add_argument("cases", nargs="*", metavar="case", help=f"any of {', '.join(cases)}; default: all")
    parser.add_argument("--rounds", type=int, default=5)
    args = parser.parse_args()
    if not set(args.cases) <= set(cases):
        parser.error(f"the cases are {', '.join(cases)}")
    with tempfile.TemporaryDirectory() as directory:
        bench = Bench(args.binary.resolve(), Path(directory), args.rounds)
        for case in args.cases or cases:
            getattr(bench, case)()


main()
