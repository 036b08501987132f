"""Writes a schema in one of its many equivalent forms, and damages one to test validation."""

import json
from random import Random
from typing import Any

from model import Field, Type

DEFAULTS: dict[str, list[Any]] = {
    "null": [None],
    "boolean": [True, False],
    "int": [0, -(2**31)],
    "long": [1, 2**63 - 1],
    "float": [0, 1.5, 1e-5],
    "double": [3, -0.0, 0.001, 12345678.5, 1e100],
    "bytes": ["", "\xff\x00"],
    "string": ["", "é\t"],
    "fixed": ["abcd"],
}
DAMAGE: list[Any] = [
    *(None, True, 0, -1, 1.5, 2**31, 2**63),
    *("", "1.5", "NaN", "1a", "a-b", "a b", "a..b", "a.", ".a", "a", "A", "int", "null", "array", "record", "Order", "shop.Line"),
    *([], ["a"], ["a", "a"], ["int", "int"], [["int"]], [1], {}, {"type": "int"}, {"a": 1}),
]
KEYS = ["type", "name", "namespace", "aliases", "fields", "symbols", "size", "items", "values", "default", "order", "doc"]


class Speller:
    """Writes one schema."""

    def __init__(self, random: Random) -> None:
        self.random = random
        self.defined: list[Type] = []
        self.open: list[Type] = []

    def documents(self, root: Type) -> list[Any]:
        """Returns the JSON of the schema's references, followed by its own."""
        named = [inner for inner in root.reachable() if inner.name and root not in inner.reachable()]
        references = self.random.sample(named, min(len(named), self.random.choice([0, 0, 0, 1, 2])))
        return [self.any_type(document, "") for document in [*references, root]]

    def any_type(self, this: Type, namespace: str) -> Any:
        if this.kind == "union":
            return [self.any_type(branch, namespace) for branch in this.inner]
        if this in self.defined and (this.kind == "record" or self.random.random() < 0.9):
            is_short = this.namespace == namespace and this.name != "map" and self.random.random() < 0.5
            return this.name if is_short else this.full_name
        members = {"type": this.kind, **this.attributes}
        if this.inner:
            members["items" if this.kind == "array" else "values"] = self.any_type(this.inner[0], namespace)
        elif this.name:
            members |= self.definition(this, namespace)
        elif not this.attributes:
            return self.wrapped(this.kind)
        return self.shuffled(members)

    def definition(self, this: Type, namespace: str) -> dict[str, Any]:
        self.defined.append(this)
        spellings: list[dict[str, Any]] = [{"name": this.name, "namespace": this.namespace}, {"name": this.full_name}]
        if this.namespace:
            spellings.append({"name": this.full_name, "namespace": "ignored"})
        if this.namespace == namespace:
            spellings.append({"name": this.name})
        members = self.random.choice(spellings)
        if this.aliases:
            members["aliases"] = this.aliases
        if this.kind == "record":
            members["type"] = "error" if self.random.random() < 0.05 else "record"
            self.open.append(this)
            members["fields"] = [self.field(field, this.namespace) for field in this.fields]
            self.open.pop()
        return members

    def field(self, field: Field, namespace: str) -> dict[str, Any]:
        members = {"name": field.name, "type": self.any_type(field.type, namespace), **field.attributes}
        if field.aliases:
            members["aliases"] = field.aliases
        values = self.values(field.type, 3) if field.has_default else []
        if values and field.type.kind in ("float", "double"):
            values = [*values, "NaN", "-Infinity", "2.50"]
        if values:
            members["default"] = self.random.choice(values)
        return self.shuffled(members)

    def values(self, this: Type, depth: int) -> list[Any]:
        """Returns some valid defaults. There may be none."""
        if this.kind in DEFAULTS:
            return DEFAULTS[this.kind]
        if this.kind == "enum":
            return list(this.attributes["symbols"])
        if depth == 0 or this in self.open:
            return []
        inner = [value for branch in this.inner for value in self.values(branch, depth - 1)]
        if this.kind == "union":
            return inner
        if this.kind == "array":
            return [[], inner[:2]]
        if this.kind == "map":
            return [{}, dict(zip("za", inner, strict=False))]
        options = {field.name: self.values(field.type, depth - 1) for field in this.fields}
        return [{name: self.random.choice(values) for name, values in options.items()}] if all(options.values()) else []

    def wrapped(self, name: str) -> Any:
        return {"type": name} if self.random.random() < 0.2 else name

    def shuffled(self, members: dict[str, Any]) -> dict[str, Any]:
        return dict(self.random.sample(list(members.items()), len(members)))


def damaged(random: Random, document: Any) -> Any:
    """Returns a copy with one value replaced, added, removed or repeated."""
    holder = [json.loads(json.dumps(document))]
    containers: list[Any] = [holder]
    for container in containers:
        values = container.values() if isinstance(container, dict) else container
        containers.extend(value for value in values if isinstance(value, dict | list) and value)
    target = random.choice(containers)
    key = random.choice(list(target)) if isinstance(target, dict) else random.randrange(len(target))
    change = random.choice(["replace", "replace", "add", "remove"]) if target is not holder else "replace"
    if change == "replace":
        target[key] = random.choice(DAMAGE)
    elif change == "remove":
        del target[key]
    elif isinstance(target, dict):
        target[random.choice(KEYS)] = random.choice(DAMAGE)
    else:
        target.insert(random.randrange(len(target)), target[key])
    return holder[0]


def text(random: Random, document: Any) -> str:
    comment = random.choice(["", "", "", "// A comment.\r\n", "/* A comment. */ "])
    return comment + json.dumps(document, ensure_ascii=random.random() < 0.5)
