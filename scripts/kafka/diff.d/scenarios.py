"""Runs seeded scenarios with real clients against Kafka and Highwater, and compares what they observe."""

import argparse
import hashlib
import json
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict
from pathlib import Path

import scenario_runner
from scenario_cluster import Cluster, Supervisor
from scenario_compare import Field, fields, obsolete, unexplained
from scenario_differences import KNOWN
from scenario_kinds import KINDS, generate
from scenario_steps import Observation, Scenario

# Increase this when the content of an observation changes. Changed steps are detected without it.
RECORDING_VERSION = 1
# Scenarios mostly wait, so those that leave the nodes alone run side by side.
CONCURRENT_SCENARIOS = 6
PRINTED_DIFFERENCES_MAX = 12


def seed_range(text: str) -> range:
    first, end = map(int, text.split(".."))
    if not 0 <= first < end:
        raise argparse.ArgumentTypeError(f"{text} contains no seed; the end is exclusive")
    return range(first, end)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/kafka/diff scenarios", description=__doc__)
    parser.add_argument("--seeds", type=seed_range, default="0..4", metavar="A..B", help="half-open (default: 0..4)")
    parser.add_argument("--only", action="append", choices=KINDS, metavar="KIND", help=f"repeatable: {', '.join(KINDS)}")
    parser.add_argument(
        "--recordings",
        type=Path,
        metavar="DIRECTORY",
        help="save Kafka's observations there, and start Kafka only for scenarios that have none yet",
    )
    # Set by scenarios.sh.
    for name in ("--kafka", "--highwater", "--work"):
        parser.add_argument(name, required=True, help=argparse.SUPPRESS)
    return parser.parse_args()


def run_all(scenarios: list[Scenario], cluster: Cluster) -> Iterator[tuple[Scenario, list[Observation]]]:
    def run(scenario: Scenario) -> tuple[Scenario, list[Observation]]:
        began_s = time.monotonic()
        observations = scenario_runner.run(scenario, cluster)
        print(f"{cluster.name}: ran {scenario.name} in {time.monotonic() - began_s:.0f} s", file=sys.stderr)
        return scenario, observations

    if not scenarios:
        return
    with cluster:
        with ThreadPoolExecutor(CONCURRENT_SCENARIOS) as pool:
            yield from pool.map(run, [it for it in scenarios if not it.needs_whole_cluster])
        yield from map(run, [it for it in scenarios if it.needs_whole_cluster])


def recording_path(directory: Path, scenario: Scenario) -> Path:
    steps = [(type(step).__name__, asdict(step)) for step in scenario.steps]
    digest = hashlib.sha256(json.dumps([RECORDING_VERSION, scenario.assignor, steps]).encode()).hexdigest()
    return directory / f"{scenario.name}.{digest[:12]}.json"


def save(directory: Path, scenario: Scenario, observations: list[Observation]) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    recording_path(directory, scenario).write_text(json.dumps(observations))


def replay_command(scenario: Scenario) -> str:
    return f"scripts/kafka/diff scenarios --only {scenario.kind} --seeds {scenario.seed}..{scenario.seed + 1}"


def report(scenario: Scenario, differences: list[Field]) -> None:
    """Prints the steps up to the last difference shown, each with its differences."""
    # A difference in the group's state repeats at every later step.
    distinct: dict[str, Field] = {}
    for it in differences:
        is_group_state = ".group." in it.path
        distinct.setdefault(repr((it.path.partition(".")[2] if is_group_state else it, it.kafka, it.highwater)), it)
    shown = list(distinct.values())[:PRINTED_DIFFERENCES_MAX]
    print(f"FAILED {scenario.kind}, seed {scenario.seed}, assignor {scenario.assignor}: {len(differences)} differences")
    for index, step in enumerate(scenario.steps[: shown[-1].step_index + 1]):
        print(f"  {index:2} {step!r:.200}")
        for it in shown:
            if it.step_index == index:
                print(f"     ! {it.path}: kafka {it.kafka!r:.200}, highwater {it.highwater!r:.200}")
    print(f"  replay: {replay_command(scenario)}", flush=True)


def main() -> None:
    supervisor = Supervisor(open(3, "w"), sys.stdin)  # noqa: SIM115 - open until the process exits
    arguments = parse_arguments()
    work = Path(arguments.work)
    recordings = arguments.recordings or work / "kafka-observations"
    scenarios = [generate(kind, seed) for seed in arguments.seeds for kind in dict.fromkeys(arguments.only or KINDS)]

    missing = [it for it in scenarios if not recording_path(recordings, it).exists()]
    for scenario, observations in run_all(missing, Cluster("kafka", arguments.kafka, supervisor)):
        if stuck := observations[-1].get("stuck"):
            save(work / "kafka-incomplete", scenario, observations)
            print(f"NOT COMPARED {scenario.name}: Kafka did not finish step {len(observations) - 1}: {stuck}")
            print(f"  replay: {replay_command(scenario)}", flush=True)
        else:
            save(recordings, scenario, observations)

    recorded = [it for it in scenarios if recording_path(recordings, it).exists()]
    compared: list[Field] = []
    failed = 0
    for scenario, observations in run_all(recorded, Cluster("highwater", arguments.highwater, supervisor)):
        save(work / "highwater-observations", scenario, observations)
        found = list(fields(scenario, json.loads(recording_path(recordings, scenario).read_text()), observations))
        compared += found
        if differences := unexplained(found, KNOWN):
            failed += 1
            report(scenario, differences)

    gone = obsolete(compared, KNOWN)
    for entry in gone:
        print(f"a known difference did not occur; remove it from scenario_differences.py: {entry.pattern}")
    occurred = sum(any(map(entry.explains, compared)) for entry in KNOWN)
    print(
        f"{len(recorded)} of {len(scenarios)} scenarios and {len(compared)} values compared: "
        f"{failed} scenarios differ, {occurred} known differences occurred"
    )
    sys.exit(bool(failed or gone or len(recorded) < len(scenarios)))


if __name__ == "__main__":
    main()
