"""The subjects of the scorecard, their cases, and the suites that select among them.

A subject has one test for all of its cases. No case but those of `raft-plans` gives a plan or a hint at its bug.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass, replace

from scoring import Evidence, Matcher, Mode, any_finding


@dataclass(frozen=True)
class Edit:
    """Replaces a text that the file must contain exactly once."""

    file: str
    old: str
    new: str


@dataclass(frozen=True)
class Case:
    """A correct system, unless `is_shown_by` recognises its bug."""

    is_shown_by: Matcher | None = None
    flags: str = ""
    edits: Sequence[Edit] = ()
    # Of releases.py.
    release: str | None = None


@dataclass(frozen=True)
class Subject:
    # The arguments of `run` and `explore`.
    test: str
    cases: dict[str, Case]
    # The working directory gets these files of the repository, then what `tribunal init` writes, and then the edits.
    files: Sequence[str] = ()
    init: Sequence[str] = ()
    edits: Sequence[Edit] = ()
    # Keys of PROVIDERS in trials.py, or else programs on the PATH.
    needs: Sequence[str] = ()
    modes: Sequence[Mode] = tuple(Mode)
    # Whether it mostly waits, and so can run beside others.
    is_idle: bool = True


def bug(*edits: Edit, flags: str = "") -> Case:
    return Case(any_finding, flags, edits)


def switches(names: Sequence[str]) -> dict[str, Case]:
    return {"correct": Case()} | {name: bug(flags=f"--set bug={name}") for name in names}


# The consensus store.

RAFT_FILES = ["examples/raft-store/test.yaml", "examples/raft-store/plans"]
RAFT_BUGS = [
    "fail-after-propose",
    "reply-by-index",
    "overwritten-entries-return",
    "read-before-apply",
    "snapshot-without-state",
    "log-not-synced",
    "ack-before-sync",
    "rename-not-synced",
    "snapshot-not-synced",
    "snapshot-merged",
    "torn-tail-fatal",
    "retry-applied-twice",
    "leader-reads-locally",
    "commit-before-entries",
    "log-cleared-first",
]
# The default model of the file system undoes no rename.
STRICT_CASES = {"rename-not-synced": bug(flags="--set bug=rename-not-synced --file-system strict")}


def raft_plans() -> dict[str, Case]:
    """Each bug under the plan that shows it, and the correct store under that plan."""
    cases: dict[str, Case] = {}
    for name in RAFT_BUGS:
        plan = f"--nemesis plans/{name}.yaml"
        cases |= {name: bug(flags=f"{plan} --set bug={name}"), f"correct-{name}": Case(flags=plan)}
    return cases


# The files that `init` writes. In each subject, `forgets` loses everything at a kill.

TEST, SERVICE, ENGINE = "tribunal.yaml", "starter_service.py", "sqlite_store.py"
INSERT = 'self.change("insert or ignore into seats values (?, ?)")'
CHECK_THEN_INSERT = """with lock:
            is_taken = db.execute("select 1 from seats where seat = ?", self.numbers()[:1]).fetchall()
        if is_taken:
            return self.respond(409, {})
        threading.Event().wait(0.002)
        self.change("insert or replace into seats values (?, ?)")"""
SERVICE_CASES = {
    "correct": Case(),
    "forgets": bug(Edit(SERVICE, 'f"{directory}/seats.db"', '":memory:"')),
    "overwrites": bug(Edit(SERVICE, "insert or ignore into", "insert or replace into")),
    "cancels-any": bug(Edit(SERVICE, "and holder = ?", "and ? is not null")),
    "check-then-insert": bug(Edit(SERVICE, INSERT, CHECK_THEN_INSERT)),
    "not-synced": bug(
        Edit(SERVICE, 'journal_mode = wal")', 'journal_mode = wal")\ndb.execute("pragma synchronous = off")')
    ),
}
CLIENT_CASES = {name: SERVICE_CASES[name] for name in ("correct", "forgets", "overwrites")}
WIPE_AT_START = Edit(TEST, "  start: [", """  start: [sh, -c, 'rm -rf "${0:?}"/* && exec "$@"', "{{ node.data }}", """)
ENGINE_CASES = {
    "correct": Case(),
    "forgets": bug(Edit(ENGINE, "/test.db", "/test-{os.getpid()}.db"), Edit(ENGINE, "import json", "import json, os")),
    "never-commits": bug(Edit(ENGINE, 'db.execute("COMMIT")', "if steps[0][0] == 'append': db.execute('COMMIT')")),
    "not-synced": bug(flags="--set synchronous=off"),
}

# The starter's workload, load and one kill, but the data is in a database behind the service. While that is away, writes
# have unknown outcomes, which can explain a loss.
REDIS_SERVICE = "benches/fixtures/seats_in_redis.py"
ROLES = """roles:
    db:
      start: [redis-server, --bind, "{{ node.main|host }}", --port, "{{ node.main|port }}", --dir, "{{ node.data }}",
        --appendonly, "yes", --appendfsync, always]
    app: {clients: true, start: [python3, seats_in_redis.py, "{{ node.main }}", "{{ roles.db[0].main }}"]}"""
WITH_REDIS = [
    Edit(TEST, "cluster: {nodes: 1}\n", ""),
    Edit(TEST, "for: 500ms, do: {fault: kill, target: n1}", "for: 1s, do: {fault: kill, target: db}"),
    Edit(TEST, 'start: [python3, starter_service.py, "{{ node.main }}", "{{ node.data }}"]', ROLES),
]
KILL_DB = Edit(TEST, '{fault: partition, groups: [["app"], ["db"]]}', "{fault: kill, target: db}")
KILL_PAYMENTS = Edit(
    TEST, "nemesis: message-points", "nemesis: {steps: [{at: 3s, for: 1s, do: {fault: kill, target: payments}}]}"
)
LEDGER_PER_PROCESS = Edit("shop.py", 'os.environ["LEDGER"]', 'os.environ["LEDGER"] + str(os.getpid())')
JOB_NEEDS = ["celery", "postgres", "redis-server"]


def redis_cases(file: str) -> dict[str, Case]:
    return {"correct": Case(), "forgets": bug(Edit(file, '--appendonly, "yes"', '--appendonly, "no"'))}


def starter(kind: str, cases: dict[str, Case]) -> Subject:
    return Subject(TEST, cases, init=[kind])


def starter_with_redis(kind: str) -> Subject:
    return Subject(TEST, redis_cases(TEST), [REDIS_SERVICE], [kind], WITH_REDIS, ["redis-server"])


# Bugs that were fixed upstream. PostgreSQL is synchronous, since a promotion may otherwise lose commits.

ETCD, POSTGRES = "--system etcd", "--system postgres --set synchronous=on"


def has_repeated_term(run: Evidence) -> bool:
    """Whether a node was elected in a term that was not above those of all earlier leaders."""
    terms = [int(term) for _, term in sorted(re.findall(r"(?m)^([0-9.]+) became leader in term ([0-9]+)", run.logs))]
    return run.has("not-linearizable|states-differ") and terms != sorted(set(terms))


def upstream(test: str, release: str, anomaly: str = "", fault: str = "", log: str = "") -> Case:
    return Case(lambda it: it.has(anomaly, fault, log), test, release=release)


UPSTREAM = {
    "etcd-14110": upstream(ETCD, "etcd-3.5.1", "crashed", log="panic: unexpected error during txn"),
    "etcd-14685": upstream(ETCD, "etcd-3.5.1", "states-differ", fault="defragment"),
    "etcd-15271": upstream(ETCD, "etcd-3.4.23", "went-back", log="applied snapshot"),
    "etcd-10219": upstream(ETCD, "etcd-3.4.7", log=r"panic: \w+ state\.commit \d+ is out of range"),
    "nats-7556": upstream("nats.yaml", "nats-2.12.1", fault="_meta_/snapshots", log="Detected orphaned stream"),
    "nats-4320": upstream("nats.yaml", "nats-2.9.10", "not-sequential|lost", fault="^$"),
    "pysyncobj-201": Case(has_repeated_term, "pysyncobj.yaml", release="pysyncobj-0.3.15"),
    "postgres-reindex": upstream(POSTGRES, "postgresql-14.3", "(?!G2)", fault=r"^(reindex [^;]*(; )?)+$"),
    "postgres-g2-item": upstream(POSTGRES, "postgresql-12.3", "G2-item", fault="^$"),
}


def first_draft(name: str, in_memory: bool = False) -> Subject:
    """A third-party service. Nothing says that it survives the power failures of `explore`, so it is only run."""
    cases = {"correct": Case(flags=f"first-drafts/{name}.yaml")}
    if in_memory:
        cases["forgets"] = bug(flags=f"first-drafts/{name}-in-memory.yaml")
    return Subject("", cases, ["tests/protocols/first-drafts"], needs=["drafts"], modes=[Mode.RUN], is_idle=False)


SUBJECTS = {
    "raft-store": Subject("test.yaml", switches(RAFT_BUGS) | STRICT_CASES, RAFT_FILES, needs=["raft-store", "curl"]),
    "raft-plans": Subject(
        "test.yaml --time-limit 15s --file-system strict",
        raft_plans(),
        RAFT_FILES,
        needs=["raft-store", "curl"],
        modes=[Mode.RUN],
    ),
    "init-http": starter("http", SERVICE_CASES),
    "init-http-redis": starter_with_redis("http"),
    "init-client": starter("client", CLIENT_CASES),
    "init-client-redis": starter_with_redis("client"),
    "init-grpc": starter("grpc", {"correct": Case(), "forgets": bug(WIPE_AT_START)}),
    "init-embedded": starter("embedded", ENGINE_CASES),
    "init-application": Subject(
        TEST, {"correct": Case(), "forgets": bug(LEDGER_PER_PROCESS)}, [], ["application"], [KILL_PAYMENTS], JOB_NEEDS
    ),
    "init-compose": Subject(
        TEST, CLIENT_CASES, ["benches/fixtures/compose.yaml"], ["http --output http.yaml", "compose"], needs=["image"]
    ),
    "init-compose-redis": Subject(
        TEST,
        redis_cases("compose-redis.yaml"),
        ["benches/fixtures/compose-redis.yaml", REDIS_SERVICE],
        ["compose compose-redis.yaml"],
        [KILL_DB],
        ["image"],
    ),
    "jobs": Subject(
        "jobs/jobs.yaml", switches(["early-ack", "dual-write", "blind-retry"]), ["examples/jobs"], needs=JOB_NEEDS
    ),
    "crash-window": Subject(
        "crash-window/test.yaml",
        {"correct": Case(flags="--set fixed=true"), "in-place": bug()},
        ["examples/crash-window"],
    ),
    "upstream": Subject(
        "",
        UPSTREAM,
        [f"examples/clusters/{it}" for it in ("nats.yaml", "pysyncobj.yaml", "pysyncobj_node.py")],
        is_idle=False,
    ),
    "etcd": Subject(ETCD, {"correct": Case(release="etcd-3.5.30")}, is_idle=False),
    "postgres": Subject(POSTGRES, {"correct": Case(release="postgresql-18.6")}, is_idle=False),
    # In WAL mode, SQLite has a real anomaly: see examples/engines/README.md.
    "sqlite": starter("embedded", {"correct": Case(flags="--set journal=delete --set synchronous=extra")}),
    "chroma": first_draft("chroma"),
    "consul": first_draft("consul", in_memory=True),
    "influxdb": first_draft("influxdb"),
    # By default it saves its metrics only every five minutes.
    "pushgateway": replace(first_draft("pushgateway"), cases={"forgets": bug(flags="first-drafts/pushgateway.yaml")}),
    "seaweedfs": first_draft("seaweedfs"),
    "vault": first_draft("vault", in_memory=True),
}


@dataclass(frozen=True)
class Part:
    """Cases, as patterns for SUBJECT or SUBJECT/CASE, and how they are tried."""

    patterns: Sequence[str]
    mode: Mode
    seeds: Sequence[int]


UNTUNED = [name for name in SUBJECTS if name != "raft-plans"]

# CI demands that `run` finds each of these bugs with every seed, and accuses none of the correct cases.
GATE_STARTERS = ["init-http", "init-embedded"]
GATE = [
    *(f"{name}/{case}" for name in GATE_STARTERS for case in ("correct", "forgets")),
    "init-http/overwrites",
    # No bug of the consensus store is known to be found by the default plan every time, so these have written plans.
    "raft-plans/*snapshot-without-state",
    "raft-plans/*snapshot-not-synced",
    "crash-window",
]

SUITES = {
    "all": [Part(UNTUNED, Mode.RUN, [1, 2, 3]), Part(UNTUNED, Mode.EXPLORE, [1])],
    # About 15 minutes, with three jobs.
    "slice": [
        Part(["raft-store", "jobs", "crash-window"], Mode.RUN, [1]),
        Part(["init-http", "init-http-redis", "init-client", "init-grpc", "init-embedded"], Mode.RUN, [1, 2, 3]),
        Part(
            ["raft-store/correct", "raft-store/ack-before-sync", "raft-store/snapshot-without-state"], Mode.EXPLORE, [1]
        ),
    ],
    "gate": [Part(GATE, Mode.RUN, [1, 2])],
    "plans": [Part(["raft-plans"], Mode.RUN, [1, 2, 3])],
}
