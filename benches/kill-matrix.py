#!/usr/bin/env python3
"""The kill matrix: how many hunts find each planted bug, how fast, and through which checker.

    benches/kill-matrix.py [--on sim|process|netns|docker] [--hunts 10] [--seeds 30] [BUG...]

A hunt runs seeds of its own until something is found, 30 at most. Prints a Markdown table. Needs
`cargo build --release`. Two hunts at a time; all bugs in virtual time take a few minutes.
"""
import argparse, collections, concurrent.futures, json, os, re, statistics, subprocess, tempfile, time

HERE = os.path.dirname(os.path.abspath(__file__))
TRIBUNAL = os.path.join(HERE, "..", "target", "release", "tribunal")


def bugs():
    """All names, as `tribunal list bugs` has them."""
    text = subprocess.run([TRIBUNAL, "list", "bugs"], capture_output=True, text=True, check=True).stdout
    return re.findall(r"^  ([a-z-]+) ", text.split("\n\n")[0], re.M)


def hunt(bug, on, first, seeds):
    """The seconds until something was found, and the checkers that found it; none if nothing was."""
    start = time.monotonic()
    with tempfile.TemporaryDirectory() as store:
        for seed in range(first, first + seeds):
            command = [TRIBUNAL, "run", "--bug", bug, "--on", on, "--seed", str(seed), "--json", "--store", store]
            run = subprocess.run(command, capture_output=True, text=True)
            if run.returncode == 254:
                return None, []  # the plan cannot be carried out there
            results = json.loads(run.stdout) if run.stdout else {"checkers": {}, "lost_progress": True}
            found = [name for name, verdict in results["checkers"].items() if verdict["valid"] is False]
            if results["lost_progress"]:
                found.append("lost progress")
            if found:
                return time.monotonic() - start, found
    return None, []


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--on", default="sim")
    parser.add_argument("--hunts", type=int, default=10)
    parser.add_argument("--seeds", type=int, default=30)
    parser.add_argument("bugs", nargs="*", metavar="BUG")
    args = parser.parse_args()
    print("| bug | hunts that found it | median, s | found by |\n|---|---|---|---|")
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        for bug in args.bugs or bugs():
            firsts = range(1, 10_000 * args.hunts, 10_000)
            done = list(pool.map(lambda first: hunt(bug, args.on, first, args.seeds), firsts))
            seconds = sorted(seconds for seconds, _ in done if seconds is not None)
            by = collections.Counter(name for _, found in done for name in found)
            by = ", ".join(name if n == len(seconds) else f"{name} {n}" for name, n in by.most_common())
            median = f"{statistics.median(seconds):.1f}" if seconds else "–"
            print(f"| `{bug}` | {len(seconds)}/{len(done)} | {median} | {by} |", flush=True)


if __name__ == "__main__":
    main()
