"""Gives a Kafka and a Highwater node the same random ACLs, and compares what they authorize.

    acls.py KAFKA[,KAFKA] HIGHWATER[,HIGHWATER] FIRST_SEED..END_SEED

A second address is an IPv6 listener. Both brokers know the users admin, ada and bob.
"""

import random
import sys
from collections import Counter
from collections.abc import Iterator

from acl_cluster import (
    AUTO_TOPIC,
    GROUPS,
    SCRATCH_GROUP,
    SCRATCH_TOPIC,
    TOPICS,
    TRANSACTIONAL_IDS,
    Acl,
    Client,
    Cluster,
)
from acl_requests import send_all

USERS = ("ada", "bob")
TOPIC, GROUP, CLUSTER, TRANSACTION = 2, 3, 4, 5
LITERAL, PREFIXED = 3, 4
DENY, ALLOW = 2, 3
OPERATIONS = dict(
    enumerate(
        (
            "ALL",
            "READ",
            "WRITE",
            "CREATE",
            "DELETE",
            "ALTER",
            "DESCRIBE",
            "CLUSTER_ACTION",
            "DESCRIBE_CONFIGS",
            "ALTER_CONFIGS",
            "IDEMPOTENT_WRITE",
        ),
        start=2,
    )
)
NAMES = {
    TOPIC: ("*", "*", *TOPICS, SCRATCH_TOPIC, AUTO_TOPIC, "orders.missing"),
    GROUP: ("*", "*", *GROUPS, SCRATCH_GROUP),
    CLUSTER: ("kafka-cluster",),
    TRANSACTION: ("*", "*", *TRANSACTIONAL_IDS),
}
CHECKED = {
    TOPIC: (2, 3, 4, 5, 6, 7, 8, 10, 11),
    GROUP: (2, 3, 6, 8, 10, 11),
    CLUSTER: (2, 5, 7, 8, 9, 10, 11, 12),
    TRANSACTION: (2, 4, 8),
}
PREFIXES = ("orders", "orders.", "o", "b", "billing.", "__")
HOSTS = ("127.0.0.1", "0:0:0:0:0:0:0:1", "192.0.2.1")
DENIED = {29: "topic denied", 30: "group denied", 31: "cluster denied", 53: "transactional id denied"}
# Patterns do not cover Highwater's internal topics, on purpose.
INTERNAL_TOPICS = ("__consumer_offsets", "__audit", "__transactions", "__transaction_state")
# The field that names an item of a list, best first.
ITEM_NAMES = ("name", "topic", "resource_name", "group_id", "key", "transactional_id")
# Lists that depend on the broker and not on the caller's permissions.
IGNORED = ("brokers", "configs", "entries", "node_endpoints")


def random_acl(generator: random.Random) -> Acl:
    resource_type = generator.choice((TOPIC, TOPIC, TOPIC, GROUP, GROUP, CLUSTER, TRANSACTION, TRANSACTION))
    is_prefix = resource_type != CLUSTER and generator.random() < 0.4
    user = generator.choice((*USERS, *USERS, "*"))
    permission = DENY if generator.random() < 0.2 else ALLOW
    operation = generator.choice((2, 2, 3, *OPERATIONS))
    # Highwater rejects a deny rule for an operation that no request checks.
    if operation not in CHECKED[resource_type]:
        permission = ALLOW
    # Highwater has no super users, so a deny rule for all users must spare the administrator's address.
    has_host = generator.random() < 0.25 or (user, permission) == ("*", DENY)
    return Acl(
        resource_type,
        generator.choice(PREFIXES if is_prefix else NAMES[resource_type]),
        PREFIXED if is_prefix else LITERAL,
        f"User:{user}",
        generator.choice(HOSTS) if has_host else "*",
        operation,
        permission,
    )


def describe(acl: Acl) -> str:
    kind = {TOPIC: "topic", GROUP: "group", CLUSTER: "cluster", TRANSACTION: "transaction"}[acl.resource_type]
    pattern = "prefix " if acl.resource_pattern_type == PREFIXED else ""
    permission = "DENY" if acl.permission_type == DENY else "ALLOW"
    return f"{permission} {acl.principal} from {acl.host} {OPERATIONS[acl.operation]} on {kind} {pattern}{acl.resource_name}"


def decisions(value: object, path: str) -> Iterator[tuple[str, object]]:
    """What a response shows of authorization: denials, listed names and authorized operations."""
    if isinstance(value, list):
        for item in filter(lambda it: isinstance(it, dict), value):
            name = next((item[key] for key in ITEM_NAMES if item.get(key)), None)
            if name in INTERNAL_TOPICS:
                continue
            if name:
                yield f"{path}[{name}]", "listed"
            yield from decisions(item, f"{path}[{name or ''}]")
    elif isinstance(value, dict):
        for field, item in value.items():
            if field.endswith("error_code"):
                if item in DENIED:
                    yield f"{path}.{field}", DENIED[item]
            elif field.endswith("authorized_operations") or field == "is_created":
                yield f"{path}.{field}", sorted(item) if isinstance(item, set) else item
            elif field not in IGNORED:
                yield from decisions(item, f"{path}.{field}")


def observe(cluster: Cluster, user: str, listener: int) -> dict[str, dict[str, object]]:
    cluster.restore()
    client = Client(cluster.addresses[listener], user)
    responses = dict(send_all(client, cluster))
    client.close()
    return {request: dict(decisions(response, "")) for request, response in responses.items()}


def compare(seed: int, kafka: Cluster, highwater: Cluster, outcomes: Counter[tuple[str, bool]]) -> int:
    """Runs one seed, counts outcomes by API, and returns the number of responses that differ."""
    generator = random.Random(seed)
    acls = {random_acl(generator) for _ in range(generator.choice((2, 8, 20, 40)))}
    kafka.replace_acls(acls)
    highwater.replace_acls(acls)
    differing = 0
    for user in USERS:
        listener = generator.randrange(len(kafka.addresses))
        expected, actual = observe(kafka, user, listener), observe(highwater, user, listener)
        for request, one in expected.items():
            other = actual[request]
            outcomes[request.split()[0], any(it in DENIED.values() for it in one.values())] += 1
            differing += one != other
            for path in sorted(path for path in one.keys() | other.keys() if one.get(path) != other.get(path)):
                print(
                    f"seed {seed}, {user} at {kafka.addresses[listener]}: {request}{path}: kafka {one.get(path)}, highwater {other.get(path)}"
                )
    if differing:
        print(f"the ACLs of seed {seed}:", *sorted(map(describe, acls)), sep="\n    ")
    return differing


def main() -> None:
    kafka, highwater = (Cluster(addresses.split(",")) for addresses in sys.argv[1:3])
    seeds = range(*map(int, sys.argv[3].split("..")))
    outcomes: Counter[tuple[str, bool]] = Counter()
    differing = sum(compare(seed, kafka, highwater, outcomes) for seed in seeds)
    denied = sum(count for (_, is_denied), count in outcomes.items() if is_denied)
    apis = len({api for api, _ in outcomes})
    print(
        f"{len(seeds)} ACL sets, {outcomes.total()} responses of {apis} APIs compared, {denied} with a denial; {differing} differ"
    )
    sys.exit(differing > 0 or not outcomes)


if __name__ == "__main__":
    main()
