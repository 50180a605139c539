"""The cases of clusters.py. A case gives a system and its releases, but no plan and no hint at its bug."""

import re
from collections.abc import Callable
from dataclasses import dataclass

# One test for all bugs of a system. PostgreSQL is synchronous, since a promotion may otherwise lose commits.
ETCD = "--system etcd"
NATS = "nats.yaml"
POSTGRES = "--system postgres --set synchronous=on"
PYSYNCOBJ = "pysyncobj.yaml"


@dataclass(frozen=True)
class Evidence:
    """What a failed run has left: the names of its anomalies, its faults in words, and the logs of all nodes."""

    anomalies: set[str]
    faults: str
    logs: str

    def has(self, anomaly: str = "", fault: str = "", log: str = "") -> bool:
        return bool(
            any(re.match(anomaly, name) for name in self.anomalies)
            and re.search(fault, self.faults)
            and re.search(log, self.logs)
        )


@dataclass(frozen=True)
class Case:
    test: str
    is_shown_by: Callable[[Evidence], bool]
    affected: str | None = None
    fixed: str | None = None


def has_repeated_term(run: Evidence) -> bool:
    """Whether a node was elected in a term that was not above those of all earlier leaders."""
    terms = [int(term) for _, term in sorted(re.findall(r"(?m)^([0-9.]+) became leader in term ([0-9]+)", run.logs))]
    return run.has("not-linearizable|states-differ") and terms != sorted(set(terms))


BUGS = {
    "etcd-14110": Case(
        ETCD, lambda it: it.has("crashed", log="panic: unexpected error during txn"), "etcd-3.5.1", "etcd-3.5.16"
    ),
    "etcd-14685": Case(ETCD, lambda it: it.has("states-differ", fault="defragment"), "etcd-3.5.1", "etcd-3.5.16"),
    "etcd-15271": Case(ETCD, lambda it: it.has("went-back", log="applied snapshot"), "etcd-3.4.23", "etcd-3.5.16"),
    "etcd-10219": Case(
        ETCD, lambda it: it.has(log=r"panic: \w+ state\.commit \d+ is out of range"), "etcd-3.4.7", "etcd-3.4.16"
    ),
    "nats-7556": Case(
        NATS,
        lambda it: it.has(fault="_meta_/snapshots", log="Detected orphaned stream"),
        "nats-2.12.1",
        "nats-2.15.1",
    ),
    "nats-4320": Case(NATS, lambda it: it.has("not-sequential|lost", fault="^$"), "nats-2.9.10", "nats-2.10.27"),
    "pysyncobj-201": Case(PYSYNCOBJ, has_repeated_term, "pysyncobj-0.3.15", "pysyncobj-0.3.17"),
    "postgres-reindex": Case(
        POSTGRES, lambda it: it.has("(?!G2)", fault=r"^(reindex [^;]*(; )?)+$"), "postgresql-14.3", "postgresql-14.5"
    ),
    "postgres-g2-item": Case(POSTGRES, lambda it: it.has("G2-item", fault="^$"), "postgresql-12.3", "postgresql-14.5"),
}

# Weak settings and an injected bug, which check that simple failures still come back quickly.
SPEED = {
    "etcd-stale-reads": Case(
        f"{ETCD} --workload register --rate 20 --set serializable=true", lambda it: it.has("not-linearizable")
    ),
    "redis-lost-writes": Case(
        "--system redis --workload set --rate 100 --set appendfsync=always", lambda it: it.has("lost")
    ),
    "postgres-lost-writes": Case("--system postgres --workload set --rate 100", lambda it: it.has("lost", "promote")),
    "quorum-off-by-one": Case("--workload register --rate 100 --bug quorum-off-by-one", Evidence.has),
}
CASES = BUGS | SPEED
