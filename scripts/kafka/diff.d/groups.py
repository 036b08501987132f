"""The lives of groups."""

from wire import batch


def join(side, step, group, member="", version=5, on="main", instance=None, protocols=(("range", b"mine"),), **more):
    """Asks to be let in; without a step the answer is for later."""
    request = {
        "group_id": group, "session_timeout_ms": 10_000, "rebalance_timeout_ms": 10_000, "member_id": member,
        "group_instance_id": instance, "protocol_type": "consumer",
        "protocols": [{"name": name, "metadata": metadata} for name, metadata in protocols], **more,
    }  # fmt: skip
    side.send(on, "JoinGroup", version, **request)
    return side.receive(step, on) if step else None


def come_in(side, step, group, on="main", **more):
    """Joins as a newcomer does: it is given an id, and comes again with it."""
    member = join(side, f"{step}, first", group, on=on, **more)["member_id"]
    join(side, None, group, member, on=on, **more)
    # The next step may come by another connection, and is not to overtake it.
    state = "Stable"
    while state in ("Stable", "Empty", "Dead"):
        side.send("look", "DescribeGroups", 5, groups=[group], include_authorized_operations=False)
        state = side.connections["look"].receive()["groups"][0]["group_state"]
    return member


def sync(side, step, group, generation, member, shares=(), version=3, on="main", instance=None, **more):
    assignments = [{"member_id": name, "assignment": share} for name, share in shares]
    request = {"group_id": group, "generation_id": generation, "member_id": member, "group_instance_id": instance}
    side.send(on, "SyncGroup", version, assignments=assignments, **request, **more)
    return side.receive(step, on) if step else None


def beat(side, step, group, generation, member, instance=None):
    request = {"group_id": group, "generation_id": generation, "member_id": member, "group_instance_id": instance}
    return side.ask(step, "Heartbeat", 3, **request)


def leave(side, step, group, *members):
    members = [{"member_id": member, "group_instance_id": instance} for member, instance in members]
    side.ask(step, "LeaveGroup", 4, group_id=group, members=members)


def commit(side, step, group, generation, member, offset=1, topic="shared", partition=0, instance=None, metadata="said", version=7):
    places = [
        {"partition_index": partition, "committed_offset": offset, "committed_leader_epoch": -1, "committed_metadata": metadata}
    ]
    side.ask(
        step, "OffsetCommit", version, group_id=group, generation_id_or_member_epoch=generation, member_id=member,
        group_instance_id=instance, topics=[{"name": topic, "partitions": places}],
    )  # fmt: skip


def progress(side, step, group, topics=(("shared", [0, 1]),), version=7):
    topics = None if topics is None else [{"name": name, "partition_indexes": places} for name, places in topics]
    side.ask(step, "OffsetFetch", version, group_id=group, topics=topics, require_stable=True)


def describe(side, step, *groups, version=5):
    side.ask(step, "DescribeGroups", version, groups=list(groups), include_authorized_operations=False)


def find(side, *groups):
    """Until their coordinator is there: Kafka makes it when it is first looked for."""
    for group in groups:
        for _ in range(300):
            side.send("look", "FindCoordinator", 1, key=group, key_type=0)
            if side.connections["look"].receive()["error_code"] == 0:
                side.send("look", "OffsetFetch", 7, group_id=group, topics=[], require_stable=False)
                if side.connections["look"].receive()["error_code"] == 0:
                    break


def two_members(side, create, id_of):
    """The life of a group with two members."""
    create(side, "shared", partitions=2)
    find(side, "pair")
    describe(side, "before it is there", "pair")
    progress(side, "progress before it is there", "pair")
    beat(side, "a heartbeat before it is there", "pair", 1, "somebody")
    sync(side, "a sync before it is there", "pair", 1, "somebody")
    leave(side, "a leave before it is there", "pair", ("somebody", None))
    join(side, "with an id that nobody gave", "pair", "somebody")
    one = come_in(side, "one comes", "pair")
    side.receive("one is in", "main")
    describe(side, "while it shares out", "pair")
    commit(side, "a commit while it shares out", "pair", 1, one)
    beat(side, "a heartbeat while it shares out", "pair", 1, one)
    sync(side, "one shares out", "pair", 1, one, [(one, b"all")])
    describe(side, "with one member", "pair")
    sync(side, "one asks again", "pair", 1, one)
    join(side, None, "pair", one)
    side.receive("the leader joins again", "main")
    sync(side, "one shares out again", "pair", 2, one, [(one, b"all")])
    two = come_in(side, "two comes", "pair", on="two")
    beat(side, "one hears of it", "pair", 2, one)
    beat(side, "one hears of it again", "pair", 2, one)
    describe(side, "while all come together", "pair")
    commit(side, "one commits before it joins", "pair", 2, one)
    sync(side, "one asks for its old share", "pair", 2, one)
    join(side, "one is in again", "pair", one)
    side.receive("two is in", "two")
    sync(side, None, "pair", 3, two, on="two")
    sync(side, "one shares out for two", "pair", 3, one, [(one, b"half"), (two, b"other half")])
    side.receive("two has its share", "two")
    beat(side, "all is well", "pair", 3, one)
    beat(side, "an old generation", "pair", 2, one)
    beat(side, "nobody", "pair", 3, "nobody")
    beat(side, "a static id that nobody has", "pair", 3, one, instance="i")
    sync(side, "a sync of an old generation", "pair", 2, one)
    sync(side, "a sync with another protocol", "pair", 3, one, version=5, protocol_type="consumer", protocol_name="sticky")
    describe(side, "with two members", "pair", "nothing such")
    side.ask("all groups", "ListGroups", 4, states_filter=["Stable"])
    commit(side, "a commit", "pair", 3, one, 5)
    commit(side, "a commit that goes back", "pair", 3, one, 4)
    commit(side, "a commit of an old generation", "pair", 2, one)
    commit(side, "a commit of nobody", "pair", 3, "nobody")
    commit(side, "a commit of a tool", "pair", -1, "")
    commit(side, "a commit for an unknown topic", "pair", 3, one, topic="unknown")
    commit(side, "a commit for an unknown partition", "pair", 3, one, partition=9)
    commit(side, "a negative commit", "pair", 3, one, -1, partition=1)
    commit(side, "long metadata", "pair", 3, one, metadata="x" * 4096)
    commit(side, "metadata that is too long", "pair", 3, one, metadata="x" * 4097)
    commit(side, "no metadata", "pair", 3, one, metadata=None)
    progress(side, "progress", "pair")
    progress(side, "all progress", "pair", topics=None)
    progress(side, "progress in an unknown topic", "pair", topics=[("unknown", [0])])
    for version, name in ((2, "shared"), (8, "shared"), (9, "shared"), (9, "unknown")):
        place = {"partition_index": 1, "committed_offset": version, "committed_leader_epoch": -1, "committed_metadata": ""}
        named = {"name": name, "topic_id": id_of(side, name)}
        member = {"generation_id_or_member_epoch": 3, "member_id": one, "group_instance_id": None}
        side.ask(f"a commit in {name}, {version}", "OffsetCommit", version, group_id="pair",
                 topics=[{**named, "partitions": [place]}], **member)  # fmt: skip
        if version < 8:
            continue
        for topics in ([{**named, "partition_indexes": [0, 1]}], None):
            wanted = [{"group_id": "pair", "member_id": None, "member_epoch": -1, "topics": topics}]
            step = f"progress in {name}, {version}, {'all' if topics is None else 'one'}"
            side.ask(step, "OffsetFetch", version, groups=wanted, require_stable=False)
    side.ask("delete it", "DeleteGroups", 1, groups_names=["pair"])
    topics = [{"name": "shared", "partitions": [{"partition_index": 0}]}]
    side.ask("forget its progress", "OffsetDelete", 0, group_id="pair", topics=topics)
    leave(side, "nobody leaves", "pair", ("nobody", None), (two, None))
    beat(side, "one hears that two has left", "pair", 3, one)
    join(side, "one is alone", "pair", one)
    sync(side, "one has all", "pair", 4, one, [(one, b"all")])
    leave(side, "one leaves", "pair", (one, None))
    describe(side, "without members", "pair")
    progress(side, "progress without members", "pair")
    commit(side, "a commit of a tool without members", "pair", -1, "", 2)
    commit(side, "a commit of a former member", "pair", 4, one)
    side.ask("forget its progress without members", "OffsetDelete", 0, group_id="pair", topics=topics)
    side.ask("delete it without members", "DeleteGroups", 1, groups_names=["pair", "pair two", "nothing such"])
    describe(side, "after it was deleted", "pair")
    progress(side, "progress after it was deleted", "pair")


def who_is_let_in(side, create, id_of):
    """What somebody must bring to be let in, and static members."""
    find(side, "strict", "static", "old", "tool", "")
    join(side, "without a name of the group", "")
    join(side, "a long session", "strict", session_timeout_ms=2_000_000)
    join(side, "without protocols", "strict", protocols=())
    join(side, "without a kind", "strict", protocol_type="")
    one = come_in(side, "one comes", "strict", protocols=(("range", b"r"), ("sticky", b"s")))
    side.receive("one is in", "main")
    sync(side, "one shares out", "strict", 1, one, [(one, b"all")])
    join(side, "nothing in common", "strict", protocols=(("other", b""),), on="two")
    join(side, "another kind", "strict", protocol_type="connect", on="two")
    two = come_in(side, "two comes", "strict", on="two", protocols=(("sticky", b"2"), ("else", b"")))
    join(side, "what both know", "strict", one, protocols=(("range", b"r"), ("sticky", b"s")))
    side.receive("two is in", "two")
    leave(side, "both leave", "strict", (one, None), (two, None))
    for version in range(4):
        joined = join(side, f"old clients, {version}", f"old {version}", version=version)
        leave(side, f"old clients leave, {version}", f"old {version}", (joined["member_id"], None))
    first = join(side, "a static member", "static", instance="a")["member_id"]
    sync(side, "it shares out", "static", 1, first, [(first, b"all")], instance="a")
    second = join(side, "it starts again", "static", instance="a")["member_id"]
    sync(side, "it has its share again", "static", 1, second, instance="a")
    beat(side, "the one before is heard", "static", 1, first, instance="a")
    beat(side, "the one after is heard", "static", 1, second, instance="a")
    commit(side, "the one before commits", "static", 1, first, instance="a")
    join(side, "the one before joins", "static", first, instance="a")
    third = join(side, "it starts again and says something else", "static", instance="a", protocols=(("range", b"new"),))
    sync(side, "it shares out again", "static", third["generation_id"], third["member_id"], [], instance="a")
    join(side, "it starts again with a newer client", "static", instance="a", version=9, reason=None,
                  protocols=(("range", b"new"),))  # fmt: skip
    describe(side, "described", "static")
    leave(side, "it is sent away by its name", "static", ("", "a"), ("", "b"))
    describe(side, "described without it", "static")
    commit(side, "a tool makes a group", "tool", -1, "")
    describe(side, "which is described", "tool")
    side.ask("and listed", "ListGroups", 5, states_filter=["Empty"], types_filter=["classic"])
    commit(side, "a tool without a name", "", -1, "")
    progress(side, "progress of no name", "")
    join(side, "a short session", "short", session_timeout_ms=10)


def dead_members(side, create, id_of):
    """What becomes of those who go without a word."""
    find(side, "silent")
    short = {"session_timeout_ms": 6_000, "rebalance_timeout_ms": 6_000}
    one = come_in(side, "one comes", "silent", **short)
    side.receive("one is in", "main")
    sync(side, "one shares out", "silent", 1, one, [(one, b"all")])
    two = come_in(side, "two comes", "silent", on="two", **short)
    # One says nothing more: two is alone when its time is up.
    side.receive("two is in", "two")
    sync(side, "two shares out", "silent", 2, two, [(two, b"all")], on="two")
    beat(side, "one is heard again", "silent", 1, one)
    create(side, "late")
    side.ask("a good one", "Produce", 9, acks=-1, timeout_ms=1000, transactional_id=None,
             topic_data=[{"name": "late", "partition_data": [{"index": 0, "records": batch({})}]}])  # fmt: skip
    leave(side, "two leaves", "silent", (two, None))
