"""Runs every combination of a kind of file and a kind of damage. See ../damage."""

import argparse
import json
import random
import re
import shutil
import signal
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import workload
from cluster import Cluster, Failure, copy_directory, restore_bucket, save_bucket
from workload import Ledger, Reports

DAMAGES = ("flip", "cut", "delete", "older", "foreign")
# The node whose files are damaged.
VICTIM = 1
CASE_SECONDS = 90


class Case(NamedTuple):
    """One damage to one kind of file. Partitions are independent, so all get it at once."""

    name: str
    # The new contents of each file, or None to delete it.
    changes: dict[Path, bytes | None]


def files_by_kind(directory: Path) -> dict[str, dict[Path, Path]]:
    """Groups a data directory's files by kind, and then by their replica's directory."""
    series: dict[tuple[str, Path], list[Path]] = {}
    for path in sorted(it.relative_to(directory) for it in directory.rglob("*") if it.is_file()):
        owner = Path(*path.parts[:2]) if path.parts[0] == "groups" else Path()
        role = {(): "node", ("groups", "0"): "metadata"}.get(owner.parts, "partition")
        kind = re.sub(r"[0-9a-f-]{16,}|\d+", "N", str(path.relative_to(owner)))
        series.setdefault((f"{role}/{kind}", owner), []).append(path)
    kinds: dict[str, dict[Path, Path]] = {}
    for (kind, owner), paths in series.items():
        kinds.setdefault(kind, {})[owner] = paths[-1]
        if len(paths) > 1:
            kinds.setdefault(f"{kind}(oldest)", {})[owner] = paths[0]
        if len(paths) > 2:
            kinds.setdefault(f"{kind}(middle)", {})[owner] = paths[len(paths) // 2]
    return kinds


def damaged(damage: str, contents: bytes, other: Path | None, chance: random.Random) -> bytes | None:
    """Returns a file's new contents. Most files end with space that was never written."""
    written = len(contents.rstrip(b"\0"))
    if damage == "delete":
        return None
    if damage == "cut":
        return contents[: chance.randrange(written + 1)]
    if damage == "flip" and contents:
        at = chance.randrange(written or len(contents))
        flipped = contents[at] ^ 1 << chance.randrange(8)
        return contents[:at] + bytes([flipped]) + contents[at + 1 :]
    return other.read_bytes() if other and other.exists() else contents


def cases(current: Path, older: Path, foreign: Path, seed: int) -> Iterator[Case]:
    groups = [path.relative_to(current) for path in (current / "groups").iterdir()]
    yield Case("metadata/directory delete", {it: None for it in groups if it.name == "0"})
    yield Case("partition/directory delete", {it: None for it in groups if it.name != "0"})
    foreign_kinds = files_by_kind(foreign)
    for kind, paths in sorted(files_by_kind(current).items()):
        for damage in DAMAGES:
            chance, changes = random.Random(f"{seed} {kind} {damage}"), {}
            for owner, path in paths.items():
                counterpart = foreign_kinds.get(kind, {}).get(owner)
                others = {"older": older / path, "foreign": counterpart and foreign / counterpart}
                contents = (current / path).read_bytes()
                if (new := damaged(damage, contents, others.get(damage), chance)) != contents:
                    changes[path] = new
            if changes:
                yield Case(f"{kind} {damage}", changes)


def fill(cluster: Cluster, saved: Path, stop: signal.Signals) -> Ledger:
    """Runs the workload, and saves the directories after each round as `saved`/ROUND/NODE."""
    for node in cluster.nodes:
        shutil.rmtree(cluster.directory(node), ignore_errors=True)
    finished_jobs: list[str] = []
    for number in range(workload.ROUNDS):
        cluster.start_all()
        cluster.run("cluster health --wait --timeout=60s")
        if number == 0:
            workload.create(cluster)
        workload.add_round(cluster, number)
        finished_jobs += workload.finish_jobs(cluster)
        if number == workload.ROUNDS - 1:
            ledger = Ledger(cluster, finished_jobs)
        cluster.run("cluster health --wait --timeout=60s")
        cluster.stop_all(stop)
        (saved / str(number)).mkdir(parents=True)
        for node in cluster.nodes:
            copy_directory(cluster.directory(node), saved / str(number) / str(node))
    return ledger


def follow_advice(cluster: Cluster, advice: str, server: str, reports: Reports) -> None:
    """Runs the commands that `advice` names, with the option `server` if that is not empty."""
    for command in re.findall(r"'broker-cli (cluster replace-replica [^']*)'", advice):
        cluster.attempt(f"{command} {server}")
    found = re.search(r"'broker-cli (cluster recover --all[^']*)'", advice)
    # With a majority of intact replicas, no recovery may be needed.
    if found and len(cluster.nodes) == 1:
        result = cluster.attempt(f"{found[1]} -o json {server}")
        recoveries = json.loads(result.stdout or "[]")
        reports.add([it for it in recoveries if it["recovered"]], result.stderr)


def restart_as_advised(cluster: Cluster, message: str) -> None:
    found = re.search(r"move (\S+(?: and \S+)?) out of the data directory", message)
    paths = [cluster.directory(VICTIM) / name for name in found[1].split(" and ")] if found else []
    if not any(path.exists() for path in paths):
        raise Failure(f"the node has exited: {message}")
    for path in paths:
        path.unlink(missing_ok=True)
    cluster.start(VICTIM)


def settle(cluster: Cluster, ledger: Ledger, reports: Reports) -> None:
    """Does what health says, until the cluster is healthy and has what it should."""
    started, problem = time.monotonic(), ""
    while time.monotonic() < started + CASE_SECONDS:
        if message := cluster.exit_message(VICTIM):
            restart_as_advised(cluster, message)
        health = cluster.attempt("cluster health --timeout=5s")
        if health.returncode != 0:
            time.sleep(0.3)
            problem = " ".join((health.stdout + health.stderr).split())
            server = ""
            # Damaged metadata may hide that authorization is on.
            if len(cluster.nodes) == 1 and "serves only its admin socket" in problem:
                server = f"--server=unix:{cluster.directory(VICTIM) / 'admin.sock'}"
                health = cluster.attempt(f"cluster health --timeout=5s {server}")
                problem = " ".join((health.stdout + health.stderr).split())
            follow_advice(cluster, problem, server, reports)
            continue
        try:
            for topic in ledger.ids if len(cluster.nodes) > 1 else ():
                cluster.run(f"cluster transfer-leader {topic} -p0 --to {VICTIM}")
            ledger.check(cluster, reports)
            return
        except Failure as failure:
            # A read may be what finds the damage.
            problem = str(failure)
            if "transfer-leader" not in problem and cluster.attempt("cluster health").returncode == 0:
                raise Failure(f"healthy, but {problem}") from None
    raise Failure(f"stuck: {problem}")


def run_case(cluster: Cluster, case: Case, saved: Path, ledger: Ledger) -> str:
    for node in cluster.nodes:
        copy_directory(saved / str(node), cluster.directory(node))
    for path, contents in case.changes.items():
        target = cluster.directory(VICTIM) / path
        if contents is not None:
            target.write_bytes(contents)
        elif target.is_dir():
            shutil.rmtree(target)
        else:
            target.unlink()
    cluster.start_all()
    reports = Reports()
    settle(cluster, ledger, reports)
    ledger.check_writes(cluster, reports)
    return reports.describe()


def run_matrix(cluster: Cluster, options: argparse.Namespace) -> int:
    """Returns the number of failed cases."""
    size, stop = len(cluster.nodes), signal.SIGKILL if options.kill else signal.SIGTERM
    saved, last = cluster.work / f"saved{size}", str(workload.ROUNDS - 1)
    foreign = saved / last / "2"
    if size == 1:
        fill(cluster, cluster.work / "other", stop)
        foreign = cluster.work / "other" / last / "1"
    restore_bucket({})
    ledger, objects = fill(cluster, saved, stop), save_bucket()
    found = cases(saved / last / str(VICTIM), saved / "0" / str(VICTIM), foreign, options.seed)
    selected = [case for case in found if re.search(options.only, case.name)]
    failures = 0
    for case in selected:
        restore_bucket(objects)
        started = time.monotonic()
        try:
            outcome = run_case(cluster, case, saved / last, ledger)
        except Failure as failure:
            outcome, failures = f"FAILED: {failure}", failures + 1
            name = re.sub(r"\W+", "-", case.name)
            shutil.copy(cluster.log(VICTIM), cluster.work / f"failed-{size}-{name}.log")
        cluster.stop_all(signal.SIGKILL)
        print(f"{size} {case.name:44} {time.monotonic() - started:3.0f} s  {outcome}", flush=True)
    print(f"{len(selected) - failures} of {len(selected)} cases hold on {size} node(s)", flush=True)
    return failures


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/faults/damage")
    parser.add_argument("--bin", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("--work", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("--port", type=int, help=argparse.SUPPRESS)
    parser.add_argument("--nodes", type=int, choices=(1, 3), help="default: both")
    parser.add_argument("--only", default="", metavar="PATTERN", help="select cases by their names")
    parser.add_argument("--seed", type=int, default=1, help="chooses the damaged bytes")
    parser.add_argument("--kill", action="store_true", help="kill the nodes before the damage")
    options = parser.parse_args()
    failures = 0
    for size in [options.nodes] if options.nodes else [1, 3]:
        cluster = Cluster(options.bin, options.work, options.port, size)
        try:
            failures += run_matrix(cluster, options)
        finally:
            cluster.stop_all(signal.SIGKILL)
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
