"""Prints the library's public API as facts, for scripts/libraries.d/api.sh to compare.

A parameter has one `accepts` fact for each alternative of its type, so the type can widen. A result
or an attribute has one fact, so its type cannot change. Griffe's own comparison is not enough: it
ignores types, overloads, `async` and the keys of a TypedDict that become required.
"""

import ast
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import griffe
from griffe import ParameterKind

PACKAGE = "highwater_client"
POSITIONAL = (ParameterKind.positional_only, ParameterKind.positional_or_keyword)
NAMED = (ParameterKind.positional_or_keyword, ParameterKind.keyword_only)
STARS = {ParameterKind.var_positional: "*", ParameterKind.var_keyword: "**"}
# The labels that change how a function is called or an attribute is used.
LABELS = {"classmethod", "staticmethod", "writable"}
DECORATORS = {"contextmanager", "asynccontextmanager", "fixture"}

Annotation = str | griffe.Expr | None


class UnpackedAttributes(griffe.Extension):
    """Adds the attributes of `self.a, self.b = ...` in a constructor, which Griffe omits."""

    def on_function_instance(self, *, node: Any, func: griffe.Function, **kwargs: Any) -> None:
        if func.name != "__init__" or func.parent is None:
            return
        for child in ast.walk(node):
            match child:
                case ast.Attribute(ast.Name("self"), name, ast.Store()):
                    if name not in func.parent.members:
                        func.parent.set_member(name, griffe.Attribute(name))


loader = griffe.GriffeLoader(
    extensions=griffe.load_extensions(UnpackedAttributes()),
    search_paths=[Path(__file__).parents[1] / "src"],
    allow_inspection=False,
)


def expand(annotation: Annotation) -> str:
    """Prints an annotation with the package's type aliases replaced by their values."""
    if not isinstance(annotation, griffe.Expr):
        return str(annotation)
    parts = []
    for part in annotation.iterate(flat=True):
        target = None
        if isinstance(part, griffe.ExprName) and part.canonical_path.startswith(f"{PACKAGE}._"):
            target = loader.modules_collection[part.canonical_path]
        is_alias = isinstance(target, griffe.Attribute) and str(target.annotation) == "TypeAlias"
        parts.append(expand(target.value) if target and is_alias else str(part))
    return "".join(parts)


def alternatives(annotation: Annotation) -> list[str]:
    def split(node: ast.expr) -> list[str]:
        match node:
            case ast.BinOp(left, ast.BitOr(), right):
                return split(left) + split(right)
            case ast.Subscript(ast.Name("Literal"), ast.Tuple(values)):
                return [f"Literal[{ast.unparse(value)}]" for value in values]
        return [ast.unparse(node)]

    return sorted(set(split(ast.parse(expand(annotation), mode="eval").body)))


def describe_input(subject: str, annotation: Annotation) -> Iterator[str]:
    if annotation is not None:
        yield from (f"{subject} accepts {option}" for option in alternatives(annotation))


def describe_output(subject: str, annotation: Annotation) -> Iterator[str]:
    if annotation is not None:
        yield f"{subject} is {' | '.join(alternatives(annotation))}"


def describe_function(subject: str, function: griffe.Function) -> Iterator[str]:
    yield f"{subject} is {'an async' if 'async' in function.labels else 'a'} function"
    for decorator in function.decorators:
        if (name := decorator.callable_path.rpartition(".")[2]) in DECORATORS:
            yield f"{subject} has the decorator {name}"
    is_bound = isinstance(function.parent, griffe.Class) and "staticmethod" not in function.labels
    parameters = list(function.parameters)[1 if is_bound else 0 :]
    for position, parameter in enumerate(parameters):
        name = STARS.get(parameter.kind, parameter.name)
        if parameter.kind in POSITIONAL:
            yield f"{subject}({name}) has position {position}"
        if parameter.kind in NAMED:
            yield f"{subject}({name}) has a keyword"
        if parameter.required:
            yield f"{subject} requires {name}"
        elif parameter.kind not in STARS:
            yield f"{subject}({name}) defaults to {parameter.default}"
        yield from describe_input(f"{subject}({name})", parameter.annotation)
    if function.name != "__init__":
        yield from describe_output(f"{subject}()", function.returns)


def describe_options(subject: str, options: griffe.Class) -> Iterator[str]:
    """Describes a TypedDict, which the user supplies."""
    is_total = str(options.keywords.get("total", True)) == "True"
    for name, key in options.attributes.items():
        wrapper = str(key.annotation).partition("[")[0]
        if wrapper == "Required" or (is_total and wrapper != "NotRequired"):
            yield f"{subject} requires {name}"
        yield from describe_input(f"{subject}.{name}", key.annotation)


def describe_class(subject: str, cls: griffe.Class) -> Iterator[str]:
    yield f"{subject} is a class"
    bases = {str(base) for owner in (cls, *cls.mro()) for base in owner.bases}
    yield from (f"{subject} extends {base}" for base in bases - {"ABC"} if base[0] != "_")
    if "TypedDict" in bases:
        yield from describe_options(subject, cls)
    else:
        if "__init__" not in cls.all_members:
            # It is inherited from a built-in class, and must not gain a required parameter.
            yield f"{subject}.__init__ is a function"
        yield from describe_members(subject, cls)


def takes_protobuf(function: griffe.Function) -> bool:
    """Whether only the library can call `function`, because its protobuf messages are private."""
    return any("pb." in str(parameter.annotation) for parameter in function.parameters)


def describe_members(subject: str, owner: griffe.Module | griffe.Class) -> Iterator[str]:
    for name, member in owner.all_members.items():
        if not member.is_public or name in ("__all__", "__slots__", "__post_init__"):
            continue
        path = f"{subject}.{name}"
        target = member.final_target if isinstance(member, griffe.Alias) else member
        yield from (f"{path} is {label}" for label in target.labels & LABELS)
        match target:
            case griffe.Module():
                yield from describe_members(path, target)
            case griffe.Class():
                yield from describe_class(path, target)
            case griffe.Function() if not takes_protobuf(target):
                # Overloads are numbered, so a new one goes last.
                for number, overload in enumerate(target.overloads or [target], 1):
                    yield from describe_function(f"{path}#{number}".removesuffix("#1"), overload)
            case griffe.Attribute() if str(target.annotation) == "TypeAlias":
                yield from describe_input(path, target.value)
            case griffe.Attribute():
                yield f"{path} is an attribute"
                yield from describe_output(path, target.annotation)


if __name__ == "__main__":
    package = loader.load(PACKAGE)
    assert isinstance(package, griffe.Module)
    for fact in describe_members("", package):
        print(fact.removeprefix("."))
