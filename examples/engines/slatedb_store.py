"""SlateDB under the workload `register`, on a local directory or on the S3 server whose address is the argument."""

import asyncio
import sys

import local_s3
from embedded import DATA, settings
from registers import serve_registers
from slatedb import uniffi as slatedb  # type: ignore[import-not-found,import-untyped,unused-ignore]

SETTINGS = settings()
wait = asyncio.new_event_loop().run_until_complete
options = slatedb.Settings.default()
options.set("flush_interval", '"2ms"')
options.set("l0_sst_size_bytes", str(SETTINGS["table-size"]))
options.set("manifest_poll_interval", '"100ms"')
options.set("compactor_options.poll_interval", '"100ms"')
if sys.argv[1:]:
    local_s3.use(sys.argv[1])
    builder = slatedb.DbBuilder("db", slatedb.ObjectStore.resolve("s3://bucket"))
else:
    builder = slatedb.DbBuilder(f"{DATA.lstrip('/')}/db", slatedb.ObjectStore.resolve("file:///"))
builder.with_settings(options)
db = wait(builder.build())
serve_registers(
    lambda key: (wait(db.get(key.encode())) or b"").decode(),
    lambda key, value: wait(wait(db.put(key.encode(), value.encode())).await_durable()),
    lambda key: wait(wait(db.delete(key.encode())).await_durable()),
)
