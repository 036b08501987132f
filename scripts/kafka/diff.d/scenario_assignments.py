"""The properties of a group's assignment that hold whichever member gets which partition."""

from collections import Counter
from dataclasses import dataclass
from itertools import combinations

from scenario_steps import Assignor

Partition = tuple[str, int]


@dataclass(frozen=True)
class Assignment:
    # By topic.
    partition_counts: dict[str, int]
    # By member: the existing topics that it subscribes to, and the partitions that it owns.
    topics: dict[str, set[str]]
    owned: dict[str, set[Partition]]

    def subscribers(self, topic: str) -> list[str]:
        return sorted(member for member, topics in self.topics.items() if topic in topics)

    def indexes(self, member: str, topic: str) -> set[int]:
        return {index for name, index in self.owned[member] if name == topic}

    def subscribed_topics(self) -> list[str]:
        return sorted(set().union(*self.topics.values()))

    def unowned(self) -> list[Partition]:
        wanted = {(topic, index) for topic in self.subscribed_topics() for index in range(self.partition_counts[topic])}
        return sorted(wanted.difference(*self.owned.values()))

    def misowned(self) -> list[Partition]:
        """Returns the partitions that have two owners, or an owner that does not subscribe to them."""
        owners = Counter(partition for owned in self.owned.values() for partition in owned)
        unwanted = {it for member, owned in self.owned.items() for it in owned if it[0] not in self.topics[member]}
        return sorted(unwanted | {partition for partition, count in owners.items() if count > 1})

    def is_balanced(self, assignor: Assignor) -> bool:
        """Whether no partition could move to a subscriber that has at least two fewer.

        `range` counts the partitions of each topic separately.
        """

        def load(member: str, topic: str) -> int:
            return len(self.indexes(member, topic) if assignor == "range" else self.owned[member])

        return all(
            load(owner, topic) - load(other, topic) <= 1
            for owner, owned in self.owned.items()
            for topic in {name for name, _ in owned}
            for other in self.subscribers(topic)
        )

    def is_copartitioned(self) -> bool:
        """Whether topics with equal subscribers and partition counts are divided in the same way."""
        return all(
            self.indexes(member, one) == self.indexes(member, other)
            for one, other in combinations(self.subscribed_topics(), 2)
            if self.partition_counts[one] == self.partition_counts[other]
            and self.subscribers(one) == self.subscribers(other)
            for member in self.subscribers(one)
        )
