"""A user whose permissions are granted and revoked, which every node and protocol has to enforce."""

from collections.abc import Callable, Iterable, Mapping
from functools import partial

from .clients import Denied
from .feature import Feature, Logs
from .ledger import compare


def is_allowed(request: Callable[[], object]) -> bool:
    try:
        request()
    except Denied:
        return False
    return True


class Partner(Feature):
    name = "partner"
    # An idempotent Kafka producer cannot start unless it may publish to some topic.
    permissions = ("publish topic unused",)
    has_access = False

    def create(self) -> None:
        self.create_topic("offers")

    def toggle_access(self) -> None:
        self.has_access = not self.has_access
        for action in "publish", "consume":
            self.operator.run(
                "user",
                "may" if self.has_access else "may-not",
                self.name,
                action,
                "topic",
                "offers",
            )

    def operations(self) -> Mapping[str, Callable[[], None]]:
        return {"change_permissions": self.toggle_access}

    def unfinished(self) -> Iterable[str]:
        for node in self.client.cluster.nodes:
            read = partial(
                self.client.http, "GET", "/v1/topics/offers/events?max=1", node=node
            )
            yield from compare(
                f"the permission to read through node {node}",
                is_allowed(read),
                self.has_access,
            )

    def catch_up(self) -> None:
        for protocol, publisher in self.client.publishers.items():
            event = self.new_event("offer")
            allowed = is_allowed(partial(self.publish, publisher, "offers", [event]))
            self.violations += compare(
                f"the permission to publish through {protocol}",
                allowed,
                self.has_access,
            )
            if not allowed:
                del self.ledger.writes[event.id]
        self.client.disconnect()

    def verify(self, logs: Logs) -> Iterable[str]:
        return self.verify_log(logs.read("offers"))

    def on_restore(self, backup_started_at: float) -> None:
        super().on_restore(backup_started_at)
        # A backup holds no permissions.
        self.has_access = False

    def on_failover(self, recovery_point: float) -> None:
        """Keeps `has_access`, because `apply` has copied the permissions."""
        self.ledger.rewind(recovery_point)
