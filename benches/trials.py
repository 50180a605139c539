"""Carries out the scorecard's trials: provides their programs, writes their files, and runs Tribunal on them."""

import json
import os
import shlex
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import releases
from scoring import Ending, Evidence, Finding, Mode, Outcome, Score, Trial, judge
from subjects import SUBJECTS, Edit

ROOT = Path(__file__).resolve().parent.parent
IMAGE = "tribunal-scorecard"
# How long a run may take, and by how much a campaign may exceed its budget.
PATIENCE_SECONDS = 600
# How long Tribunal gets to heal its faults and stop its nodes.
STOP_SECONDS = 60


class Unavailable(Exception):
    """A subject cannot be set up."""


def call(*command: str | Path, directory: Path = ROOT) -> None:
    # The settings of .ci/run must not make the subjects differ.
    env = {name: it for name, it in os.environ.items() if not name.startswith(("CARGO_PROFILE_", "RUSTC_WORKSPACE_"))}
    done = subprocess.run(command, cwd=directory, env=env, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise Unavailable(f"`{shlex.join(map(str, command))}` failed: {done.stderr.strip()[-500:]}")


def succeeds(*command: str | Path) -> bool:
    try:
        call(*command)
    except (Unavailable, OSError):
        return False
    return True


def build_raft_store() -> Path:
    target = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "raft-store"
    call("cargo", "build", "--locked", "--manifest-path", "examples/raft-store/Cargo.toml", "--target-dir", target)
    return target / "debug"


def find_python_with_celery() -> Path:
    for directory in (Path(sys.executable).parent, Path("/usr/bin")):
        if succeeds(directory / "python3", "-c", "import celery, flask, psycopg, redis"):
            return directory
    raise Unavailable("no python3 has celery, flask, psycopg and redis")


def find_postgres() -> None:
    if not shutil.which("postgres") and not any(Path("/usr/lib/postgresql").glob("*/bin/postgres")):
        raise Unavailable("PostgreSQL is not installed")


def build_image() -> None:
    if not succeeds("docker", "image", "inspect", IMAGE):
        call("tests/application/image.sh", IMAGE, "jobs")


def install_drafts() -> Path:
    call(".ci/setup", "--drafts")
    return ROOT / "target/drafts/bin"


# Each may return a directory for the PATH.
PROVIDERS: dict[str, Callable[[], Path | None]] = {
    "raft-store": build_raft_store,
    "celery": find_python_with_celery,
    "postgres": find_postgres,
    "image": build_image,
    "drafts": install_drafts,
}


def provide(need: str) -> Path | Unavailable | None:
    try:
        if need in PROVIDERS:
            return PROVIDERS[need]()
        if need in releases.RELEASES:
            return releases.install(need)
        return None if shutil.which(need) else Unavailable(f"there is no {need} on the PATH")
    except (Unavailable, releases.InstallError, OSError) as error:
        return Unavailable(f"{need}: {error}")


def needs(trial: Trial) -> list[str]:
    subject = SUBJECTS[trial.subject]
    release = subject.cases[trial.case].release
    return [*subject.needs, *([release] if release else [])]


def apply(edit: Edit, directory: Path) -> None:
    file = directory / edit.file
    text = file.read_text()
    if (count := text.count(edit.old)) != 1:
        raise Unavailable(f"{edit.file} has `{edit.old}` {count} times instead of once")
    file.write_text(text.replace(edit.old, edit.new))


def read_json(file: Path) -> Any:
    try:
        return json.loads(file.read_text())
    except (OSError, ValueError):
        return {}


def anomalies(results: Any) -> list[Any]:
    return [it for verdict in results.get("checkers", {}).values() for it in verdict.get("anomalies", [])]


def evidence(run: Path) -> Evidence:
    results = read_json(run / "results.json")
    logs = "".join(log.read_text(errors="replace") for log in sorted(run.glob("nodes/*.log")))
    faults = "; ".join(fault["fault"] for fault in results.get("faults", []))
    return Evidence(frozenset(it["name"] for it in anomalies(results)), faults, logs)


def read_ending(mode: Mode, directory: Path, exit_code: int | None, seconds: float) -> Ending:
    latest = directory / "store/latest"
    if mode is Mode.RUN:
        results = read_json(latest / "results.json")
        found = evidence(latest)
        findings = [Finding(", ".join(sorted(found.anomalies)), seconds, found)] if found.anomalies else []
        reasons = [it.get("reason") for it in results.get("checkers", {}).values() if it["valid"] is not True]
        reason = "; ".join(filter(None, results.get("troubles", []) + reasons))
    else:
        results = read_json(latest / "explore.json")
        findings = [
            Finding(
                it["title"], it["found_after_seconds"], evidence(directory / it["run"]) if it["run"] else Evidence()
            )
            for it in results.get("findings", [])
        ]
        reason = results.get("reason") or ""
    if not results:
        reason = " ".join((directory / "output.log").read_text(errors="replace").split())[-300:]
    return Ending(exit_code, results.get("valid"), findings, reason)


@dataclass
class Bench:
    tribunal: Path
    output: Path
    budget_seconds: int
    # What `provide` has returned for every need.
    provided: dict[str, Path | Unavailable | None]
    is_stopping: threading.Event = field(default_factory=threading.Event)

    def carry_out(self, trial: Trial) -> Score | None:
        """Returns nothing if the scorecard was interrupted first."""
        if self.is_stopping.is_set():
            return None
        directory, case = self.output / str(trial), SUBJECTS[trial.subject].cases[trial.case]
        try:
            path = self.search_path(trial)
            self.write_files(trial, directory)
        except (Unavailable, OSError) as error:
            return None if self.is_stopping.is_set() else Score(Outcome.UNAVAILABLE, str(error))
        command = [str(self.tribunal), trial.mode.value, *shlex.split(f"{SUBJECTS[trial.subject].test} {case.flags}")]
        command += ["--seed", str(trial.seed)]
        if case.release:
            command += ["--bin", str(self.provided[case.release])]
        limit, began = PATIENCE_SECONDS, time.monotonic()
        if trial.mode is Mode.EXPLORE:
            command += ["--budget", f"{self.budget_seconds}s", "--fail-fast"]
            limit += self.budget_seconds
        exit_code = self.execute(command, directory, path, began + limit)
        if self.is_stopping.is_set():
            return None
        score = judge(read_ending(trial.mode, directory, exit_code, time.monotonic() - began), case.is_shown_by)
        if score.outcome in (Outcome.VALID, Outcome.FOUND):
            shutil.rmtree(directory / "store", ignore_errors=True)
        return score

    def search_path(self, trial: Trial) -> str:
        directories = []
        for need in needs(trial):
            provided = self.provided[need]
            if isinstance(provided, Unavailable):
                raise provided
            if provided and need not in releases.RELEASES:
                directories.append(str(provided))
        # This skips the shim of a version manager, which would slow down every restart.
        return os.pathsep.join([*directories, str(Path(sys.executable).parent), os.environ["PATH"]])

    def write_files(self, trial: Trial, directory: Path) -> None:
        subject = SUBJECTS[trial.subject]
        if directory.exists():
            shutil.rmtree(directory)
        directory.mkdir(parents=True)
        for source in map(ROOT.joinpath, subject.files):
            if source.is_dir():
                shutil.copytree(source, directory / source.name)
            else:
                shutil.copy(source, directory)
        for arguments in subject.init:
            call(self.tribunal, "init", *arguments.split(), directory=directory)
        for edit in (*subject.edits, *subject.cases[trial.case].edits):
            apply(edit, directory)

    def execute(self, command: list[str], directory: Path, path: str, deadline: float) -> int | None:
        """Returns the exit code, or nothing if the command had to be stopped."""
        # The findings of deliberate bugs do not belong on the page of a CI job.
        env = {name: it for name, it in os.environ.items() if not name.startswith("GITHUB_")} | {"PATH": path}
        with (directory / "output.log").open("w") as log:
            print("$", shlex.join(command), file=log, flush=True)
            # In a session of its own, it does not get the terminal's Ctrl-C, which would make it end as unknown.
            process = subprocess.Popen(
                command,
                cwd=directory,
                env=env,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        while time.monotonic() < deadline and not self.is_stopping.wait(0.1):
            if process.poll() is not None:
                return process.returncode
        process.send_signal(signal.SIGINT)
        try:
            process.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
        return None
