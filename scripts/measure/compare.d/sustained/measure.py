"""Runs one load on one server with Kafka's Java clients."""

import json
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import machine
import serial_share
from loads import Load
from machine import Server
from results import Figures

RAMP_UP_SECONDS = 3
RAMP_UP_SECONDS_MAX = 10
STEADY_RATE_TOLERANCE = 0.05
STEADY_DELAY_MS = 500


class JavaLoad:
    """Measures with SustainedLoad.java."""

    def __init__(self, classpath: str, work: Path) -> None:
        # A concurrent collector would take more of the cores that the broker shares.
        options = ["-Xms1g", "-Xmx1g", "-XX:+UseParallelGC", "-XX:+AlwaysPreTouch", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"]
        command = ["java", *options, "-cp", classpath, str(Path(__file__).with_name("SustainedLoad.java"))]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.work = work
        self.topics = 0

    def close(self) -> None:
        self.process.kill()
        self.process.wait()

    def call(self, command: str, **arguments: object) -> Figures:
        assert self.process.stdin and self.process.stdout
        if self.process.poll() is None:
            print(json.dumps({"command": command, **arguments}), file=self.process.stdin, flush=True)
        if not (line := self.process.stdout.readline()):
            raise RuntimeError("the Java client failed; see its error above")
        return dict(sorted(json.loads(line).items()))

    @contextmanager
    def running(self, load: Load, server: Server) -> Iterator[Figures]:
        """Publishes to a new topic during the block. The disk's figures that it yields are complete afterwards."""
        self.topics += 1
        self.call(
            "create",
            servers=",".join(node.kafka_address for node in server.nodes),
            topic=f"{load.name}-{self.topics}",
            partitions=load.partitions,
            replicas=len(server.nodes),
            settings=load.topic_settings,
        )
        disk = {"sync_ms": machine.bare_sync_ms(self.work)}
        before = machine.written_bytes(self.work)
        self.call("start", producers=load.producers, rate=load.rate, keyed=load.keyed)
        self.ramp_up(load)
        yield disk
        published = self.call("stop")["published_bytes"]
        after = machine.written_bytes(self.work)
        if before is not None and after is not None:
            disk["written_per_byte"] = (after - before) / published
        with server.deleting(load.partitions):
            self.call("delete")

    def ramp_up(self, load: Load) -> None:
        """Discards the first seconds, and more while a backlog from the start would decide the p99."""
        for second in range(1, RAMP_UP_SECONDS_MAX + 1):
            time.sleep(1)
            figures = self.call("sample")
            keeps_up = abs(figures["read_rate"] - load.rate) < STEADY_RATE_TOLERANCE * load.rate and figures["e2e_p99_ms"] < STEADY_DELAY_MS
            if second >= RAMP_UP_SECONDS and (keeps_up or not load.rate):
                return

    def observe(self, server: Server, seconds: int) -> Figures:
        """Returns the figures of the running load over the next seconds."""
        begin, cpu_before, memory = time.monotonic(), server.cpu_seconds(), 0.0
        while (elapsed := time.monotonic() - begin) < seconds:
            time.sleep(min(machine.POLL_SECONDS, seconds - elapsed))
            memory = max(memory, server.memory_mib())
            machine.check_space(self.work)
        cores = (server.cpu_seconds() - cpu_before) / elapsed
        figures = self.call("sample")
        if not (figures["rate"] and figures["read_rate"]):
            raise RuntimeError(f"{server.version} acknowledged or delivered no event in {seconds} s")
        return figures | {"cores": cores, "memory_mib": memory}

    def measure(self, load: Load, server: Server, seconds: int) -> Figures:
        with self.running(load, server) as disk:
            figures = self.observe(server, seconds)
        return figures | disk

    def profile(self, load: Load, server: Server, seconds: int) -> Figures:
        pid, path = server.nodes[0].pid, self.work / "perf.data"
        with self.running(load, server):
            serial_share.record(pid, seconds, path)
            rate = self.call("sample")["rate"]
        return {"rate": rate} | serial_share.analyse(pid, path)
