"""Shows without Tribunal that deltalake takes its own commit for a conflict after a 502. Exits with 1 if so.

Usage: delta_own_commit.py HOST:PORT [--control], with a MinIO that has its default account and a bucket `bucket`.
With --control, the 502 comes in place of the commit instead of after it.
"""

import http.client
import sys
import threading
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import deltalake  # type: ignore[import-not-found,import-untyped,unused-ignore]
import pyarrow  # type: ignore[import-not-found,import-untyped,unused-ignore]

armed = threading.Event()


class Gateway(BaseHTTPRequestHandler):
    def forward(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        fails = armed.is_set() and self.command == "PUT" and "_delta_log" in self.path
        if not (fails and "--control" in sys.argv):
            server = http.client.HTTPConnection(sys.argv[1])
            server.request(self.command, self.path, body, dict(self.headers))
            response = server.getresponse()
        if fails:
            armed.clear()
            self.send_error(502)
            return
        self.send_response_only(response.status)
        for name, value in response.getheaders():
            if name.lower() != "transfer-encoding":
                self.send_header(name, value)
        self.end_headers()
        self.wfile.write(response.read())

    do_GET = do_HEAD = do_PUT = forward


gateway = ThreadingHTTPServer(("127.0.0.1", 0), Gateway)
threading.Thread(target=gateway.serve_forever, daemon=True).start()
uri = f"s3://bucket/{uuid.uuid4()}"
options = {
    "AWS_ENDPOINT_URL": f"http://127.0.0.1:{gateway.server_port}",
    "AWS_ALLOW_HTTP": "true",
    "AWS_REGION": "us-east-1",
    "AWS_ACCESS_KEY_ID": "minioadmin",
    "AWS_SECRET_ACCESS_KEY": "minioadmin",
}
deltalake.write_deltalake(uri, pyarrow.table({"n": [0]}), storage_options=options)
armed.set()
try:
    deltalake.DeltaTable(uri, storage_options=options).update({"n": "n + 1"})
except deltalake.exceptions.CommitFailedError as error:
    print(error)
    deltalake.DeltaTable(uri, storage_options=options).update({"n": "n + 1"})
# The query holds the interpreter lock, so it cannot go through the gateway.
options["AWS_ENDPOINT_URL"] = f"http://{sys.argv[1]}"
query = deltalake.QueryBuilder().register("t", deltalake.DeltaTable(uri, storage_options=options))
[count] = query.execute("SELECT n FROM t").read_all()["n"].to_pylist()
print(f"After one successful increment, n = {count}.")
sys.exit(count != 1)
