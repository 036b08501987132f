"""The steps of a scenario. They hold no state, so the same steps run against both clusters."""

from dataclasses import dataclass, field
from typing import Any, Literal

# What the clients saw during one step, as JSON.
Observation = dict[str, Any]
Protocol = Literal["classic", "consumer"]
Assignor = Literal["range", "uniform"]
# The `retention.bytes` of a topic that is read when `trimmed`.
RETENTION_BYTES = 2 << 20


@dataclass(frozen=True)
class CreateTopics:
    topics: tuple[str, ...]
    partitions: int
    settings: dict[str, str] = field(default_factory=dict)
    replicas: int = 3


@dataclass(frozen=True)
class CreateAfterRejection:
    """Requests a topic with an invalid setting, then lets a producer auto-create it."""

    topic: str


@dataclass(frozen=True)
class DeleteTopic:
    topic: str


@dataclass(frozen=True)
class RecreateTopic:
    """Deletes and creates a topic without giving the clients time to notice."""

    topic: str
    partitions: int


@dataclass(frozen=True)
class AddPartitions:
    topic: str
    total: int


@dataclass(frozen=True)
class AlterSetting:
    topic: str
    key: str
    value: str | None
    operation: Literal["SET", "DELETE", "APPEND", "SUBTRACT"] = "SET"


@dataclass(frozen=True)
class Record:
    partition: int = 0
    key: str | None = "key"
    # `None` is a tombstone.
    value_bytes: int | None = 20
    is_compressible: bool = False
    # Negative for a timestamp in the future.
    age_ms: int = 0


@dataclass(frozen=True)
class Produce:
    topic: str
    records: tuple[Record, ...] = field(repr=False)
    compression: str = "none"


@dataclass(frozen=True)
class DeleteRecords:
    topic: str
    offset: int


@dataclass(frozen=True)
class Read:
    """Reads a whole topic, once the broker's background work has reached the state `when`.

    - `now`: does not wait.
    - `idle`: retention and compaction have had time for several runs.
    - `expired`: no record is left.
    - `trimmed`: the first record of the previous `Read` is gone.
    - `compacted`: no key has two records.
    - `purged`: compacted, and no tombstone is left.
    """

    topic: str
    when: Literal["now", "idle", "expired", "trimmed", "compacted", "purged"] = "now"


@dataclass(frozen=True)
class Join:
    member: str
    protocol: Protocol
    # A name that starts with `^` is a pattern.
    topics: tuple[str, ...]
    is_static: bool = False


@dataclass(frozen=True)
class InvalidJoin:
    """A join with `group.protocol=consumer` that the coordinator must reject."""

    topic: str
    assignor: str | None = None
    instance: str | None = None


@dataclass(frozen=True)
class Subscribe:
    member: str
    topics: tuple[str, ...]


@dataclass(frozen=True)
class Leave:
    """Closes a consumer. A static member stays in the group until its session expires."""

    member: str


@dataclass(frozen=True)
class AwaitExpiry:
    member: str


@dataclass(frozen=True)
class Commit:
    by: Literal["owner", "admin"]
    topic: str
    partition: int
    offset: int
    metadata: str = ""


@dataclass(frozen=True)
class DeleteGroup:
    pass


@dataclass(frozen=True)
class StopNode:
    """Stops the node with this role. `leader` and `preferred` refer to partition 0 of `topic`."""

    role: Literal["coordinator", "leader", "preferred"]
    topic: str
    signal: Literal["TERM", "KILL"]


@dataclass(frozen=True)
class StartNode:
    """Starts the stopped node, and waits until all its replicas are in sync."""


@dataclass(frozen=True)
class MoveCoordinator:
    pass


@dataclass(frozen=True)
class ElectPreferred:
    """Requests the preferred leader for partition 0."""

    topic: str


@dataclass(frozen=True)
class DescribeReplicas:
    topic: str


TopicStep = (
    CreateTopics
    | CreateAfterRejection
    | DeleteTopic
    | RecreateTopic
    | AddPartitions
    | AlterSetting
    | Produce
    | DeleteRecords
    | Read
)
GroupStep = Join | InvalidJoin | Subscribe | Leave | AwaitExpiry | Commit | DeleteGroup
ClusterStep = StopNode | StartNode | MoveCoordinator | ElectPreferred | DescribeReplicas
Step = TopicStep | GroupStep | ClusterStep


@dataclass(frozen=True)
class Scenario:
    kind: str
    seed: int
    assignor: Assignor
    steps: tuple[Step, ...]

    @property
    def name(self) -> str:
        """Also the ID of the scenario's group, and the prefix of its topics."""
        return f"{self.kind}-{self.seed}"

    @property
    def classic_assignor(self) -> str:
        """The client-side counterpart of `assignor`."""
        if self.assignor == "range":
            return "range"
        # Kafka does not convert a group whose assignment has the user data of librdkafka's sticky assignor.
        is_mixed = len({step.protocol for step in self.steps if isinstance(step, Join)}) > 1
        return "roundrobin" if is_mixed else "cooperative-sticky"

    @property
    def needs_whole_cluster(self) -> bool:
        """Whether other scenarios would notice this one."""
        return any(isinstance(step, StopNode | MoveCoordinator) for step in self.steps)
