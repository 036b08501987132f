"""Runs the transactional workers of a chaos round, injects their faults, and reads their topics.

    transaction_load.py BOOTSTRAP TOPIC PARTITIONS FOLDER JAVA_COMMAND CONSUME_COMMAND

The topics are TOPIC-input and TOPIC-output. JAVA_COMMAND starts JavaTransactions, and
CONSUME_COMMAND prints the topic that is appended to it. Writes the files that
`oracle.py` checks, except for the final logs. Writes FOLDER/ready once each client has
committed a transfer. When FOLDER/finish exists, lets the workers complete their work, and exits.
"""

import itertools
import os
import random
import shlex
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition
from history import CLIENTS, read_history
from librdkafka_load import LIFETIME_S_MAX, spawn
from librdkafka_transactions import TRANSACTION_TIMEOUT_S, to_record
from oracle import COMMITS_MIN

TOPICS = ("input", "output")
# How long the workers may take to finish on a healthy cluster.
FINISH_S_MAX = 120
NATIVE_READ_INTERVAL_S = 3
POLL_INTERVAL_S = 0.2


class Workers:
    """The successive worker processes of one client."""

    def __init__(self, client: str, command: list[str], topic: str, folder: Path):
        self.client = client
        self.command = command
        self.folder = folder
        self.transactional_ids = (f"{topic}-{client}-{number}" for number in itertools.count())
        self.transactional_id = next(self.transactional_ids)
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.start()

    def start(self) -> None:
        self.name = f"{self.client}-{len(self.processes)}"
        with (self.folder / f"{self.name}.out").open("w") as log:
            command = [*self.command, self.name, self.transactional_id]
            self.current = subprocess.Popen(command, stdout=log, stderr=log)
        self.processes[self.name] = self.current

    def has_recorded(self, event: str) -> bool:
        path = self.folder / f"{self.name}.history"
        return path.exists() and f"\n{event}" in "\n" + path.read_text()

    def is_running(self) -> bool:
        for name, process in self.processes.items():
            if process.poll() not in (None, 0, -signal.SIGKILL):
                raise RuntimeError(f"{name} failed: {(self.folder / f'{name}.out').read_text()}")
        return self.current.returncode is None

    def replace_if_ended(self) -> None:
        """Replaces a worker that has exited, or whose transfers have ended before their time."""
        is_stopping = (self.folder / "stop").exists()
        if not self.is_running() or (self.has_recorded("stopped") and not is_stopping):
            self.kill()

    def wait_for(self, event: str, finish: threading.Event) -> None:
        while not self.has_recorded(event) and not finish.wait(POLL_INTERVAL_S):
            self.replace_if_ended()

    def kill(self) -> None:
        """The successor's InitProducerId aborts the open transaction."""
        self.current.kill()
        self.start()

    def abandon(self) -> None:
        """The successor has another ID, so only the timeout aborts the open transaction."""
        self.transactional_id = next(self.transactional_ids)
        self.kill()

    def pause(self, finish: threading.Event) -> None:
        """The pause may outlast the group's session and the transaction."""
        self.current.send_signal(signal.SIGSTOP)
        finish.wait(random.uniform(1, 1.3 * TRANSACTION_TIMEOUT_S))
        self.current.send_signal(signal.SIGCONT)

    def make_zombie(self, finish: threading.Event) -> None:
        """The worker continues after its successor has taken over, paused until then or not."""
        zombie = self.current
        if random.random() < 0.5:
            zombie.send_signal(signal.SIGSTOP)
        self.start()
        self.wait_for("begin", finish)
        zombie.send_signal(signal.SIGCONT)
        finish.wait(3)
        zombie.kill()

    def inject_faults(self, finish: threading.Event) -> None:
        pause, zombie = partial(self.pause, finish), partial(self.make_zombie, finish)
        faults: list[Callable[[], None]] = [self.kill, self.kill, self.abandon, pause, zombie, zombie]
        while True:
            self.wait_for("committed", finish)
            if finish.wait(random.uniform(4, 12)):
                return
            random.choice(faults)()


class Reader:
    """A Kafka consumer that records the committed records of one topic."""

    def __init__(self, bootstrap: str, topic: str, partitions: int, path: Path):
        def consumer(isolation: str) -> Consumer:
            return Consumer(
                {
                    "bootstrap.servers": bootstrap,
                    "log_level": 2,
                    "reconnect.backoff.max.ms": 1000,
                    "socket.timeout.ms": 5000,
                    "group.id": "unused",
                    "isolation.level": isolation,
                    "enable.auto.commit": False,
                    "enable.partition.eof": True,
                    "auto.offset.reset": "error",
                }
            )

        self.topic = topic
        self.path = path
        self.consumer = partial(consumer, "read_committed")
        self.probes = [consumer("read_committed"), consumer("read_uncommitted")]
        self.positions = [0] * partitions
        self.count = 0
        # The stable offset and the high watermark of each partition, as last requested.
        self.ends = [(-1, 0)] * partitions

    def run(self) -> None:
        consumer = self.consumer()
        consumer.assign([TopicPartition(self.topic, *it) for it in enumerate(self.positions)])
        with self.path.open("w", buffering=1) as file:
            while True:
                if (message := consumer.poll(1)) is None:
                    continue
                if (error := message.error()) is None:
                    record = to_record(message)
                    print(*record, sep="\t", file=file)
                    self.count += record.offset >= self.positions[record.partition]
                    self.advance(record.partition, record.offset + 1)
                elif error.code() == KafkaError._PARTITION_EOF:
                    self.advance(message.partition() or 0, message.offset() or 0)
                else:
                    print(f"reader of {self.topic}: {error}", file=sys.stderr)

    def advance(self, partition: int, offset: int) -> None:
        self.positions[partition] = max(self.positions[partition], offset)

    def has_read_all(self) -> bool:
        """Returns whether no transaction is open, and the reader is at the end of the topic."""
        try:
            for number in range(len(self.ends)):
                partition = TopicPartition(self.topic, number)
                stable, high = (it.get_watermark_offsets(partition, 5)[1] for it in self.probes)
                self.ends[number] = stable, high
                if not self.positions[number] == stable == high:
                    return False
        except KafkaException as error:
            print(f"end of {self.topic}: {error}", file=sys.stderr)
            return False
        return True


def commit_start_offsets(bootstrap: str, topic: str, partitions: int) -> None:
    """Gives the copiers' group its first offsets, so that any reset of a position is a failure.

    A consumer without them would ask for the earliest offset. If librdkafka receives that response
    after a rebalance, it asks again and moves there, whatever has been committed since.
    """
    consumer = Consumer({"bootstrap.servers": bootstrap, "log_level": 2, "group.id": topic})
    offsets = [TopicPartition(f"{topic}-input", number, 0) for number in range(partitions)]
    while True:
        try:
            if not any(it.error for it in consumer.commit(offsets=offsets, asynchronous=False)):
                return consumer.close()
        except KafkaException as error:
            print(f"first offsets: {error}", file=sys.stderr)
        time.sleep(POLL_INTERVAL_S)


def read_natively(command: list[str], topic: str, folder: Path, finish: threading.Event) -> None:
    """Reads the topics from their start repeatedly. A read that fails has still received a prefix."""
    for number, name in enumerate(itertools.cycle(TOPICS)):
        if finish.wait(NATIVE_READ_INTERVAL_S):
            return
        with (folder / f"{name}.{number}.native").open("w") as file:
            subprocess.run([*command, f"{topic}-{name}"], stdout=file, check=False)


def complete(clients: list[Workers], inputs: Reader, outputs: Reader, folder: Path) -> None:
    """Waits for the work to end on a healthy cluster. Raises TimeoutError if it does not."""
    deadline = time.monotonic() + FINISH_S_MAX

    def until(what: str, condition: Callable[[], bool]) -> None:
        while not condition():
            if time.monotonic() > deadline:
                raise TimeoutError(f"timed out waiting until {what}")
            for workers in clients:
                workers.replace_if_ended()
            time.sleep(POLL_INTERVAL_S)

    def commits(client: str) -> int:
        return read_history(folder).commits(client)

    wanted = {client: max(commits(client) + 1, COMMITS_MIN) for client in CLIENTS}
    until("each client commits", lambda: all(commits(it) >= wanted[it] for it in CLIENTS))
    (folder / "stop").touch()
    until("the transfers stop", lambda: all(it.has_recorded("stopped") for it in clients))
    until("the inputs are stable", inputs.has_read_all)
    until("the inputs are copied", lambda: outputs.count >= inputs.count and outputs.has_read_all())


def main() -> None:
    bootstrap, topic, partitions, directory, java_command, consume_command = sys.argv[1:]
    folder, finish = Path(directory), threading.Event()
    commands = {
        "librdkafka": [sys.executable, "-B", str(Path(__file__).with_name("librdkafka_transactions.py"))],
        "java": shlex.split(java_command),
    }
    commit_start_offsets(bootstrap, topic, int(partitions))
    arguments = [bootstrap, topic, partitions, directory]
    clients = [Workers(it, commands[it] + arguments, topic, folder) for it in CLIENTS]
    readers = [Reader(bootstrap, f"{topic}-{it}", int(partitions), folder / f"{it}.kafka") for it in TOPICS]
    for reader in readers:
        spawn(reader.run)
    spawn(partial(read_natively, shlex.split(consume_command), topic, folder, finish))
    injectors = [spawn(partial(workers.inject_faults, finish)) for workers in clients]
    while not all(read_history(folder).commits(client) for client in CLIENTS):
        time.sleep(POLL_INTERVAL_S)
    (folder / "ready").touch()
    while not (folder / "finish").exists():
        time.sleep(POLL_INTERVAL_S)
    finish.set()
    for thread in injectors:
        thread.join()
    try:
        complete(clients, readers[0], readers[1], folder)
    finally:
        for name, reader in zip(TOPICS, readers, strict=True):
            (folder / f"{name}.ends").write_text("".join(f"{a}\t{b}\n" for a, b in reader.ends))


if __name__ == "__main__":
    # The workers join this process group, which the script kills when the load has exited.
    os.setpgid(0, 0)
    spawn(main).join(LIFETIME_S_MAX)
    if not (Path(sys.argv[4]) / "finish").exists():
        # The script has died.
        os.killpg(0, signal.SIGKILL)
    # Without waiting for the consumers, whose threads are still polling.
    os._exit(0)
