"""Sends the same requests to a Kafka and to a Highwater node, and compares the answers field by field.

    diff.py KAFKA HIGHWATER [SCRIPT...]

KAFKA is an address, whose answers are also saved, or the file that they were saved in.
"""

import fnmatch
import json
import os
import pathlib
import sys
import traceback

from differences import INTENDED
from wire import Closed, Connection, batches

import scripts

# Right where it is there: every node and every run has another one.
OPAQUE = {
    "cluster_id", "controller_id", "node_id", "broker_id", "leader_id", "host", "port", "log_dir", "total_bytes", "usable_bytes",
    "partition_size", "producer_id", "topic_id", "current_leader_epoch", "documentation", "client_host",
    "log_end_offset", "last_fetch_timestamp", "last_caught_up_timestamp", "replica_directory_id",
}  # fmt: skip
# Words for people. The codes are for programs.
WORDS = {"error_message", "batch_index_error_message"}
MEMBERS = {"member_id", "leader"}
# What the items of a list are called by, best first.
KEYS = ("name", "topic", "resource_name", "group_id", "partition_index", "partition", "member_id", "api_key", "key", "log_dir")


class Side:
    """One of the two brokers, with what it answered to each step."""

    def __init__(self, name, address):
        self.name, self.address = name, address
        self.connections = {}
        self.members = {}
        self.ids = {}
        self.answers = {}

    def send(self, on, api, version, **fields):
        if on not in self.connections:
            self.connections[on] = Connection(self.address)
        self.connections[on].send(api, version, fields)

    def receive(self, step, on):
        assert step not in self.answers, f"two steps are called '{step}'"
        try:
            answer = self.connections[on].receive()
        except Closed:
            del self.connections[on]
            answer = {"connection": "closed"}
        self.answers[step] = self.plain(answer)
        return answer

    def ask(self, step, api, version, on="main", **fields):
        self.send(on, api, version, **fields)
        return self.receive(step, on)

    def plain(self, value, field=""):
        """The value without what differs between any two clusters."""
        if isinstance(value, dict):
            return {name: self.plain(item, name) for name, item in value.items() if name not in WORDS}
        if field == "records":
            return value if value is None else batches(bytes(value))
        if isinstance(value, (list, tuple)):
            return self.by_name([self.plain(item, field) for item in value])
        if field in MEMBERS and value:
            return self.members.setdefault(value, f"member {len(self.members) + 1}")
        if field in OPAQUE and str(value) not in ("-1", "", "None", "00000000-0000-0000-0000-000000000000"):
            return "some"
        if field == "leader_epoch" and value >= 0:
            return "known"
        return bytes(value).hex() if isinstance(value, (bytes, memoryview)) else value

    @staticmethod
    def by_name(items):
        """A list whose items have names of their own as a dictionary: their order says nothing."""
        if not items or not all(isinstance(item, dict) for item in items):
            return items
        for key in KEYS:
            names = [item.get(key) for item in items]
            if None not in names and len(set(map(str, names))) == len(items):
                return dict(zip(map(str, names), items))
        return sorted(items, key=repr)


def differences(kafka, highwater, path=""):
    """Each place where the two are not the same."""
    if isinstance(kafka, dict) and isinstance(highwater, dict):
        for name in {**kafka, **highwater}:
            yield from differences(kafka.get(name, "absent"), highwater.get(name, "absent"), f"{path}.{name}")
    elif isinstance(kafka, list) and isinstance(highwater, list) and len(kafka) == len(highwater):
        for at, (one, other) in enumerate(zip(kafka, highwater)):
            yield from differences(one, other, f"{path}.{at}")
    elif kafka != highwater:
        yield path, kafka, highwater


def short(value):
    text = repr(value)
    return text if len(text) < 160 else text[:160] + "..."


def played(name, side):
    """What a side answers to a script, step by step."""
    try:
        scripts.SCRIPTS[name](side)
    except Exception:  # noqa: BLE001 - whatever it was, the other scripts go on
        print(f"{name}: {side.name} stopped the script behind {list(side.answers)[-1:]}")
        traceback.print_exc(limit=-3)
        # Differs between the sides, so that a script which stops on both does not pass.
        side.answers["stopped"] = side.name
    return side.answers


def main():
    kafka, highwater, *wanted = sys.argv[1:]
    wanted = wanted or list(scripts.SCRIPTS)
    saved = pathlib.Path(kafka)
    if saved.exists():
        expected = json.loads(saved.read_text())
    else:
        expected = {name: played(name, Side("kafka", kafka)) for name in wanted}
        text = json.dumps(expected, indent=1, default=str)
        pathlib.Path(os.environ.get("SAVED_ANSWERS", os.devnull)).write_text(text)
        expected = json.loads(text)
    used, found, steps = set(), 0, 0
    for name in wanted:
        answers = json.loads(json.dumps(played(name, Side("highwater", highwater)), default=str))
        steps += len(answers)
        for step in {**expected[name], **answers}:
            for path, one, other in differences(expected[name].get(step), answers.get(step)):
                place = f"{name}/{step}{path}"
                known = [at for at, (pattern, *_) in enumerate(INTENDED) if fnmatch.fnmatchcase(place, pattern)]
                used.update(known[:1])
                if not known:
                    found += 1
                    print(f"{place}\n    kafka      {short(one)}\n    highwater  {short(other)}")
    if wanted == list(scripts.SCRIPTS):
        for at in sorted(set(range(len(INTENDED))) - used):
            found += 1
            print(f"no longer a difference, take it out: {INTENDED[at][0]}")
    print(f"{steps} answers compared; {found} differences that nobody wants, {len(used)} kinds that are intended")
    sys.exit(found > 0)


if __name__ == "__main__":
    main()
