"""Evaluates expressions: each part becomes a function of the variables."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.regexp import compile_regexp
from podwire.emulator.kube.apimachinery.cel.check import (
    OPTIONAL_FOLDS,
    TYPE_NAMES,
    check,
    has_two_names,
    is_fold,
    qualified,
)
from podwire.emulator.kube.apimachinery.cel.operators import (
    BINARY,
    NO_OVERLOAD,
    UNARY,
    charge,
    has,
    member,
    optional_index,
    truth,
)
from podwire.emulator.kube.apimachinery.cel.structs import Struct, no_structs
from podwire.emulator.kube.apimachinery.cel.syntax import (
    INVALID_MATCHES_ARGUMENT,
    ExpressionError,
    Node,
    PatternError,
    parse,
)
from podwire.emulator.kube.apimachinery.cel.table import functions
from podwire.emulator.kube.apimachinery.cel.values import (
    NOTHING,
    CelError,
    Optional,
    TooMuchWorkError,
    TypeName,
    type_name,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.emulator.kube.apimachinery.cel.structs import StructTypes
    from podwire.emulator.kube.apimachinery.cel.types import Overload, Type

    Part = Callable[["Run"], Any]

# Steps of all expressions evaluated for one object: about a second of CPU time.  Upstream has a
# budget of 10,000,000, which takes Go as long.
MAX_STEPS: Final = 2_000_000
_SIZED: Final = (str, bytes, list, dict)
# Functions that look at all parts of their arguments.
_THOROUGH: Final = ("format", "indexOf", "lastIndexOf", "string")


class Budget:
    """How many steps are left; several expressions can share one."""

    __slots__ = ("left",)

    def __init__(self, steps: int = MAX_STEPS) -> None:
        self.left = steps

    def take(self, steps: int) -> None:
        """Raises TooMuchWorkError when there are none left."""
        self.left -= steps
        if self.left < 0:
            raise TooMuchWorkError


class Run:
    """One evaluation: the variables, and what is left to do it with."""

    __slots__ = ("budget", "names")

    def __init__(self, names: dict[str, Any], budget: Budget) -> None:
        self.names = names
        self.budget = budget


class Program:
    """A compiled expression."""

    def __init__(
        self, source: str, types: Mapping[str, Type], structs: StructTypes = no_structs
    ) -> None:
        """``types`` are those of the variables; ExpressionError for a wrong expression.

        ``structs`` has the types of the objects that it may make.
        """
        self.source = source
        try:
            node = parse(source)
            self.result = check(source, node, types, structs)
            _check_patterns(source, node)
            self.names = frozenset(_names(node))
            self._run = _compiled(node, dict.fromkeys(types, None))
        except RecursionError:
            raise ExpressionError(source, [(0, "expression recursion limit exceeded")]) from None

    def evaluate(self, values: Mapping[str, Any], budget: Budget) -> Any:
        """The value; raises CelError, or TooMuchWorkError."""
        budget.take(1)
        try:
            return self._run(Run(dict(values), budget))
        except RecursionError:
            raise TooMuchWorkError("expression recursion limit exceeded") from None


def _check_patterns(source: str, node: Node) -> None:
    """Raise ExpressionError for a literal that is not a valid regular expression."""
    if node.kind in ("call", "member") and node.value in ("matches", "find", "findAll"):
        # cel-go validates the first argument of matches(), even if that is the text.
        first = node.args[node.kind == "member"]
        if node.value == "matches" and _pattern_error(first):
            raise ExpressionError(source, [(first.at, INVALID_MATCHES_ARGUMENT)])
        if error := _pattern_error(node.args[1]):
            raise PatternError(source, node.args[1].at, error)
    for each in node.args:
        _check_patterns(source, each)


def _pattern_error(node: Node) -> str:
    if node.kind == "literal" and isinstance(node.value, str):
        try:
            compile_regexp(node.value)
        except UsageError as error:
            return str(error)
    return ""


def _names(node: Node) -> list[str]:
    own = [str(node.value)] if node.kind == "name" else []
    return own + [name for each in node.args for name in _names(each)]


def _size(node: Node) -> int:
    return 1 + sum(map(_size, node.args))


def _compiled(node: Node, names: Mapping[str, None]) -> Part:
    match node.kind:
        case "literal":
            value = node.value
            return lambda run: value
        case "name":
            name = str(node.value)
            if name not in names and name in TYPE_NAMES:
                return lambda run: TypeName(name)
            return lambda run: run.names[name]
        case "select" | "?select":
            return _select(node, names)
        case "?index":
            target, index = (_compiled(each, names) for each in node.args)
            return lambda run: optional_index(target(run), index(run))
        case "list":
            return _list(node, names)
        case "map":
            return _map(node, names)
        case "struct":
            return _struct(node, names)
    if node.kind == "call" and node.value == "has":
        select = node.args[0]
        holder, field = _compiled(select.args[0], names), str(select.value)
        return lambda run: has(holder(run), field)
    if is_fold(node):
        return _fold(node, names)
    if node.kind == "member" and node.value in OPTIONAL_FOLDS and len(node.args) == 3:
        return _optional_fold(node, names)
    return _call(node, names)


def _select(node: Node, names: Mapping[str, None]) -> Part:
    field = str(node.value)
    parts: list[str] = [field]
    inner = node.args[0]
    while inner.kind == "select":
        parts.insert(0, str(inner.value))
        inner = inner.args[0]
    if inner.kind == "name" and inner.value not in names:
        full = ".".join((str(inner.value), *parts))
        return lambda run: TypeName(full)
    holder = _compiled(node.args[0], names)
    if node.kind == "select":
        return lambda run: member(holder(run), field)

    def optional(run: Run) -> Optional:
        value = holder(run)
        if type(value) is Optional:
            if not value.is_there:
                return NOTHING
            value = value.value
        return Optional(True, member(value, field)) if has(value, field) else NOTHING

    return optional


def _optional(value: Any) -> Optional:
    if type(value) is not Optional:
        raise CelError(f"cannot initialize optional entry from non-optional value {value}")
    return value


def _list(node: Node, names: Mapping[str, None]) -> Part:
    parts = [
        (each.kind == "?entry", _compiled(each.args[0] if each.kind == "?entry" else each, names))
        for each in node.args
    ]

    def run_list(run: Run) -> list[Any]:
        found = []
        for optional, part in parts:
            value = part(run)
            if not optional:
                found.append(value)
            elif _optional(value).is_there:
                found.append(value.value)
        return found

    return run_list


def _map(node: Node, names: Mapping[str, None]) -> Part:
    keys = [_compiled(each, names) for each in node.args[::2]]
    values = _list(node._replace(args=node.args[1::2]), names)
    are_optional = any(each.kind == "?entry" for each in node.args)
    singles = [_list(node._replace(args=(each,)), names) for each in node.args[1::2]]

    def run_map(run: Run) -> dict[Any, Any]:
        found: dict[Any, Any] = {}
        made = [part(run) for part in singles] if are_optional else [[v] for v in values(run)]
        for key, value in zip(keys, made, strict=True):
            name = key(run)
            if type(name) in (list, dict, float) or name in found:
                kind = "unsupported key type" if name not in found else "repeated key"
                raise CelError(f"{kind}: {name}")
            if value:
                found[name] = value[0]
        return found

    return run_map


def _struct(node: Node, names: Mapping[str, None]) -> Part:
    kind = str(node.value)
    parts = [
        (str(each.value), each.kind == "?field", _compiled(each.args[0], names))
        for each in node.args
    ]

    def run_struct(run: Run) -> Struct:
        run.budget.take(1 + len(parts))
        found: dict[str, Any] = {}
        for name, optional, part in parts:
            value = part(run)
            if not optional:
                found[name] = value
            elif _optional(value).is_there:
                found[name] = value.value
        return Struct(kind, found)

    return run_struct


def _fold(node: Node, names: Mapping[str, None]) -> Part:
    """A macro over the members of a list, or the keys of a map."""
    name, two = str(node.value), has_two_names(node)
    target = _compiled(node.args[0], names)
    first, second = str(node.args[1].value), str(node.args[2].value) if two else ""
    rest = node.args[3:] if two else node.args[2:]
    inner = {**names, first: None, **({second: None} if two else {})}
    parts = [_compiled(each, inner) for each in rest]
    steps = sum(map(_size, rest))
    finish = _FOLDS[name]

    def fold(run: Run) -> Any:
        members = target(run)
        if type(members) not in (list, dict):
            raise CelError(NO_OVERLOAD)
        saved = {key: run.names[key] for key in (first, second) if key in run.names}
        pairs = enumerate(members) if type(members) is list else members.items()

        def each() -> Any:
            for key, value in pairs:
                run.budget.take(steps)
                if two:
                    run.names[first], run.names[second] = key, value
                else:
                    run.names[first] = value if type(members) is list else key
                yield key

        try:
            return finish(run, each(), parts, first)
        finally:
            run.names.pop(first, None)
            run.names.pop(second, None)
            run.names.update(saved)

    return fold


def _decided(run: Run, each: Any, parts: list[Part], wanted: bool) -> bool:
    """Whether a condition has this value for some member, which then decides, also over errors."""
    error: CelError | None = None
    for _ in each:
        try:
            found = truth(parts[0](run))
        except CelError as problem:
            error = error or problem
            continue
        if found is wanted:
            return True
    if error is not None:
        raise error
    return False


def _selected(run: Run, each: Any, parts: list[Part]) -> Any:
    """The members that an optional condition is true for."""
    for key in each:
        if len(parts) == 1 or truth(parts[0](run)):
            yield key


_FOLDS: Final[dict[str, Callable[[Run, Any, list[Part], str], Any]]] = {
    "all": lambda run, each, parts, _: not _decided(run, each, parts, False),
    "exists": lambda run, each, parts, _: _decided(run, each, parts, True),
    "exists_one": lambda run, each, parts, _: sum(truth(parts[0](run)) for _ in each) == 1,
    "existsOne": lambda run, each, parts, _: sum(truth(parts[0](run)) for _ in each) == 1,
    "filter": lambda run, each, parts, name: [
        run.names[name] for _ in each if truth(parts[0](run))
    ],
    "map": lambda run, each, parts, _: [parts[-1](run) for _ in _selected(run, each, parts)],
    "transformList": lambda run, each, parts, _: [
        parts[-1](run) for _ in _selected(run, each, parts)
    ],
    "transformMap": lambda run, each, parts, _: {
        key: parts[-1](run) for key in _selected(run, each, parts)
    },
}


def _optional_fold(node: Node, names: Mapping[str, None]) -> Part:
    target, name = _compiled(node.args[0], names), str(node.args[1].value)
    inner = _compiled(node.args[2], {**names, name: None})

    def fold(run: Run) -> Optional:
        value = target(run)
        if type(value) is not Optional:
            raise CelError(NO_OVERLOAD)
        if not value.is_there:
            return NOTHING
        found = inner(Run({**run.names, name: value.value}, run.budget))
        return found if node.value == "optFlatMap" else Optional(True, found)

    return fold


def _call(node: Node, names: Mapping[str, None]) -> Part:
    name, args = str(node.value), node.args
    is_member = node.kind == "member"
    if is_member and (full := qualified(node, names)):
        name, args, is_member = full, args[1:], False
    parts = [_compiled(each, names) for each in args]
    match name:
        case "_&&_":
            return _logic(parts, decides=False)
        case "_||_":
            return _logic(parts, decides=True)
        case "_?_:_":
            condition, then, other = parts
            return lambda run: then(run) if truth(condition(run)) else other(run)
    if len(parts) == 2 and name in BINARY:
        left, right = parts
        do = BINARY[name]
        return lambda run: do(left(run), right(run), run.budget)
    if name in UNARY:
        (part,), change = parts, UNARY[name]
        return lambda run: change(part(run))
    overloads = tuple(o for o in functions()[name] if o.is_member == is_member)
    known: dict[tuple[str, ...], Callable[..., Any]] = {}
    is_thorough, compares_members = name in _THOROUGH, name.startswith("sets.")

    def call(run: Run) -> Any:
        values = [part(run) for part in parts]
        kinds = tuple(map(type_name, values))
        for value in values:
            if type(value) in _SIZED:
                run.budget.take(1 + len(value) // 10)
        if is_thorough:
            for value in values:
                charge(value, run.budget)
        elif compares_members:
            # Each member of one is compared with those of the other.
            run.budget.take(charge(values[0], run.budget) * len(values[1]) // 4)
        do = known.get(kinds)
        if do is None:
            do = known[kinds] = _chosen(overloads, kinds).run
        return do(*values)

    return call


def _chosen(overloads: tuple[Overload, ...], kinds: tuple[str, ...]) -> Overload:
    """The form of a function for values of these types."""
    for overload in overloads:
        if len(overload.params) == len(kinds) and all(
            wanted.name in ("A", "dyn", kind)
            for wanted, kind in zip(overload.params, kinds, strict=True)
        ):
            return overload
    raise CelError(NO_OVERLOAD)


def _logic(parts: list[Part], *, decides: bool) -> Part:
    """``&&`` and ``||``: an error counts only where the other side does not decide."""
    left, right = parts

    def run_logic(run: Run) -> bool:
        try:
            first = truth(left(run))
        except CelError:
            with contextlib.suppress(CelError):  # the first error is the one that is reported
                if truth(right(run)) is decides:
                    return decides
            raise
        return decides if first is decides else truth(right(run))

    return run_logic
