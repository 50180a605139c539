"""RocksDB under the workload `register`."""

import rocksdict  # type: ignore[import-not-found,import-untyped,unused-ignore]
from embedded import DATA, settings
from registers import serve_registers

SETTINGS = settings()
options, writes = rocksdict.Options(raw_mode=True), rocksdict.WriteOptions()
writes.sync = SETTINGS["sync"]
db = rocksdict.Rdict(f"{DATA}/db", options)
db.set_write_options(writes)
serve_registers(
    lambda key: (db.get(key.encode()) or b"").decode(),
    lambda key, value: db.put(key.encode(), value.encode()),
    lambda key: db.delete(key.encode()),
    [db.flush, db.flush, lambda: db.compact_range(None, None)],
    SETTINGS["maintain"],
)
