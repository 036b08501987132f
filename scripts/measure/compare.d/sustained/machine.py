"""What Linux reports about the servers and their disk."""

import os
import platform
import re
import shutil
import statistics
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

MIB = 1 << 20
SECTOR_BYTES = 512
POLL_SECONDS = 0.2
IDLE_CORES = 0.3
TIMEOUT_SECONDS = 120
RESERVE_BYTES = 1 << 30


def proc_field(path: str, name: str) -> str | None:
    found = re.search(rf"^{name}\s*:\s*(.*?)( kB)?$", Path("/proc", path).read_text(), re.MULTILINE)
    return found[1] if found else None


def describe() -> str:
    cpu = proc_field("cpuinfo", "model name") or platform.machine()
    gib = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / (1 << 30)
    return f"{cpu}, {len(os.sched_getaffinity(0))} cores, {gib:.0f} GiB"


def wait_until(what: str, is_done: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not is_done():
        if time.monotonic() > deadline:
            raise RuntimeError(f"timed out waiting until {what}")
        time.sleep(POLL_SECONDS)


@dataclass(frozen=True)
class Node:
    pid: int
    data: Path
    kafka_address: str
    grpc_address: str


@dataclass
class Server:
    """A running cluster. Its figures are sums over the nodes."""

    version: str
    nodes: list[Node] = field(default_factory=list)
    # How `bench compare` reaches a broker that only it can drive.
    setting: str = ""

    def cpu_seconds(self) -> float:
        ticks = 0
        for node in self.nodes:
            user, system = Path(f"/proc/{node.pid}/stat").read_text().rpartition(")")[2].split()[11:13]
            ticks += int(user) + int(system)
        return ticks / os.sysconf("SC_CLK_TCK")

    def memory_mib(self) -> float:
        return sum(int(proc_field(f"{node.pid}/status", "RssAnon") or 0) for node in self.nodes) / 1024

    def data_mib(self) -> float:
        sectors = 0
        for node in self.nodes:
            for path in node.data.rglob("*"):
                # Retention runs concurrently.
                with suppress(FileNotFoundError):
                    sectors += path.stat().st_blocks
        return sectors * SECTOR_BYTES / MIB

    def replica_directories(self) -> int:
        """Ignores the directories within them, which a broker may create at any time."""
        parents = (node.data / "groups" if node.grpc_address else node.data for node in self.nodes)
        return sum(entry.is_dir() for parent in parents for entry in parent.iterdir())

    def holds_removed_files(self) -> bool:
        """Highwater keeps a removed segment open while it frees its space."""
        for node in (node for node in self.nodes if node.grpc_address):
            for link in Path(f"/proc/{node.pid}/fd").iterdir():
                with suppress(FileNotFoundError):
                    if (target := str(link.readlink())).startswith(str(node.data)) and target.endswith(".log (deleted)"):
                        return True
        return False

    def is_idle(self) -> bool:
        before = self.cpu_seconds()
        time.sleep(POLL_SECONDS)
        return self.cpu_seconds() - before < IDLE_CORES * POLL_SECONDS

    @contextmanager
    def deleting(self, partitions: int) -> Iterator[None]:
        """Waits, after the block has deleted a topic, until that can no longer slow another server."""
        remaining = self.replica_directories() - partitions * len(self.nodes)
        yield
        wait_until("the topic's directories are deleted", lambda: self.replica_directories() <= remaining)
        wait_until("the topic's files are closed", lambda: not self.holds_removed_files())
        os.sync()
        wait_until("the server is idle", self.is_idle)


def check_space(folder: Path) -> None:
    if shutil.disk_usage(folder).free < RESERVE_BYTES:
        raise RuntimeError(f"{folder} is almost full: set TMPDIR to a folder with more room, or lower --seconds")


def written_bytes(folder: Path) -> int | None:
    """Flushes the page cache, and returns the write counter of the folder's block device, if it has one."""
    os.sync()
    device = folder.stat().st_dev
    counters = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
    return int(counters.read_text().split()[6]) * SECTOR_BYTES if counters.exists() else None


def bare_sync_ms(folder: Path) -> float:
    """Returns the median time to overwrite and sync 4 KiB."""
    block, times = os.urandom(4096), []
    with (folder / "bare-sync").open("wb", buffering=0) as file:
        for _ in range(101):
            begin = time.perf_counter()
            os.pwrite(file.fileno(), block, 0)
            os.fdatasync(file.fileno())
            times.append(time.perf_counter() - begin)
    return statistics.median(times) * 1000
