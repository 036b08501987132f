"""The share of a node's CPU time that more cores cannot divide, from perf's stack samples."""

import re
import subprocess
from collections import Counter
from pathlib import Path

from results import Figures

JOURNAL_FUNCTION = "commit_group"
# Functions and types that work under a lock of the whole node. perf sees only calls that are not inlined.
LOCKED = [JOURNAL_FUNCTION, "HardStateJournal", "JournalSyncPoint", "PeerHeartbeats", "ClusterClock", "DiskReserve", "Histogram"]
SERIAL_FUNCTIONS = re.compile(rf"::({'|'.join(LOCKED)})\b")
PART_PREFIX = "serial: "


def pool(thread: str) -> str:
    return thread.strip().rstrip("-0123456789")


def single_threads(pid: int) -> set[str]:
    """Returns the kinds of thread of which a process has only one."""
    pools = Counter(pool(path.read_text()) for path in Path(f"/proc/{pid}/task").glob("*/comm"))
    return {name for name, threads in pools.items() if threads == 1}


def record(pid: int, seconds: int, path: Path) -> None:
    # Release builds have no frame pointers.
    options = ["--quiet", "--no-buildid", "--event=cpu-clock", "--freq=499", "--call-graph=dwarf,16384", "--mmap-pages=8M"]
    subprocess.run(["perf", "record", *options, f"--pid={pid}", f"--output={path}", "--", "sleep", str(seconds)], check=True)


def analyse(pid: int, path: Path) -> Figures:
    stacks = subprocess.check_output(["perf", "script", "--no-inline", "--fields=comm,ip,sym", f"--input={path}"], text=True)
    path.unlink()
    return classify(stacks, single_threads(pid))


def classify(stacks: str, singles: set[str]) -> Figures:
    """Returns the percentage of serial samples in the output of `perf script`, in all and by part."""
    if JOURNAL_FUNCTION not in stacks:
        raise RuntimeError(f"no sample is in {JOURNAL_FUNCTION}: the broker needs symbols, and perf needs DWARF unwinding")
    samples = stacks.strip().split("\n\n")
    parts: Counter[str] = Counter()
    for sample in samples:
        thread, _, frames = sample.strip().partition("\n")
        if function := SERIAL_FUNCTIONS.search(frames):
            parts[f"`{function[1]}`"] += 1
        elif pool(thread) in singles:
            parts[f"the thread `{pool(thread)}`"] += 1
    shares = {PART_PREFIX + part: 100 * count / len(samples) for part, count in parts.items()}
    return {"samples": len(samples), "serial_percent": sum(shares.values())} | shares


def speedup(serial_percent: float, cores: int) -> float:
    """Returns the speedup over one core by Amdahl's law."""
    return 100 / (serial_percent + (100 - serial_percent) / cores)
