"""The durable sets that jobs add to: python3 job_ledger.py DATA ADDRESS"""

import sqlite3
import sys
import threading

from job_service import serve

db = sqlite3.connect(f"{sys.argv[1]}/ledger", isolation_level=None, check_same_thread=False)
db.executescript("""
    PRAGMA locking_mode = EXCLUSIVE;
    PRAGMA journal_mode = WAL;
    PRAGMA synchronous = FULL;
    CREATE TABLE IF NOT EXISTS items (key TEXT, value INTEGER, PRIMARY KEY (key, value));
""")
lock = threading.Lock()
refused: set[str] = set()


def answer(method: str, path: str) -> object:
    item = path.split("/")[2:]
    with lock:
        if method == "GET":
            return [value for (value,) in db.execute("SELECT value FROM items WHERE key = ?", item)]
        # Every third job fails once, so that the messages of a retry are points too.
        if int(item[1]) % 3 == 0 and path not in refused:
            refused.add(path)
            raise OSError("try again")
        db.execute("INSERT OR IGNORE INTO items VALUES (?, ?)", item)
        return None


serve(sys.argv[2], answer)
