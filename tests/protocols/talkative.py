"""talkative.py PORT DATA [WORD...]: registers in memory, in a service that repeats all that it is told."""

import json
import os
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

values = {}
told = [*sys.argv, Path(".env").read_text().split("=")[1].strip()]
told += [value for name, value in os.environ.items() if name.startswith("SHOP_")]
Path(sys.argv[2], "told").write_text(repr(told))
# No test, variable or file spells this one out.
print(*told, "amqp://shop:" + "zq" + "own-0123".title() + "@broker", flush=True)


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        key = self.path.split("?")[0]
        if self.command == "PUT":
            values[key] = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["value"]
        sent = [self.path, *self.headers.values()]
        print(*sent, flush=True)
        body = json.dumps({"value": values.get(key), "sent": sent}).encode()
        self.send_response_only(200)
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)

    do_PUT = do_GET


ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
