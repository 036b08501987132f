"""Slow transactions of the Rust client, which hold back the bills and reminders in their topic."""

import subprocess
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress

from .clients import Cluster, RequestFailed, to_lines
from .feature import Feature, Logs
from .ledger import Event, check_whole

EVENTS_PER_TRANSACTION = 6
OPEN_S = 1.5


class Fees(Feature):
    name = "fees"
    permissions = (
        "publish topic accounts",
        "publish transaction fees",
        "publish transaction long",
    )

    def __init__(self, cluster: Cluster, seed: int):
        super().__init__(cluster, seed)
        self.transactions: list[list[Event]] = []
        self.long_transaction = ExitStack()

    @contextmanager
    def transaction(self, name: str, timeout: str) -> Iterator[None]:
        """Publishes fees, and commits them at the end of the block."""
        events = [self.new_event("fee") for _ in range(EVENTS_PER_TRANSACTION)]
        self.transactions.append(events)
        for it in events:
            self.ledger.send(it, time.monotonic())
        options = (
            f"--transaction={name}",
            f"--transaction-timeout={timeout}",
            "--input=json",
            "--output=json",
        )
        command, pipe = (
            self.client.command("produce", "accounts", *options),
            subprocess.PIPE,
        )
        with subprocess.Popen(
            command, stdin=pipe, stdout=pipe, stderr=pipe, bufsize=0
        ) as process:
            assert process.stdin is not None and process.stdout is not None
            # The exit code reports the failure.
            with suppress(BrokenPipeError):
                process.stdin.write(to_lines(events).encode())
            # The transaction is open once a record has its offset.
            process.stdout.readline()
            yield
            _, error = process.communicate()
        if process.returncode != 0:
            raise RequestFailed(error.decode().strip())
        for it in events:
            self.ledger.acknowledge(it, time.monotonic())

    def charge(self) -> None:
        with self.transaction("fees", "60s"):
            time.sleep(OPEN_S)

    def producers(self) -> Mapping[str, Callable[[], None]]:
        return {"Rust": self.charge}

    def open_long(self) -> None:
        self.long_transaction.enter_context(self.transaction("long", "1h"))

    def commit_long(self) -> None:
        try:
            self.long_transaction.close()
        except RequestFailed as error:
            self.violations.append(
                f"a transaction failed long before its timeout: {error}"
            )

    def operations(self) -> Mapping[str, Callable[[], None]]:
        return {
            "open_long_transaction": self.open_long,
            "commit_long_transaction": self.commit_long,
        }

    def verify(self, logs: Logs) -> Iterable[str]:
        log = logs.of("accounts", "fee")
        yield from check_whole(self.transactions, log)
        yield from self.verify_log(log)

    def on_failover(self, recovery_point: float) -> None:
        super().on_failover(recovery_point)
        # A transaction after the recovery point may be partial.
        writes = self.ledger.writes
        self.transactions = [
            it for it in self.transactions if writes[it[0].id].is_acknowledged
        ]
