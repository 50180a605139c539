#!/usr/bin/env python3
"""Fails if a library shows an item that it lacked at a release, unless the Rust guide names that item.

    .ci/new-items.py RELEASED.json CURRENT.json GUIDE.md

The first two are rustdoc's output, with private and hidden items. An item that only another crate of the workspace needs
must be `#[doc(hidden)]`, which keeps it out of the stability policy.
"""

import json
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Item = dict[str, Any]


def children(item: Item, index: dict[str, Item]) -> list[Item]:
    """The items of a module or a trait, and the fields, variants and inherent methods of a type."""
    ((kind, inner),) = item["inner"].items()
    if kind not in ("module", "trait", "struct", "enum"):
        return []
    ids = inner.get("items", []) + inner.get("variants", [])
    if isinstance(shape := inner.get("kind"), dict):
        ids += shape.get("tuple") or shape.get("plain", {}).get("fields", [])
    for block in (index[str(it)] for it in inner.get("impls", [])):
        if block["inner"]["impl"]["trait"] is None:
            ids += block["inner"]["impl"]["items"]
    return [index[str(it)] for it in ids if str(it) in index]


def is_hidden(item: Item) -> bool:
    return re.search(r"doc ?\(hidden\)", json.dumps(item["attrs"])) is not None


def paths(item: Item, index: dict[str, Item], path: str, with_hidden: bool, above: frozenset[int]) -> Iterator[str]:
    """The public paths below an item. `above` stops a module that re-exports one of its parents."""
    if item["id"] in above:
        return
    for child in children(item, index):
        use = child["inner"].get("use")
        target = index.get(str(use["id"]), child) if use else child
        if child["visibility"] not in ("public", "default") or target["visibility"] not in ("public", "default"):
            continue
        if not with_hidden and (is_hidden(child) or is_hidden(target)):
            continue
        own = path if use and use["is_glob"] else f"{path}::{(use or child)['name']}"
        yield own
        yield from paths(target, index, own, with_hidden, above | {item["id"]})


def public_paths(file: str, with_hidden: bool) -> set[str]:
    crate = json.loads(Path(file).read_text())
    root = crate["index"][str(crate["root"])]
    return set(paths(root, crate["index"], root["name"], with_hidden, frozenset()))


def name_in_guide(path: str) -> str:
    """A type by its name, and any other item with its parent, since a word such as `timeout` may mean anything."""
    *_, parent, name = path.split("::")
    return name if name[0].isupper() and not parent[0].isupper() else f"{parent}::{name}"


def main(released: str, current: str, guide: str) -> int:
    new = public_paths(current, with_hidden=False) - public_paths(released, with_hidden=True)
    spans = set(re.findall(r"`([\w:]+)`", Path(guide).read_text()))
    # Naming a type covers its members.
    outermost = (path for path in new if path.rpartition("::")[0] not in new)
    unnamed = sorted(path for path in outermost if name_in_guide(path) not in spans)
    for path in unnamed:
        print(f"error: `{path}` is new. Make it private or hidden, or name `{name_in_guide(path)}` in {guide}.")
    return 1 if unnamed else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
