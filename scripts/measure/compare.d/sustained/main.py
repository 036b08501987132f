"""Measures Highwater beside Kafka under sustained loads, while a consumer group verifies the events.

Results are saved after every measurement. A load replaces its earlier result in --out, and the
other loads keep theirs. The data is in $TMPDIR, which must hold --seconds of writes at full speed.

The loads soak and serial appear only in sustained.md. In the soak, retention deletes segments once
the topic holds ten times --memory-cap. serial estimates the speedup on more cores by Amdahl's law:
a sample of perf is serial if its thread exists only once, or if it holds a lock of the whole node.
That ignores inlined locks, contention in the kernel, and the limits of the disk and the network.
"""

import argparse
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import machine
import plot
import results
import tables
from loads import LOADS, PROFILED_WORKERS, Load
from machine import MIB, Node, Server
from measure import JavaLoad
from results import Figures, Result
from with_bench import Bench

DOCS = Path(__file__).resolve().parents[4] / "docs"
DEFAULT_OUT = DOCS / "performance"
SOAK_DATA_PER_CAP = 10
SOAK_SEGMENT_BYTES = 8 * MIB


def at_least(minimum: int) -> Callable[[str], int]:
    def integer(text: str) -> int:
        if int(text) < minimum:
            raise argparse.ArgumentTypeError(f"{text} is less than {minimum}")
        return int(text)

    return integer


def list_of(choices: Collection[str]) -> Callable[[str], list[str]]:
    def names(text: str) -> list[str]:
        for name in text.split(","):
            if name not in choices:
                raise argparse.ArgumentTypeError(f"unknown name '{name}'; choose from {', '.join(choices)}")
        return text.split(",")

    return names


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="scripts/measure/compare --sustained",
        description=__doc__,
        epilog="loads:\n" + "\n".join(f"  {load.name:<22}{load.title}" for load in LOADS.values()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    add = parser.add_argument
    add("--only", type=list_of(LOADS), default=list(LOADS), metavar="LIST", help="loads, comma-separated (default: all)")
    add("--sides", type=list_of(["highwater", "kafka", "nats", "baseline"]), metavar="LIST",
        help="any of highwater, kafka, nats and baseline (default: all, but baseline only with --baseline)")
    add("--baseline", type=Path, metavar="BROKER", help="another build of the broker")
    for name, minimum, default, meaning in [
        ("--rounds", 1, 5, "measurements of each side"),
        ("--seconds", 1, 30, "length of a measurement"),
        ("--warm-up", 0, 30, "seconds of load for the JVMs before the first measurement"),
        ("--soak-seconds", 1, 900, "length of the soak"),
        ("--soak-rate", 0, LOADS["soak"].rate, "events per second in the soak; 0 is unlimited"),
        ("--memory-cap", 64, 256, "MiB for the soak's node, including the page cache"),
    ]:
        add(name, type=at_least(minimum), default=default, metavar="N", help=f"{meaning} (default: {default})")
    add("--bin", type=Path, metavar="FOLDER", help="use broker, broker-cli and bench from this folder instead of building them")
    add("--out", type=Path, default=DEFAULT_OUT, metavar="FOLDER",
        help="for sustained.json, .md and .svg (default: docs/performance, which also updates the manual's tables)")
    add("--redraw", action="store_true", help="write the tables and the plot from the saved results, without measuring")
    # sustained.sh asks with --plan which servers to start, and then passes their nodes.
    add("--plan", action="store_true", help=argparse.SUPPRESS)
    add("--node", action="append", default=[], nargs=6, help=argparse.SUPPRESS)
    add("--server", action="append", default=[], help=argparse.SUPPRESS)
    add("--nats-version", help=argparse.SUPPRESS)
    add("--work", type=Path, help=argparse.SUPPRESS)
    add("--classpath", help=argparse.SUPPRESS)
    options = parser.parse_args()

    options.sides = options.sides or ["highwater", "kafka", "nats", *(["baseline"] if options.baseline else [])]
    if "baseline" in options.sides and not options.baseline:
        parser.error("the side baseline needs --baseline")
    for program in [options.baseline, *(options.bin / name for name in ["broker", "broker-cli"] if options.bin)]:
        if program and not (program.is_file() and os.access(program, os.X_OK)):
            parser.error(f"{program} is not an executable file")
    return options


def select(options: argparse.Namespace) -> dict[str, dict[str, str]]:
    """Returns the server of each side of each selected load."""
    plan = {name: sides for name in options.only if (sides := LOADS[name].servers(options.sides))}
    if not plan:
        raise RuntimeError("none of --sides runs the loads of --only")
    if "serial" in plan and not shutil.which("perf"):
        raise RuntimeError("perf is missing: install it, or leave serial out of --only")
    return plan


def print_plan(options: argparse.Namespace) -> None:
    servers = sorted({server for sides in select(options).values() for server in sides.values()})
    # An unusable --out must fail before the build.
    options.out.mkdir(parents=True, exist_ok=True)
    results.read(options.out)
    for path in [options.bin, options.baseline]:
        print(path.absolute() if path else "")
    print(options.memory_cap, PROFILED_WORKERS, *servers)


def rounds(options: argparse.Namespace, java: JavaLoad, load: Load, sides: dict[str, Server]) -> Iterator[tuple[str, Figures]]:
    order, bench = list(sides), Bench(options.bin, options.work, options.seconds)
    for _ in range(options.rounds):
        for side in order:
            if load.kind == "small":
                yield side, bench.small_events(side, sides[side])
            elif load.kind == "single":
                yield side, bench.single_events(side, load, sides[side])
            elif load.kind == "serial":
                yield side, java.profile(load, sides[side], options.seconds)
            else:
                yield side, java.measure(load, sides[side], options.seconds)
        # Rotate the first side, to spread ordering effects.
        order.append(order.pop(0))


def soak(options: argparse.Namespace, java: JavaLoad, load: Load, sides: dict[str, Server]) -> Iterator[tuple[str, Figures]]:
    [(side, server)] = sides.items()
    retained = SOAK_DATA_PER_CAP * options.memory_cap * MIB // load.partitions
    settings = {"retention.bytes": retained, "segment.bytes": SOAK_SEGMENT_BYTES}
    with java.running(replace(load, rate=options.soak_rate, topic_settings=settings), server):
        for elapsed in range(0, options.soak_seconds, 60):
            figures = java.observe(server, min(60, options.soak_seconds - elapsed))
            yield side, figures | {"data_mib": server.data_mib(), "cap_mib": options.memory_cap}


def warm_up(java: JavaLoad, plan: dict[str, dict[str, str]], servers: dict[str, Server], seconds: int) -> None:
    """Lets the JIT compilers of the client and of Kafka finish."""
    java_loads = [name for name in plan if LOADS[name].kind not in ("small", "single")]
    used = {server: LOADS[name] for name in reversed(java_loads) for server in plan[name].values()}
    kafkas = [server for server in used if server.startswith("kafka")]
    # The client compiles again when it first meets the other kind of broker, and its consumer falls behind meanwhile.
    cold = kafkas + [server for server in used if server not in kafkas][:1]
    for server in cold if seconds else []:
        print(f"warming up for {seconds} s ...", file=sys.stderr)
        java.measure(used[server], servers[server], seconds)


def measure_all(options: argparse.Namespace) -> None:
    plan = select(options)
    servers = {"floor": Server("")}
    for setting in options.server:
        servers[setting.partition("=")[0]] = Server(f"NATS {options.nats_version}", setting=setting)
    for name, version, pid, data, kafka_address, grpc_address in options.node:
        servers.setdefault(name, Server(version)).nodes.append(Node(int(pid), Path(data), kafka_address, grpc_address))
    with closing(JavaLoad(options.classpath, options.work)) as java:
        warm_up(java, plan, servers, options.warm_up)
        for name, server_names in plan.items():
            sides = {side: servers[server] for side, server in server_names.items()}
            run, seconds = (soak, options.soak_seconds) if name == "soak" else (rounds, options.seconds)
            result = Result(machine.describe(), {side: server.version for side, server in sides.items()}, seconds)
            for side, figures in run(options, java, LOADS[name], sides):
                result.sides.setdefault(side, []).append({key: round(value, 4) for key, value in figures.items()})
                line = " ".join(f"{key}={results.number(value)}" for key, value in figures.items())
                print(f"{time.strftime('%T')} {name} {len(result.sides[side])} {side:<9} {line}", file=sys.stderr)
                results.save(options.out, name, result)
                write_report(options.out)


def write_report(out: Path) -> str:
    """Writes the tables and the plot of the saved results, and returns the tables."""
    if not (saved := results.read(out)):
        raise RuntimeError(f"{out} has no results")
    sections = tables.sections(saved)
    text = "\n\n".join(filter(None, sections.values())) + "\n"
    (out / "sustained.md").write_text(text)
    (out / "sustained.svg").write_text(plot.draw(saved))
    if out.resolve() == DEFAULT_OUT:
        page = DOCS / "reference/performance.md"
        page.write_text(tables.insert(page.read_text(), sections))
    return text


def main() -> None:
    options = parse_options()
    if options.plan:
        print_plan(options)
        return
    if not options.redraw:
        measure_all(options)
    print(write_report(options.out), end="")


if __name__ == "__main__":
    try:
        main()
    except (RuntimeError, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        sys.exit(130)
