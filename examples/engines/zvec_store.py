"""Zvec under the workload `register`, with a document for each key."""

import os
import shutil
from typing import Any

import zvec  # type: ignore[import-not-found,import-untyped,unused-ignore]
from embedded import DATA, settings
from registers import serve_registers

SETTINGS = settings()
PATH, CREATED = f"{DATA}/c", f"{DATA}/created"

# Zvec has no call that opens or creates, so a marker tells a collection from the remains of a first start.
if os.path.exists(CREATED):
    collection = zvec.open(PATH)
else:
    shutil.rmtree(PATH, ignore_errors=True)
    field = zvec.FieldSchema("v", zvec.DataType.STRING)
    vector = zvec.VectorSchema("e", zvec.DataType.VECTOR_FP32, 4)
    collection = zvec.create_and_open(PATH, zvec.CollectionSchema("test", fields=field, vectors=vector))
    os.mkdir(CREATED)
    os.fsync(os.open(DATA, os.O_RDONLY))


def check(status: Any) -> None:
    if not status.ok():
        raise OSError(status.message())


def get(key: str) -> str | None:
    document = collection.fetch(key).get(key)
    return None if document is None else str(document.field("v"))


def put(key: str, value: str) -> None:
    check(collection.upsert(zvec.Doc(id=key, fields={"v": value}, vectors={"e": [len(value), 0.0, 0.0, 1.0]})))


def delete(key: str) -> None:
    if get(key) is not None:
        check(collection.delete(key))


serve_registers(get, put, delete, [collection.flush, collection.optimize], SETTINGS["maintain"], SETTINGS["threads"])
