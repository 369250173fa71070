"""SORT: the elements of a list, set or sorted set, by themselves or by other keys."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.userland.redis.core.call import Command, option_value
from podwire.emulator.userland.redis.core.values import (
    SYNTAX,
    WRONG_TYPE,
    CommandError,
    Hash,
    List,
    SortedSet,
    parse_float,
    parse_int,
)

if TYPE_CHECKING:
    from podwire.emulator.userland.redis.core.call import Args, Call
    from podwire.emulator.userland.redis.core.resp import Reply

_NO_NUMBER: Final = "ERR One or more scores can't be converted into double"


class _Options(NamedTuple):
    alpha: bool = False
    descending: bool = False
    start: int = 0
    length: int = -1
    # The pattern of the keys whose values decide the order; without ``*`` there is no order.
    by: bytes | None = None
    # The patterns of what is returned for each element.
    get: tuple[bytes, ...] = ()
    target: bytes | None = None


def _parse(words: Args) -> _Options:
    found = _Options()
    at = 0
    while at < len(words):
        match words[at].upper():
            case b"ASC" | b"DESC" as order:
                found = found._replace(descending=order == b"DESC")
            case b"ALPHA":
                found = found._replace(alpha=True)
            case b"LIMIT" if at + 2 < len(words):
                start, length = parse_int(words[at + 1]), parse_int(words[at + 2])
                found = found._replace(start=max(0, start), length=length)
                at += 2
            case b"BY" | b"GET" | b"STORE" as option:
                value = option_value(words, at)
                at += 1
                if option == b"BY":
                    found = found._replace(by=value)
                elif option == b"GET":
                    found = found._replace(get=(*found.get, value))
                else:
                    found = found._replace(target=value)
            case _:
                raise CommandError(SYNTAX)
        at += 1
    return found


def _looked_up(call: Call, pattern: bytes, element: bytes) -> bytes | None:
    """The value of ``weight_*`` or ``object_*->field`` for an element."""
    if pattern == b"#":
        return element
    if b"*" not in pattern:
        return None
    key, _, field = pattern.partition(b"->") if pattern.find(b"*") < pattern.find(b"->") else (
        pattern, b"", b"",
    )  # fmt: skip
    value = call.find(key.replace(b"*", element, 1))
    if field:
        return value.get(field) if isinstance(value, Hash) else None
    return value if isinstance(value, bytes) else None


def _sort(call: Call, args: Args) -> Reply:
    options = _parse(args[1:])
    value = call.find(args[0])
    if isinstance(value, bytes | Hash):
        raise CommandError(WRONG_TYPE)
    if isinstance(value, SortedSet):
        items = [member for _, member in value.order]
    else:
        items = list(value or ())
    if options.by is None or b"*" in options.by:
        _order(call, items, options)
    elif options.descending and isinstance(value, SortedSet):
        items.reverse()
    items = items[options.start : options.start + options.length if options.length >= 0 else None]
    found: list[bytes | None] = [*items]
    if options.get:
        found = [_looked_up(call, pattern, item) for item in items for pattern in options.get]
    if options.target is None:
        return list(found)
    if found:
        call.put(options.target, List([each or b"" for each in found]))
    else:
        call.remove(options.target)
    return len(found)


def _order(call: Call, items: list[bytes], options: _Options) -> None:
    weights = {
        item: item if options.by is None else _looked_up(call, options.by, item) for item in items
    }
    if options.alpha:
        items.sort(key=lambda item: weights[item] or b"", reverse=options.descending)
        return
    items.sort(
        key=lambda item: (parse_float(weights[item] or b"0", _NO_NUMBER), item),
        reverse=options.descending,
    )


def _sort_ro(call: Call, args: Args) -> Reply:
    if _parse(args[1:]).target is not None:
        raise CommandError(SYNTAX)
    return _sort(call, args)


COMMANDS: Final = {
    "sort": Command(_sort, -2, "wm", 1, 1),
    "sort_ro": Command(_sort_ro, -2, "r", 1, 1),
}
