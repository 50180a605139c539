"""A store with one bug for each workload. Its responses and its log contain markup."""
import json
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

MARKUP = "<img id=injected>"
data, requests = {}, 0


def serve(op):
    global requests
    requests += 1
    buggy = requests > 150 and requests % 10 == 0
    if buggy:
        print("dropping a request", MARKUP, flush=True)
    key, value = op.get("key"), op.get("value")
    if op["f"] == "txn":
        for mop in value:
            if mop[0] == "append":
                data.setdefault(mop[1], []).append(mop[2])
            else:
                read_only = all(other[0] == "r" for other in value)
                mop[2] = data.get(mop[1], [])[: -3 if buggy and read_only else None]
        return value
    if op["f"] == "write" and not buggy:
        data[key] = value
    if op["f"] == "add" and not buggy:
        data.setdefault(key, []).append(value)
    return data.get(key)


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        op = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"note": MARKUP, "value": serve(op)}).encode())

    def log_message(self, *_):
        pass


HTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
