"""Random Avro schemas as graphs of types, and changes to them that exercise every resolution rule."""

import copy
from collections.abc import Callable
from dataclasses import dataclass, field
from random import Random
from typing import Any

PRIMITIVES = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"]
NAMESPACES = ["shop", "shop.eu", "bank"]
# Few names, so that types in different namespaces share them.
NAMES = {"record": ["Order", "Line", "Größe", "map"], "enum": ["Size", "State"], "fixed": ["Hash", "Id"]}
FIELDS = ["a", "b", "c", "d", "e", "_f", "type", "größe"]
SYMBOLS = ["A", "B", "C", "D", "E"]
LOGICAL = {
    "int": ["date", "time-millis", "timestamp-millis"],
    "long": ["time-micros", "date"] + [f"{local}timestamp-{unit}" for local in ("", "local-") for unit in ("millis", "micros", "nanos")],
    "string": ["uuid", "unknown"],
    "bytes": ["decimal", "decimal", "big-decimal"],
    "fixed": ["decimal", "uuid", "duration"],
}
PROPERTY_VALUES: list[Any] = ["text", 'a"\\\n\x1fé😀', 7, -2.5, 1e-7, 1.25e10, True, None, [1, "x"], {"z": 1, "a": [0.5]}]


@dataclass(eq=False)
class Field:
    name: str
    type: Type
    has_default: bool
    aliases: list[str] = field(default_factory=list)
    attributes: dict[str, Any] = field(default_factory=dict)


@dataclass(eq=False)
class Type:
    kind: str
    # The items of an array, the values of a map, or the branches of a union.
    inner: list[Type] = field(default_factory=list)
    name: str = ""
    namespace: str = ""
    aliases: list[str] = field(default_factory=list)
    fields: list[Field] = field(default_factory=list)
    attributes: dict[str, Any] = field(default_factory=dict)

    @property
    def full_name(self) -> str:
        return f"{self.namespace}.{self.name}" if self.namespace else self.name

    def reachable(self) -> list[Type]:
        found = [self]
        for outer in found:
            for inner in outer.inner + [f.type for f in outer.fields]:
                if inner not in found:
                    found.append(inner)
        return found


class Generator:
    """Generates one schema, and variants of it."""

    def __init__(self, random: Random) -> None:
        self.random = random
        self.namespaces = NAMESPACES if random.random() < 0.7 else [""]
        self.named: list[Type] = []
        self.root = self.definition("record", 3) if random.random() < 0.8 else self.any_type(3)

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def any_type(self, depth: int, in_union: bool = False) -> Type:
        kinds = ["primitive"] * 5 + ["enum", "fixed"] + ["reference"] * 2 * bool(self.named)
        if depth > 0:
            kinds += ["array", "map", "record", "record"] + ["union"] * 4 * (not in_union)
        kind = self.random.choice(kinds)
        if kind == "primitive":
            kind = self.random.choice(PRIMITIVES)
            return Type(kind, attributes=self.attributes(kind))
        if kind == "reference":
            return self.random.choice(self.named)
        if kind in ("array", "map"):
            return Type(kind, [self.any_type(depth - 1)], attributes=self.attributes(kind))
        if kind == "union":
            union = Type(kind, [Type("null")] if self.chance(0.5) else [])
            for _ in range(self.random.randrange(4)):
                add_branch(union, self.any_type(depth - 1, in_union=True))
            return union
        return self.definition(kind, depth)

    def definition(self, kind: str, depth: int) -> Type:
        new = Type(kind, attributes=self.attributes(kind))
        self.rename(new)
        self.named.append(new)
        if kind == "record":
            new.fields = [self.field(name, depth - 1) for name in self.random.sample(FIELDS, self.random.randrange(5))]
        elif kind == "enum":
            new.attributes["symbols"] = symbols = self.random.sample(SYMBOLS, self.random.randint(1, 4))
            if self.chance(0.3):
                new.attributes["default"] = self.random.choice(symbols)
        else:
            new.attributes["size"] = self.random.choice([0, 1, 4, 12, 12, 16, 16])
        return new

    def rename(self, named: Type) -> None:
        taken = {other.full_name for other in self.named}
        named.name, named.namespace = self.random.choice(NAMES[named.kind]), self.random.choice(self.namespaces)
        while named.full_name in taken:
            named.name += "2"

    def field(self, name: str, depth: int) -> Field:
        attributes = self.attributes("field")
        if self.chance(0.1):
            attributes["order"] = self.random.choice(["ascending", "descending", "ignore", "IGNORE"])
        return Field(name, self.any_type(depth), self.chance(0.4), attributes=attributes)

    def attributes(self, kind: str) -> dict[str, Any]:
        attributes: dict[str, Any] = {}
        if self.chance(0.15):
            attributes["doc"] = self.random.choice(["", "A note.", 'Two\nlines, "quoted"'])
        while self.chance(0.12):
            attributes[self.random.choice(["owner", "connect.name", "x.y"])] = self.random.choice(PROPERTY_VALUES)
        if kind in LOGICAL and self.chance(0.4):
            attributes["logicalType"] = self.random.choice(LOGICAL[kind])
            if attributes["logicalType"] == "decimal":
                attributes["precision"] = self.random.choice([0, 2, 3, 9, 10, 28, 38, 39])
                if self.chance(0.8):
                    attributes["scale"] = self.random.choice([-1, 0, 2, 9])
        return attributes

    def variant(self) -> Type:
        """Returns a copy of the schema with a few changes."""
        original = self.named
        holder, self.named = copy.deepcopy((Type("array", [self.root]), self.named))
        for _ in range(self.random.choice([1, 1, 2, 3, 5])):
            target = self.random.choice(holder.reachable())
            self.random.choice(self.changes(target))(target)
        self.named = original
        return holder.inner[0]

    def changes(self, target: Type) -> list[Callable[[Type], None]]:
        changes: list[Callable[[Type], None]] = [self.change_attributes] if target.kind != "union" else []
        if target.name:
            changes += [self.change_name]
        if target.inner or target.fields:
            changes += [self.change_inner_type] * 3
        if target.fields:
            changes += [self.change_field] * 3
        by_kind = {"record": self.add_field, "enum": self.change_symbols, "fixed": self.change_size, "union": self.change_branches}
        return changes + ([by_kind[target.kind]] * 2 if target.kind in by_kind else [])

    def change_attributes(self, target: Type) -> None:
        target.attributes.update(self.attributes(target.kind))

    def change_name(self, target: Type) -> None:
        old = self.random.choice([target.full_name, target.full_name, target.name])
        self.rename(target)
        if self.chance(0.6):
            target.aliases.append(old)

    def change_inner_type(self, target: Type) -> None:
        if target.fields:
            changed = self.random.choice(target.fields)
            changed.type = self.similar(changed.type)
        elif target.kind == "union":
            new = self.similar(target.inner.pop(self.random.randrange(len(target.inner))))
            for branch in new.inner if new.kind == "union" else [new]:
                add_branch(target, branch)
        else:
            target.inner = [self.similar(target.inner[0])]

    def similar(self, old: Type) -> Type:
        for family in (["int", "long", "float", "double"], ["bytes", "string"]):
            if old.kind in family and self.chance(0.6):
                return Type(self.random.choice(family))
        if old.kind == "union":
            return self.random.choice(old.inner) if old.inner and self.chance(0.7) else self.any_type(1)
        if self.chance(0.3):
            return self.any_type(1)
        union = Type("union", [old])
        if old.kind == "record" and self.chance(0.5):
            # Two branches then match one of the writer's, and only one of them may be able to read it.
            twin = copy.copy(old)
            twin.fields, twin.aliases = [copy.copy(f) for f in old.fields], [old.full_name]
            twin.attributes = dict(old.attributes)
            self.rename(twin)
            self.named.append(twin)
            self.add_field(self.random.choice([old, twin]))
            add_branch(union, twin)
        else:
            add_branch(union, self.any_type(1, in_union=True))
        self.random.shuffle(union.inner)
        return union

    def unused_field_name(self, record: Type) -> str:
        name = self.random.choice(FIELDS)
        while any(f.name == name or name in f.aliases for f in record.fields):
            name += "2"
        return name

    def add_field(self, record: Type) -> None:
        record.fields.insert(self.random.randint(0, len(record.fields)), self.field(self.unused_field_name(record), 1))

    def change_field(self, record: Type) -> None:
        changed = self.random.choice(record.fields)
        change = self.random.choice(["remove", "rename", "rename with alias", "alias", "default", "reorder"])
        if change == "remove":
            record.fields.remove(changed)
        elif change.startswith("rename"):
            old, changed.name = changed.name, self.unused_field_name(record)
            changed.aliases = changed.aliases + [old] * (change == "rename with alias")
        elif change == "alias":
            changed.aliases = self.random.sample([name for name in FIELDS if name != changed.name], 2)
        elif change == "default":
            changed.has_default = not changed.has_default
        else:
            self.random.shuffle(record.fields)

    def change_symbols(self, enum: Type) -> None:
        enum.attributes["symbols"] = symbols = self.random.sample(SYMBOLS, self.random.randint(1, 5))
        enum.attributes.pop("default", None)
        if self.chance(0.4):
            enum.attributes["default"] = self.random.choice(symbols)

    def change_size(self, fixed: Type) -> None:
        fixed.attributes["size"] += 1

    def change_branches(self, union: Type) -> None:
        if union.inner and self.chance(0.4):
            union.inner.remove(self.random.choice(union.inner))
        else:
            add_branch(union, self.any_type(1, in_union=True))
        self.random.shuffle(union.inner)


def add_branch(union: Type, branch: Type) -> None:
    if all((other.full_name or other.kind) != (branch.full_name or branch.kind) for other in union.inner):
        union.inner.append(branch)
