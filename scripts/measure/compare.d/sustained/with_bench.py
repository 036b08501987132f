"""Runs one load on one server with `bench`."""

import json
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import machine
from loads import Load
from machine import Server
from measure import RAMP_UP_SECONDS
from results import Figures


@dataclass(frozen=True)
class Bench:
    binaries: Path
    work: Path
    seconds: int

    def small_events(self, side: str, server: Server) -> Figures:
        """Measures with a minimal Kafka client, which is not limited by its own CPU time as Java's is."""
        node = server.nodes[0]
        setting = {"rust": f"highwater={node.grpc_address}", "listener": f"kafka={node.kafka_address}"}[side]
        measured = self.compare(f"{setting}@{node.pid}")
        self.delete_topics(server, partitions=1)
        return {
            "rate": measured["records_per_second"],
            "cores": measured["server_cpu_seconds_per_million_records"] * measured["records_per_second"] / 1e6,
            "memory_mib": measured["server_memory_bytes"] / machine.MIB,
        }

    def single_events(self, side: str, load: Load, server: Server) -> Figures:
        """Publishes each event when it is due, without a linger."""
        timing = [f"--rate={load.rate}", "--output=json"]
        if side == "floor":
            return latency_and_cpu(json.loads(self.bench("floor", *timing, f"--duration={self.seconds}", f"--dir={self.work}")))
        if server.setting:
            return latency_and_cpu(self.compare(server.setting, f"--rate={load.rate}"))
        topic = ["--topic=single", "--create", f"--partitions={load.partitions}"]
        command = ["e2e", *timing, *topic, f"--servers={server.nodes[0].grpc_address}"]
        self.bench(*command, f"--duration={RAMP_UP_SECONDS}")
        measured = json.loads(self.bench(*command, f"--duration={self.seconds}"))
        self.delete_topics(server, load.partitions)
        return latency_and_cpu(measured)

    def compare(self, setting: str, *options: str) -> dict[str, Any]:
        timing = [f"--seconds={self.seconds}", f"--warm-up-seconds={RAMP_UP_SECONDS}"]
        measured: dict[str, Any] = json.loads(self.bench("compare", f"--server={setting}", *timing, *options))
        return measured

    def delete_topics(self, server: Server, partitions: int) -> None:
        cli = (self.binaries / "broker-cli", f"--server={server.nodes[0].grpc_address}", "topic")
        with server.deleting(partitions):
            for topic in json.loads(run(*cli, "list", "--output=json")):
                run(*cli, "delete", topic["name"], "--yes")

    def bench(self, *arguments: str) -> str:
        return run(self.binaries / "bench", *arguments)


def latency_and_cpu(measured: dict[str, Any]) -> Figures:
    ack = measured["ack_latency_us"]
    cpu_us = measured.get("broker_cpu_seconds_per_million_records") or measured["server_cpu_seconds_per_million_records"]
    return {"cpu_us": cpu_us, "ack_p50_ms": ack["p50"] / 1000, "ack_p99_ms": ack["p99"] / 1000}


def run(*command: str | Path) -> str:
    finished = subprocess.run(command, capture_output=True, text=True, check=False)
    if finished.returncode:
        raise RuntimeError(f"{command[0]} failed: {finished.stderr.strip()}")
    return finished.stdout
