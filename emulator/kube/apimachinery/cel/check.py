"""Type-checks an expression against the types of its variables."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.cel.structs import no_structs
from podwire.emulator.kube.apimachinery.cel.syntax import ExpressionError, Node, dotted
from podwire.emulator.kube.apimachinery.cel.table import functions, operators
from podwire.emulator.kube.apimachinery.cel.types import (
    BOOL,
    DYN,
    INT,
    STRING,
    Overload,
    Type,
    common,
    fits,
    resolved,
)
from podwire.emulator.kube.apimachinery.cel.values import type_name

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.kube.apimachinery.cel.structs import StructTypes

# Macros over the members of a list or map, with the numbers of arguments that they take.
FOLDS: Final = {
    "all": (2, 3), "exists": (2, 3), "exists_one": (2, 3), "existsOne": (2, 3), "filter": (2,),
    "map": (2, 3), "transformList": (3, 4), "transformMap": (3, 4),
}  # fmt: skip
OPTIONAL_FOLDS: Final = ("optMap", "optFlatMap")
# What replaces characters that names of fields may not have in expressions.
_ESCAPES: Final = (
    ("__dot__", "."), ("__dash__", "-"), ("__slash__", "/"), ("__underscores__", "__"),
)  # fmt: skip
TYPE_NAMES: Final = (
    *("int", "uint", "double", "bool", "string", "bytes", "list", "map", "null_type", "type"),
    *("google.protobuf.Timestamp", "google.protobuf.Duration"),
)


def unescaped(name: str) -> str:
    """A field's own name: ``a-b`` of ``a__dash__b``, ``in`` of ``__in__``."""
    if "__" not in name:
        return name
    for escape, text in _ESCAPES:
        name = name.replace(escape, text)
    return name[2:-2] if name.startswith("__") and name.endswith("__") and len(name) > 4 else name


def is_fold(node: Node) -> bool:
    """Whether a call is a macro over the members of its target."""
    counts = FOLDS.get(str(node.value), ()) if node.kind == "member" else ()
    return len(node.args) - 1 in counts and node.args[1].kind == "name"


def has_two_names(node: Node) -> bool:
    """Whether a macro names index or key, and value."""
    if node.value in ("transformList", "transformMap"):
        return True
    return node.value not in ("map", "filter") and len(node.args) == 4


def qualified(node: Node, names: Mapping[str, object]) -> str:
    """``sets.contains`` if a call is of such a function, else ""."""
    target = node.args[0]
    if target.kind == "name" and target.value not in names:
        name = f"{target.value}.{node.value}"
        return name if name in functions() else ""
    return ""


class _Checker:
    def __init__(self, structs: StructTypes) -> None:
        self._structs = structs
        self.problems: list[tuple[int, str]] = []

    def _wrong(self, node: Node, text: str) -> Type:
        self.problems.append((node.at, text))
        return DYN

    def type_of(self, node: Node, names: Mapping[str, Type]) -> Type:
        match node.kind:
            case "literal":
                return Type(type_name(node.value))
            case "name":
                if node.value in names:
                    return names[node.value]
                if node.value in TYPE_NAMES:
                    return Type("type")
                return self._wrong(
                    node, f"undeclared reference to '{node.value}' (in container '')"
                )
            case "select" | "?select":
                return self._select(node, names)
            case "list":
                types = [self._entry(each, names) for each in node.args]
                return Type("list", (_one_of(types),))
            case "map":
                keys = [self.type_of(each, names) for each in node.args[::2]]
                values = [self._entry(each, names) for each in node.args[1::2]]
                return Type("map", (_one_of(keys), _one_of(values)))
            case "struct":
                return self._struct(node, names)
            case "?index":
                index = Node("call", node.at, "_[_]", node.args)
                found = self._call(index, names)
                return found if found.name == "optional_type" else Type("optional_type", (found,))
        return self._call(node, names)

    def _entry(self, node: Node, names: Mapping[str, Type]) -> Type:
        """A member of a list, map or object; a ``?`` makes it optional."""
        if node.kind not in ("?entry", "?field"):
            return self.type_of(node, names)
        found = self.type_of(node.args[0], names)
        if found.name == "optional_type":
            return found.params[0] if found.params else DYN
        if found.name != "dyn":
            self._wrong(node, f"expected type 'optional_type(dyn)' but found '{found}'")
        return DYN

    def _struct(self, node: Node, names: Mapping[str, Type]) -> Type:
        made = self._structs(str(node.value))
        if made is None:
            self._wrong(node, f"undeclared reference to '{node.value}' (in container '')")
        for each in node.args:
            found = self._entry(each if each.kind == "?field" else each.args[0], names)
            if made is None or made.fields is None:
                continue
            if each.value not in made.fields:
                self._wrong(each, f"undefined field '{each.value}'")
            elif not fits(wanted := made.fields[each.value], found, {}):
                self._wrong(
                    each,
                    f"expected type of field '{each.value}' is '{wanted}' but provided type is "
                    f"'{found}'",
                )
        return made or DYN

    def _select(self, node: Node, names: Mapping[str, Type]) -> Type:
        if dotted(node) in TYPE_NAMES:
            return Type("type")
        target = self.type_of(node.args[0], names)
        is_optional = target.name == "optional_type"
        holder = target.params[0] if is_optional and target.params else target
        found = DYN
        if holder.fields is not None:
            fields = holder.fields
            name = node.value if node.value in fields else unescaped(node.value)
            if name not in fields:
                return self._wrong(node, f"undefined field '{node.value}'")
            found = fields[name]
        elif holder.name == "map" and holder.params:
            found = holder.params[1]
        elif holder.name not in ("dyn", "map"):
            return self._wrong(node, f"type '{holder}' does not support field selection")
        if node.kind == "?select" or is_optional:
            return found if found.name == "optional_type" else Type("optional_type", (found,))
        return found

    def _call(self, node: Node, names: Mapping[str, Type]) -> Type:
        name = str(node.value)
        if node.kind == "call" and name == "has":
            if len(node.args) != 1 or node.args[0].kind != "select":
                return self._wrong(node, "invalid argument to has() macro")
            self.type_of(node.args[0], names)
            return BOOL
        if is_fold(node):
            return self._fold(node, names)
        if node.kind == "member" and name in OPTIONAL_FOLDS and len(node.args) == 3:
            target = self.type_of(node.args[0], names)
            inner = target.params[0] if target.params else DYN
            found = self.type_of(node.args[2], {**names, str(node.args[1].value): inner})
            return found if name == "optFlatMap" else Type("optional_type", (found,))
        args = node.args
        is_member = node.kind == "member"
        if is_member and (full := qualified(node, names)):
            name, args, is_member = full, args[1:], False
        known = operators().get(name) or functions().get(name) or ()
        types = [self.type_of(each, names) for each in args]
        if not known:
            return self._wrong(node, f"undeclared reference to '{name}' (in container '')")
        return self._applied(node, name, types, [o for o in known if o.is_member == is_member])

    def _applied(
        self, node: Node, name: str, types: Sequence[Type], overloads: Sequence[Overload]
    ) -> Type:
        results: list[Type] = []
        for overload in overloads:
            bound: dict[str, Type] = {}
            if len(overload.params) == len(types) and all(
                fits(wanted, given, bound)
                for wanted, given in zip(overload.params, types, strict=True)
            ):
                results.append(resolved(overload.result, bound))
        if results:
            return _one_of(results)
        shown = [str(each) for each in types]
        applied = f"({', '.join(shown)})"
        if node.kind == "member" and overloads and overloads[0].is_member:
            applied = f"{shown[0]}.({', '.join(shown[1:])})"
        text = f"found no matching overload for '{name}' applied to '{applied}'"
        return self._wrong(node, text)

    def _fold(self, node: Node, names: Mapping[str, Type]) -> Type:
        target = self.type_of(node.args[0], names)
        if target.name not in ("list", "map", "dyn") or target.fields is not None:
            text = (
                f"expression of type '{target}' cannot be range of a comprehension (must be "
                "list, map, or dynamic)"
            )
            return self._wrong(node.args[0], text)
        params = target.params or (DYN, DYN)
        key, value = (INT, params[0]) if target.name == "list" else (params[0], params[-1])
        if has_two_names(node):
            inner = {**names, str(node.args[1].value): key, str(node.args[2].value): value}
            rest = node.args[3:]
        else:
            inner = {**names, str(node.args[1].value): value if target.name == "list" else key}
            rest = node.args[2:]
        types = [self.type_of(each, inner) for each in rest]
        conditions = (
            types if node.value not in ("map", "transformList", "transformMap") else types[:-1]
        )
        for each, found in zip(rest, conditions, strict=False):
            if not fits(BOOL, found, {}):
                self._wrong(each, f"expected type 'bool' but found '{found}'")
        match node.value:
            case "filter":
                return Type("list", (inner[str(node.args[1].value)],))
            case "map" | "transformList":
                return Type("list", (types[-1],))
            case "transformMap":
                return Type("map", (key, types[-1]))
        return BOOL


def _one_of(types: Sequence[Type]) -> Type:
    if not types:
        return DYN
    found = types[0]
    for each in types[1:]:
        found = common(found, each)
    return found


def check(
    source: str, node: Node, names: Mapping[str, Type], structs: StructTypes = no_structs
) -> Type:
    """The type of an expression; ExpressionError for a wrong one."""
    checker = _Checker(structs)
    found = checker.type_of(node, names)
    if checker.problems:
        raise ExpressionError(source, checker.problems)
    return found


__all__ = ["STRING", "check", "has_two_names", "is_fold", "qualified", "unescaped"]
