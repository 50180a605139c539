"""Registers that are never synced, in a program that repeats its secrets in every quoting.

Its first argument is `version`, `http` or `embedded`. With any other it fails.
"""

import base64
import html
import json
import os
import shlex
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from urllib.parse import quote, quote_plus, unquote

QUOTINGS = [str, shlex.quote, json.dumps, ascii, quote, quote_plus, html.escape]
SECRETS = [os.environ[name] for name in "ABCD"]
SPELLINGS = [outer(inner(it)) for outer in QUOTINGS for inner in QUOTINGS for it in SECRETS]


def gossip(number):
    return " ".join(SPELLINGS[number * 5 % len(SPELLINGS) :][:5])


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        body = f"<p>{self.path} {self.headers} {' '.join(SPELLINGS)}".encode()
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response(500)
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)

    do_PUT = do_GET


def embedded(argument, in_url, login):
    settings = json.loads(input())["settings"]
    assert [os.environ["KEY"], argument, settings["token"], settings["password"]] == SECRETS
    assert [unquote(in_url), base64.b64decode(login).decode()] == [SECRETS[0], f"me:{SECRETS[1]}"]
    log = Path(os.environ["TRIBUNAL_DATA"], f"log-{quote(SECRETS[2], safe='')}")
    values = dict(map(json.loads, log.read_text().splitlines())) if log.exists() else {}
    print(json.dumps({"hello": 1}), flush=True)
    for number, request in enumerate(map(json.loads, sys.stdin)):
        key, is_write = str(request["key"]), request["f"] == "write"
        response = {"request": request["request"], "type": "ok", "error": gossip(number)}
        if is_write and number % 7 == 6:
            response["type"] = "fail"
        elif is_write:
            values[key] = request["value"]
            with log.open("a") as file:
                print(json.dumps([key, values[key]]), file=file)
        print(json.dumps({**response, "value": values.get(key)}), flush=True)


if sys.argv[1] == "version":
    # Tribunal keeps 200 characters of this line.
    print("v" * 190 + max(SECRETS, key=len))
    sys.exit()
print(*SPELLINGS, *(f"{it[:5]}\n  {it[5:]}" for it in SECRETS), sep="\n", file=sys.stderr)
if sys.argv[1] == "http":
    HTTPServer(("127.0.0.1", int(sys.argv[2])), Handler).serve_forever()
elif sys.argv[1] == "embedded":
    embedded(*sys.argv[2:])
else:
    sys.exit(f"cannot start with {shlex.join(sys.argv)}")
