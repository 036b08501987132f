"""The results as Markdown tables."""

from loads import LOADS, PROFILED_WORKERS, SIDE_TITLES
from results import Result, number, spread
from serial_share import PART_PREFIX, speedup

ESTIMATED_CORES = 16
END_MARKER = "<!-- end of results -->"
HEADINGS = {
    "rate": "events/s",
    "ack_p50_ms": "ack p50, ms",
    "ack_p99_ms": "ack p99, ms",
    "e2e_p50_ms": "end to end p50, ms",
    "e2e_p99_ms": "end to end p99, ms",
    "cores": "cores",
    "cpu_us": "CPU per event, µs",
    "memory_mib": "memory, MiB",
    "written_per_byte": "bytes written per byte",
    "data_mib": "on disk, MiB",
}


def table(labels: list[str], figures: list[str], rows: list[list[str]]) -> str:
    lines = [labels + figures, ["---"] * len(labels) + ["---:"] * len(figures), *rows]
    return "\n".join(f"| {' | '.join(cells)} |" for cells in lines) if rows else ""


def comparison(results: dict[str, Result], figures: list[str]) -> str:
    rows = []
    for name, result in results.items():
        if not any(result.values(side, figures[0]) for side in result.sides):
            continue
        first, *others = result.sides
        for side in result.sides:
            title = LOADS[name].title if side == first else ""
            rows.append([title, SIDE_TITLES[side], *(spread(result.values(side, figure)) for figure in figures)])
        for other in others:
            title = "*ratio*" if len(others) == 1 else f"*ratio to {SIDE_TITLES[other]}*"
            rows.append(["", title, *(spread(result.ratios(first, other, figure)) for figure in figures)])
    return table(["load", "side"], [HEADINGS[figure] for figure in figures], rows)


def soak(result: Result) -> str:
    minutes = result.sides["highwater"]
    figures = ["rate", "ack_p99_ms", "e2e_p99_ms", "memory_mib", "data_mib"]
    rows = [[str(index), *(number(minute[figure]) for figure in figures)] for index, minute in enumerate(minutes, 1)]
    if len(minutes) > 2:
        rows.append(["*last to second*", *(number(minutes[-1][figure] / minutes[1][figure]) for figure in figures)])
    return table([f"minute, capped at {minutes[0]['cap_mib']:.0f} MiB"], [HEADINGS[figure] for figure in figures], rows)


def serial(result: Result) -> str:
    profiles, shares = result.sides["highwater"], result.values("highwater", "serial_percent")
    rows = [["serial work, % of the broker's CPU time", spread(shares)]]
    for part in sorted({key for profile in profiles for key in profile if key.startswith(PART_PREFIX)}):
        rows.append([f"in {part.removeprefix(PART_PREFIX)}, %", spread([profile.get(part, 0) for profile in profiles])])
    rows.append([f"estimated speedup on {ESTIMATED_CORES} cores over one", spread([speedup(share, ESTIMATED_CORES) for share in shares])])
    return table([f"with {PROFILED_WORKERS} workers"], ["result"], rows)


def conditions(results: dict[str, Result]) -> str:
    """Lists how the loads were measured, since they may come from different runs."""
    groups: dict[tuple[str, str, str], list[str]] = {}
    for name, result in results.items():
        count = min(map(len, result.sides.values()))
        length = f"{min(result.seconds, 60 * count)} s" if name == "soak" else f"{count} × {result.seconds} s"
        # The manual names versions; only the JSON file keeps their commits.
        versions = ", ".join(dict.fromkeys(it.partition(" (")[0] for it in result.versions.values() if it))
        groups.setdefault((length, versions, result.machine), []).append(name)
    rows = []
    for shared, names in groups.items():
        syncs = [value for name in names for side in results[name].sides for value in results[name].values(side, "sync_ms")]
        rows.append([", ".join(f"`{name}`" for name in names), *shared, spread(syncs)])
    return table(["`--only`", "rounds", "versions", "machine"], ["bare sync, ms"], rows)


def sections(saved: dict[str, Result]) -> dict[str, str]:
    results = {name: saved[name] for name in LOADS if name in saved}
    batched = {name: result for name, result in results.items() if LOADS[name].kind in ("node", "cluster", "small")}
    single = {name: result for name, result in results.items() if LOADS[name].kind == "single"}
    return {
        "throughput": comparison(batched, ["rate", "cores", "memory_mib", "written_per_byte"]),
        "latency": comparison(batched, ["ack_p50_ms", "ack_p99_ms", "e2e_p50_ms", "e2e_p99_ms"]),
        "single": comparison(single, ["cpu_us", "ack_p50_ms", "ack_p99_ms"]),
        "soak": soak(results["soak"]) if "soak" in results else "",
        "serial": serial(results["serial"]) if "serial" in results else "",
        "conditions": conditions(results),
    }


def insert(page: str, tables: dict[str, str]) -> str:
    """Replaces the text between each table's markers in a page."""
    for name, text in tables.items():
        before, begin, rest = page.partition(f"<!-- results: {name} -->")
        _, end, after = rest.partition(END_MARKER)
        if end:
            page = f"{before}{begin}\n\n{text}\n\n{end}{after}"
    return page
