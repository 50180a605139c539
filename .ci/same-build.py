#!/usr/bin/env python3
"""Fails if `cargo test --workspace` would compile again what `cargo build` has compiled.

That happens when a development dependency turns on a feature of a crate that the tester uses too.
The remedy is to ask for the same feature in the root Cargo.toml.
"""

import json
import os
import subprocess
import sys

# A package, one of its targets, its features and its compiler settings.
Unit = tuple[str, str, tuple[str, ...], str]


def units(*command: str) -> set[Unit]:
    """What a cargo command would compile. Only the printing of the plan is unstable."""
    plan = subprocess.check_output(
        ["cargo", *command, "--locked", "--unit-graph", "-Zunstable-options"],
        env={**os.environ, "RUSTC_BOOTSTRAP": "1"},
    )
    return {
        (
            unit["pkg_id"].rpartition("#")[2],
            unit["target"]["name"],
            tuple(unit["features"]),
            json.dumps({**unit["profile"], "name": None}),
        )
        for unit in json.loads(plan)["units"]
        if unit["mode"] == "build"
    }


def main() -> int:
    built, tested = units("build"), units("test", "--workspace")
    again = sorted(built - tested)
    for package, target, features, _ in again:
        wanted = {f for unit in tested - built if unit[:2] == (package, target) for f in unit[2]}
        difference = ", ".join(sorted(wanted - set(features))) or "other compiler settings"
        print(f"error: the tests compile {package} again, with {difference}", file=sys.stderr)
    return 1 if again else 0


if __name__ == "__main__":
    sys.exit(main())
