"""Chroma under the workload `register`, with a record for each key. Reads go through the vector index too."""

import zlib
from typing import Any

import chromadb  # type: ignore[import-not-found,import-untyped,unused-ignore]
from embedded import DATA, settings
from registers import serve_registers

SETTINGS = settings()
client = chromadb.PersistentClient(DATA, chromadb.Settings(anonymized_telemetry=False))
index: Any = {"hnsw": {"sync_threshold": SETTINGS["sync-threshold"]}}
collection: Any = client.get_or_create_collection("test", configuration=index, embedding_function=None)


def vector(value: str) -> list[float]:
    return [float(byte) for byte in zlib.crc32(value.encode()).to_bytes(4, "big")]


def get(key: str) -> str | None:
    found = collection.get(key, include=["documents", "embeddings"])
    if not found["ids"]:
        return None
    value = str(found["documents"][0])
    return value if list(found["embeddings"][0]) == vector(value) else '"another vector"'


serve_registers(
    get,
    lambda key, value: collection.upsert(key, embeddings=[vector(value)], documents=[value]),
    lambda key: collection.delete([key]),
)
