"""LevelDB under the workload `register`. Every write is synced."""

import plyvel  # type: ignore[import-not-found,import-untyped,unused-ignore]
from embedded import DATA, settings
from registers import serve_registers

SETTINGS = settings()
db = plyvel.DB(f"{DATA}/db", create_if_missing=True, paranoid_checks=SETTINGS["paranoid-checks"])
serve_registers(
    lambda key: db.get(key.encode(), b"").decode(),
    lambda key, value: db.put(key.encode(), value.encode(), sync=True),
    lambda key: db.delete(key.encode(), sync=True),
    [db.compact_range],
    SETTINGS["maintain"],
)
