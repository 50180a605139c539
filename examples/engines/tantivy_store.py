"""Tantivy under the workload `set`. Each element is a document with a commit of its own."""

import os

import tantivy  # type: ignore[import-not-found,import-untyped,unused-ignore]
from embedded import DATA, Json, serve, settings

SETTINGS = settings()
fields = tantivy.SchemaBuilder()
fields.add_integer_field("key", indexed=True)
fields.add_integer_field("value", stored=True)
index = tantivy.Index(fields.build(), path=DATA)
index.config_reader(reload_policy="manual")
writer = index.writer(num_threads=1)


def invoke(op: Json) -> Json:
    if op["f"] == "read":
        index.reload()
        searcher = index.searcher()
        hits = searcher.search(index.parse_query(f"key:{op['key']}"), searcher.num_docs + 1).hits
        return {"value": [searcher.doc(address)["value"][0] for _, address in hits]}
    try:
        writer.add_document(tantivy.Document(key=op["key"], value=op["value"]))
        writer.commit()
    except ValueError:
        if SETTINGS["exit-on-error"]:
            os._exit(1)
        raise
    return {}


serve(invoke, threads=1)
