"""Plants bugs in a copy of the product code, and requires that a simulator finds each.

The copy is built once, with every bug behind a switch that an environment variable turns on.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[3]
SOURCES = Path("broker/core/src/cluster")
SWITCH = "HIGHWATER_PLANTED_BUG"
TEST = "cluster::simulation::tests::cluster_looks_after_itself_under_any_fault"
AGREEMENT = "replica::core::agreement_tests::replicas_agree_or_report_a_conflict_after_any_restores"
# The invariants that another simulator than the cluster's checks.
OTHER_TESTS = {"A1": AGREEMENT, "A2": "runs::tests::directory_has_gone_back", "A3": AGREEMENT}
SEEDS_MAX = 2000
SEEDS_PER_RUN = 20


class Bug(NamedTuple):
    """A wrong expression for a right one, which occurs once in its file."""

    invariant: str
    name: str
    file: str
    right: str
    wrong: str


BUGS = [
    Bug("C1", "voters ignore racks", "planner/voters.rs", "2 * per_rack_max < count", "true"),
    Bug(
        "C1",
        "a dead node keeps its vote",
        "placement/caution.rs",
        "can_vote || may_return",
        "can_vote || is_voter",
    ),
    Bug("C1", "balancing ignores racks", "planner/even.rs", "in_rack(to) > in_rack(from)", "false"),
    Bug(
        "C2",
        "half of the nodes count as a majority",
        "peers/statuses.rs",
        "reached.count() > members.len() / 2",
        "reached.count() >= members.len() / 2",
    ),
    Bug(
        "C2",
        "health is the opinion of one node",
        "peers/statuses.rs",
        "members.contains(node)",
        "**node == self.own",
    ),
    Bug(
        "C3",
        "leadership passes to any voter",
        "placement/leadership.rs",
        "able[turn % able.len()]",
        "voters[turn % voters.len()]",
    ),
    Bug(
        "C3",
        "a node with a stalled disk is preferred as leader",
        "planner/fitness.rs",
        "*it != Unfit::UnknownSpace",
        "*it != Unfit::UnknownSpace && *it != Unfit::Disk",
    ),
    Bug(
        "C4",
        "a node gets one replica more than its files allow",
        "planner/layout.rs",
        "self.peak_replicas < max",
        "self.peak_replicas <= max",
    ),
    Bug(
        "C4",
        "the size of a new replica is ignored",
        "planner/layout.rs",
        "self.peak_bytes.saturating_add(bytes)",
        "self.peak_bytes",
    ),
    Bug(
        "C4",
        "a move waits for a full disk",
        "placement/caution.rs",
        "has_stalled || self.node(*node).is_some_and(is_stranded)",
        "has_stalled || self.node(*node).is_some_and(|it| is_stranded(it) && !it.is_impaired)",
    ),
    Bug(
        "C5",
        "a replica returns at once",
        "planner/even.rs",
        "departed.contains(&receiver.facts.id)",
        "false",
    ),
    Bug(
        "C5",
        "moves for bytes spoil the spread of a topic",
        "planner/even.rs",
        "self.goal == Goal::FreeSpace || self.layout.counts[from] > self.layout.counts[to]",
        "true",
    ),
    Bug(
        "C6",
        "replicas are rebuilt with half of the nodes down",
        "placement/caution.rs",
        "3 * down > all",
        "2 * down > all",
    ),
    Bug(
        "C6",
        "balancing continues during an upgrade",
        "placement/caution.rs",
        "self.is_upgrading",
        "false",
    ),
    Bug(
        "C6",
        "a replacement fills a disk",
        "planner/layout.rs",
        "self.counted_share(peak_bytes) < use_max",
        "purpose == Purpose::Replacement || self.counted_share(peak_bytes) < use_max",
    ),
    Bug(
        "C7",
        "a node has no probation",
        "peers/stability.rs",
        "it.uptime < probation(node.crashes, policy)",
        "false",
    ),
    Bug(
        "C8",
        "a dead node stays a member",
        "placement/caution.rs",
        "!node.is_leaving && self.is_vacated(node)",
        "false",
    ),
    Bug(
        "C9",
        "a relay is safe to stop",
        "peers/statuses.rs",
        "!stopped.contains(it)",
        "true",
    ),
    Bug(
        "C9",
        "a leader without a listener is healthy",
        "health/partitions.rs",
        "matches!(it, Unfit::NoListener | Unfit::NoStore)",
        "false",
    ),
    Bug(
        "A1",
        "a digest ignores the entries",
        "../replica/state/digests.rs",
        "fold(fold(term.digest, time << 8 | u64::from(meta.kind)), contents)",
        "term.digest",
    ),
    Bug(
        "A2",
        "a snapshot of the current run goes unnoticed",
        "membership/runs.rs",
        "own.progress < reported.progress",
        "false",
    ),
    Bug(
        "A3",
        "a snapshot replaces conflicting entries",
        "../replica/core/agreement.rs",
        "self.first_difference(&snapshot.digests)",
        "None",
    ),
]


def plant(source: str, bug: Bug) -> str:
    """Returns the source with a bug behind its switch. Line breaks in the source do not matter."""
    pattern = r"\s*".join(re.escape(token) for token in re.findall(r"\w+|\S", bug.right))
    is_on = f'std::env::var("{SWITCH}").is_ok_and(|it| it == "{bug.name}")'
    switched = f"(if {is_on} {{ {bug.wrong} }} else {{ {bug.right} }})"
    planted, count = re.subn(pattern, lambda _: switched, source)
    if count != 1:
        raise ValueError(f"{bug.file} has {count} occurrences of {bug.right}")
    return planted


def planted_sources() -> dict[Path, str]:
    """Returns the files that have bugs, by their path in the repository."""
    sources = {SOURCES / bug.file: (ROOT / SOURCES / bug.file).read_text() for bug in BUGS}
    for bug in BUGS:
        sources[SOURCES / bug.file] = plant(sources[SOURCES / bug.file], bug)
    return sources


def copy_with_bugs(tree: Path) -> None:
    listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    for name in subprocess.check_output(listing, cwd=ROOT, text=True).split("\0"):
        if (ROOT / name).is_file():
            (tree / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(ROOT / name, tree / name)
    for path, source in planted_sources().items():
        (tree / path).write_text(source)


def simulate(tree: Path, test: str, bug_name: str, first: int) -> subprocess.CompletedProcess[str]:
    settings = {
        "CARGO_TARGET_DIR": str(ROOT / "target" / "planted-bugs"),
        "RUSTFLAGS": "--cfg highwater_minimal",
        "HIGHWATER_SIMULATION_FIRST": str(first),
        "HIGHWATER_SIMULATION_SEEDS": str(SEEDS_PER_RUN),
        SWITCH: bug_name,
    }
    command = ["cargo", "test", "--locked", "-p", "highwater-broker-core", "--lib", "--", test]
    environment = {**os.environ, **settings}
    return subprocess.run(
        command, cwd=tree, env=environment, capture_output=True, text=True, check=False
    )


def find(tree: Path, bug: Bug) -> bool:
    """Runs seeds until the oracle of the bug's invariant fails. Others may fail first."""
    failure = re.compile(rf"\b({bug.invariant}: .*)\n(?: +(?:left|right): .*\n)*seed (\d+) fails")
    test = OTHER_TESTS.get(bug.invariant, TEST)
    for first in range(1, SEEDS_MAX, SEEDS_PER_RUN):
        if found := failure.search(simulate(tree, test, bug.name, first).stdout):
            print(f"{bug.name}: seed {found[2]}, {found[1][:100]}", flush=True)
            return True
    print(f"{bug.name}: NOT FOUND in {SEEDS_MAX} seeds", flush=True)
    return False


def main() -> int:
    with tempfile.TemporaryDirectory(prefix="highwater-planted-bugs.") as folder:
        tree = Path(folder)
        copy_with_bugs(tree)
        for test in {TEST, *OTHER_TESTS.values()}:
            without_bug = simulate(tree, test, "", 1)
            if " 1 passed" not in without_bug.stdout:
                print(without_bug.stdout, without_bug.stderr, file=sys.stderr)
                print(f"error: {test} fails without a bug", file=sys.stderr)
                return 1
        missed = [bug for bug in BUGS if not find(tree, bug)]
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
