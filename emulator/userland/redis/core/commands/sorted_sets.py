"""Commands for sorted sets."""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.userland.redis.core.call import Blocked, Command, deadline, span, text_of
from podwire.emulator.userland.redis.core.commands.keys import cursor_of, random_members, scan
from podwire.emulator.userland.redis.core.resp import NULL_LIST, Reply, Scored, score_text
from podwire.emulator.userland.redis.core.values import (
    SYNTAX,
    WRONG_TYPE,
    CommandError,
    Set,
    SortedSet,
    parse_float,
    parse_int,
)

if TYPE_CHECKING:
    from podwire.emulator.userland.redis.core.call import Args, Call

    Entry = tuple[float, bytes]

_NOT_LIMITS: Final = "ERR min or max is not a float"
_NOT_TEXTS: Final = "ERR min or max not valid string range item"
_OUT_OF_RANGE: Final = "ERR value is out of range, must be positive"


def _zset(call: Call, key: bytes) -> SortedSet:
    return call.lookup(key, SortedSet) or SortedSet()


def _zadd(call: Call, args: Args) -> Reply:
    key, *rest = args
    flags: set[bytes] = set()
    while rest and rest[0].upper() in (b"NX", b"XX", b"GT", b"LT", b"CH", b"INCR"):
        flags.add(rest.pop(0).upper())
    if not rest or len(rest) % 2:
        raise CommandError(SYNTAX)
    if {b"NX", b"XX"} <= flags:
        raise CommandError("ERR XX and NX options at the same time are not compatible")
    if {b"GT", b"LT"} <= flags or (b"NX" in flags and flags & {b"GT", b"LT"}):
        raise CommandError("ERR GT, LT, and/or NX options at the same time are not compatible")
    if b"INCR" in flags and len(rest) > 2:
        raise CommandError("ERR INCR option supports a single increment-element pair")
    scores = [parse_float(each) for each in rest[::2]]
    found = call.lookup(key, SortedSet)
    if found is None:
        if b"XX" in flags:
            return None if b"INCR" in flags else 0
        found = call.make(key, SortedSet)
    added = updated = 0
    result: Reply = None
    for score, member in zip(scores, rest[1::2], strict=True):
        old = found.scores.get(member)
        if b"INCR" in flags and old is not None:
            score += old
            if math.isnan(score):
                raise CommandError("ERR resulting score is not a number (NaN)")
        if (b"NX" in flags and old is not None) or (b"XX" in flags and old is None):
            continue
        if old is not None and (
            (b"GT" in flags and score <= old) or (b"LT" in flags and score >= old)
        ):
            continue
        result = score
        if score != old:
            found.add(member, score)
            added += old is None
            updated += old is not None
    call.changed(key, added + updated)
    if b"INCR" in flags:
        return result
    return added + updated if b"CH" in flags else added


def _zincrby(call: Call, args: Args) -> Reply:
    return _zadd(call, [args[0], b"INCR", args[1], args[2]])


def _zrem(call: Call, args: Args) -> Reply:
    found = _zset(call, args[0])
    removed = sum(found.remove(member) for member in args[1:])
    call.changed(args[0], removed)
    return removed


def _zmscore(call: Call, args: Args) -> Reply:
    found = _zset(call, args[0])
    return [found.scores.get(member) for member in args[1:]]


def _rank(*, reverse: bool) -> Command:
    def run(call: Call, args: Args) -> Reply:
        found = _zset(call, args[0])
        rank = found.rank(args[1])
        return len(found) - 1 - rank if reverse and rank is not None else rank

    return Command(run, 3, "r", 1, 1)


def _score_edge(text: bytes) -> tuple[float, bool]:
    """A limit of a score range, and whether it is left out: ``(1.5``."""
    excluded = text.startswith(b"(")
    return parse_float(text[excluded:] or b"0", _NOT_LIMITS), excluded


def _by_score(found: SortedSet, low: bytes, high: bytes) -> list[Entry]:
    (first, no_first), (last, no_last) = _score_edge(low), _score_edge(high)
    start = (bisect_right if no_first else bisect_left)(found.order, first, key=lambda x: x[0])
    stop = (bisect_left if no_last else bisect_right)(found.order, last, key=lambda x: x[0])
    return found.order[start:stop]


def _text_edge(text: bytes) -> tuple[bytes, str]:
    if text in (b"-", b"+"):
        return b"", text.decode()
    if text[:1] not in (b"[", b"("):
        raise CommandError(_NOT_TEXTS)
    return text[1:], text[:1].decode()


def _by_text(found: SortedSet, low: bytes, high: bytes) -> list[Entry]:
    (first, first_kind), (last, last_kind) = _text_edge(low), _text_edge(high)
    if first_kind == "+" or last_kind == "-":
        return []
    return [
        entry
        for entry in found.order
        if (first_kind == "-" or entry[1] > first or (first_kind == "[" and entry[1] == first))
        and (last_kind == "+" or entry[1] < last or (last_kind == "[" and entry[1] == last))
    ]


class _Range(NamedTuple):
    by: str = "rank"
    reverse: bool = False
    scores: bool = False
    start: int = 0
    size: int = -1
    limited: bool = False


def _options(words: Args, base: _Range, allowed: str) -> _Range:
    """The options after a range; ``allowed`` has their names."""
    at = 0
    while at < len(words):
        option = words[at].upper()
        if text_of(option) not in allowed.split():
            raise CommandError(SYNTAX)
        match option:
            case b"WITHSCORES":
                base = base._replace(scores=True)
            case b"REV":
                base = base._replace(reverse=True)
            case b"BYSCORE":
                base = base._replace(by="score")
            case b"BYLEX":
                base = base._replace(by="text")
            case _:
                if at + 2 >= len(words):
                    raise CommandError(SYNTAX)
                start, size = parse_int(words[at + 1]), parse_int(words[at + 2])
                base = base._replace(start=start, size=size, limited=True)
                at += 2
        at += 1
    if base.limited and base.by == "rank":
        raise CommandError(
            "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX"
        )
    if base.scores and base.by == "text":
        raise CommandError("ERR syntax error, WITHSCORES not supported in combination with BYLEX")
    return base


def _select(found: SortedSet, low: bytes, high: bytes, how: _Range) -> list[Entry]:
    if how.by == "rank":
        start, stop = span(len(found), low, high)
        return (found.order[::-1] if how.reverse else found.order)[start:stop]
    if how.reverse:
        low, high = high, low
    entries = (_by_score if how.by == "score" else _by_text)(found, low, high)
    if how.reverse:
        entries = entries[::-1]
    if how.start < 0:
        return []
    return entries[how.start : how.start + how.size if how.size >= 0 else None]


def _listed(entries: list[Entry], *, scores: bool) -> Reply:
    if scores:
        return Scored(each for score, member in entries for each in (member, score))
    return [member for _, member in entries]


def _range(
    by: str = "rank", *, reverse: bool = False, allowed: str = "WITHSCORES LIMIT"
) -> Command:
    def run(call: Call, args: Args) -> Reply:
        how = _options(args[3:], _Range(by, reverse), allowed)
        # Limits are checked before the key, so that wrong ones are reported even if it is missing.
        _select(SortedSet(), args[1], args[2], how)
        found = _select(_zset(call, args[0]), args[1], args[2], how)
        return _listed(found, scores=how.scores)

    return Command(run, -4, "r", 1, 1)


def _zrangestore(call: Call, args: Args) -> Reply:
    target, source, low, high, *options = args
    how = _options(options, _Range(), "REV BYSCORE BYLEX LIMIT")
    _select(SortedSet(), low, high, how)
    entries = _select(_zset(call, source), low, high, how)
    return _store(call, target, SortedSet((member, score) for score, member in entries))


def _store(call: Call, target: bytes, result: SortedSet) -> int:
    if len(result):
        call.put(target, result)
    else:
        call.remove(target)
    return len(result)


def _count(by: str) -> Command:
    def run(call: Call, args: Args) -> Reply:
        _select(SortedSet(), args[1], args[2], _Range(by))
        return len(_select(_zset(call, args[0]), args[1], args[2], _Range(by)))

    return Command(run, 4, "r", 1, 1)


def _remove_range(by: str) -> Command:
    def run(call: Call, args: Args) -> Reply:
        _select(SortedSet(), args[1], args[2], _Range(by))
        found = _zset(call, args[0])
        entries = _select(found, args[1], args[2], _Range(by))
        for _, member in entries:
            found.remove(member)
        call.changed(args[0], len(entries))
        return len(entries)

    return Command(run, 4, "w", 1, 1)


def _pop(*, lowest: bool) -> Command:
    def run(call: Call, args: Args) -> Reply:
        if len(args) > 2:
            raise CommandError(SYNTAX)
        count = parse_int(args[1], _OUT_OF_RANGE) if len(args) == 2 else 1
        if count < 0:
            raise CommandError(_OUT_OF_RANGE)
        found = _zset(call, args[0])
        entries = (found.order if lowest else found.order[::-1])[:count]
        for _, member in entries:
            found.remove(member)
        call.changed(args[0], len(entries))
        pairs = [each for score, member in entries for each in (member, score)]
        return Scored(pairs) if len(args) == 2 else pairs

    return Command(run, -2, "w", 1, 1)


def _blocking_pop(*, lowest: bool) -> Command:
    def run(call: Call, args: Args) -> Reply:
        *keys, timeout = args
        until = deadline(call, timeout)
        for key in keys:
            found = call.lookup(key, SortedSet)
            if found is not None:
                score, member = found.order[0 if lowest else -1]
                found.remove(member)
                call.changed(key)
                call.replicate([b"ZREM", key, member])
                return [key, member, score]
        raise Blocked(keys, until, lambda: NULL_LIST)

    return Command(run, -3, "w", 1, -2)


def _scores_of(call: Call, key: bytes) -> dict[bytes, float]:
    value = call.find(key)
    if isinstance(value, SortedSet):
        return value.scores
    if isinstance(value, Set):
        return dict.fromkeys(value, 1.0)
    if value is not None:
        raise CommandError(WRONG_TYPE)
    return {}


def _combination(call: Call, words: Args, how: str, *, stored: bool) -> tuple[SortedSet, bool]:
    """The result of ZUNION, ZINTER or ZDIFF, and whether scores are wanted."""
    name = f"z{how}store" if stored else f"z{how}"
    count = parse_int(words[0])
    if count < 1:
        raise CommandError(f"ERR at least 1 input key is needed for '{name}' command")
    if count > len(words) - 1:
        raise CommandError(SYNTAX)
    keys, options = words[1 : count + 1], words[count + 1 :]
    first, *others = [_scores_of(call, key) for key in keys]
    weights, aggregate, with_scores, at = [1.0] * count, b"SUM", False, 0
    while at < len(options):
        option = options[at].upper()
        if option == b"WEIGHTS" and how != "diff" and len(options) - at > count:
            error = "ERR weight value is not a float"
            weights = [parse_float(each, error) for each in options[at + 1 : at + 1 + count]]
            at += count
        elif option == b"AGGREGATE" and how != "diff" and at + 1 < len(options):
            at += 1
            aggregate = options[at].upper()
            if aggregate not in (b"SUM", b"MIN", b"MAX"):
                raise CommandError(SYNTAX)
        elif option == b"WITHSCORES" and not stored:
            with_scores = True
        else:
            raise CommandError(SYNTAX)
        at += 1
    if how == "diff":
        left = {k: v for k, v in first.items() if not any(k in other for other in others)}
        return SortedSet(left.items()), with_scores
    total: dict[bytes, float] = {}
    for scores, weight in zip((first, *others), weights, strict=True):
        for member, score in scores.items():
            weighted = score * weight
            if member in total:
                old = total[member]
                merged = {b"SUM": old + weighted, b"MIN": min(old, weighted)}
                weighted = merged.get(aggregate, max(old, weighted))
            total[member] = 0.0 if math.isnan(weighted) else weighted
    if how == "inter":
        total = {k: v for k, v in total.items() if all(k in each for each in (first, *others))}
    return SortedSet(total.items()), with_scores


def _combined(how: str) -> Command:
    def run(call: Call, args: Args) -> Reply:
        result, scores = _combination(call, args, how, stored=False)
        return _listed(result.order, scores=scores)

    return Command(run, -3, "r")


def _stored(how: str) -> Command:
    def run(call: Call, args: Args) -> Reply:
        return _store(call, args[0], _combination(call, args[1:], how, stored=True)[0])

    return Command(run, -4, "wm", 1, 1)


def _zrandmember(call: Call, args: Args) -> Reply:
    found = _zset(call, args[0])
    if len(args) == 1:
        return call.server.rng.choice(found.order)[1] if len(found) else None
    with_scores = len(args) == 3 and args[2].upper() == b"WITHSCORES"
    if len(args) > 2 and not with_scores:
        raise CommandError(SYNTAX)
    members = random_members(call, list(found.scores), parse_int(args[1]))
    return _listed([(found.scores[each], each) for each in members], scores=with_scores)


def _zscan(call: Call, args: Args) -> Reply:
    cursor_of(args[1])
    found = _zset(call, args[0])
    if not len(found):
        return [b"0", []]
    cursor, members = scan([member for _, member in found.order], args[1:])
    shortest = call.server.shortest_doubles
    pairs = [(each, score_text(found.scores[each], shortest=shortest)) for each in members]
    return [cursor, [each for pair in pairs for each in pair]]


COMMANDS: Final = {
    "zadd": Command(_zadd, -4, "wm", 1, 1),
    "zincrby": Command(_zincrby, 4, "wm", 1, 1),
    "zrem": Command(_zrem, -3, "w", 1, 1),
    "zcard": Command(lambda call, args: len(_zset(call, args[0])), 2, "r", 1, 1),
    "zscore": Command(lambda call, args: _zset(call, args[0]).scores.get(args[1]), 3, "r", 1, 1),
    "zmscore": Command(_zmscore, -3, "r", 1, 1),
    "zrank": _rank(reverse=False),
    "zrevrank": _rank(reverse=True),
    "zrange": _range(allowed="WITHSCORES REV BYSCORE BYLEX LIMIT"),
    "zrevrange": _range(reverse=True),
    "zrangebyscore": _range("score"),
    "zrevrangebyscore": _range("score", reverse=True),
    "zrangebylex": _range("text"),
    "zrevrangebylex": _range("text", reverse=True),
    "zrangestore": Command(_zrangestore, -5, "wm", 1, 2),
    "zcount": _count("score"),
    "zlexcount": _count("text"),
    "zremrangebyrank": _remove_range("rank"),
    "zremrangebyscore": _remove_range("score"),
    "zremrangebylex": _remove_range("text"),
    "zpopmin": _pop(lowest=True),
    "zpopmax": _pop(lowest=False),
    "bzpopmin": _blocking_pop(lowest=True),
    "bzpopmax": _blocking_pop(lowest=False),
    "zunion": _combined("union"),
    "zinter": _combined("inter"),
    "zdiff": _combined("diff"),
    "zunionstore": _stored("union"),
    "zinterstore": _stored("inter"),
    "zdiffstore": _stored("diff"),
    "zrandmember": Command(_zrandmember, -2, "r", 1, 1),
    "zscan": Command(_zscan, -3, "r", 1, 1),
}
