"""The ``rewrite`` plugin: changes a query before other plugins see it, and its response."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

import dns.exception
import dns.name
import dns.rcode
import dns.rdataclass
import dns.rdatatype

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.regexp import compile_regexp
from podwire.emulator.userland.dns.core.message import Record, Reply, fqdn
from podwire.emulator.userland.dns.core.rdata import CNAME, MX, NS, PTR, SRV, rdata

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.emulator.userland.dns.core.corefile import Line
    from podwire.emulator.userland.dns.core.message import Handling, Request
    from podwire.emulator.userland.dns.core.plugin import Next, Setup

_MATCHES: Final = ("exact", "prefix", "suffix", "substring", "regex")
# The word of these records' data that is a name.
_NAME_IN_DATA: Final = {CNAME: 0, NS: 0, PTR: 0, MX: 1, SRV: 3}


class _Answers(NamedTuple):
    """What is done to the reply: its records' names, names in their data, their TTL."""

    name: Callable[[str], str] | None = None
    value: Callable[[str], str] | None = None
    ttl: int | None = None


class _Rule(Protocol):
    stops: bool

    def apply(self, request: Request) -> tuple[Request, _Answers] | None:
        """The new request and what follows for the reply; None if the rule does not match."""


def _matcher(kind: str, pattern: str, target: str, line: Line) -> Callable[[str], str | None]:
    """A function from a name to the rewritten one, or None if it does not match."""
    if kind == "regex":
        try:
            compiled = compile_regexp(pattern)
        except UsageError:
            raise _error(line, f"invalid regex matching pattern: {pattern}") from None
        if any(int(n) > compiled.groups for n in re.findall(r"\{(\d+)\}", target)):
            raise _error(
                line,
                f"the rewrite regex pattern ({target}) uses more subexpressions than its "
                f"corresponding matching regex pattern ({pattern})",
            )

        def by_regex(name: str) -> str | None:
            found = compiled.find(name)
            if found is None:
                return None
            return re.sub(r"\{(\d+)\}", lambda group: found[int(group[1])], target)

        return by_regex
    if kind == "exact":
        return lambda name: target if name == pattern else None
    if kind == "prefix":
        return lambda n: target + n.removeprefix(pattern) if n.startswith(pattern) else None
    if kind == "suffix":
        return lambda n: n.removesuffix(pattern) + target if n.endswith(pattern) else None
    return lambda name: name.replace(pattern, target) if pattern in name else None


def _error(line: Line, text: str) -> Exception:
    return line.error(f"plugin/rewrite: {text}")


class _Name:
    """``rewrite name``."""

    def __init__(self, args: Sequence[str], line: Line, *, stops: bool) -> None:
        self.stops = stops
        kind = args[0].lower() if len(args) > 2 else "exact"
        rest = list(args[1:] if len(args) > 2 else args)
        if len(rest) < 2:
            raise _error(line, "too few arguments for a name rule")
        if kind not in _MATCHES:
            raise _error(
                line,
                "name rule supports only exact, prefix, suffix, substring, and regex name "
                f"matching, received: {kind}",
            )
        pattern, target = rest[0], rest[1].lower()
        if kind != "regex":
            pattern = pattern.lower()
        if kind in ("exact", "suffix"):
            pattern, target = fqdn(pattern), fqdn(target)
        self._kind, self._pattern, self._target = kind, pattern, target
        self._map = _matcher(kind, pattern, target, line)
        self._auto = kind == "exact"
        self._name: Callable[[str], str | None] | None = None
        self._value: Callable[[str], str | None] | None = None
        self._read_answers(rest[2:], line)

    def _read_answers(self, words: Sequence[str], line: Line) -> None:
        """``answer auto``, ``answer name FROM TO``, ``answer value FROM TO``."""
        match list(words):
            case []:
                pass
            case ["answer", "auto", *rest]:
                self._auto = True
                self._read_answers(rest, line)
            case ["answer", ("name" | "value") as part, pattern, target, *rest]:
                mapping = _matcher("regex", pattern, target.lower(), line)
                if part == "name":
                    self._name = mapping
                else:
                    self._value = mapping
                self._read_answers(rest, line)
            case _:
                raise _error(line, f"invalid arguments for {self._kind} rule")

    def apply(self, request: Request) -> tuple[Request, _Answers] | None:
        found = self._map(request.name)
        if found is None:
            return None
        new, old = fqdn(found), request.name
        name, value = self._name, self._value
        answers = _Answers(_or_same(name), _or_same(value))
        if self._auto:
            if self._kind == "suffix":

                def back(text: str) -> str:
                    if text.endswith(self._target):
                        return text.removesuffix(self._target) + self._pattern
                    return text
            else:

                def back(text: str) -> str:
                    if text == new or text.endswith("." + new):
                        return text.removesuffix(new) + old
                    return text

            answers = _Answers(back, back)
        return request.about(new), answers


def _or_same(mapping: Callable[[str], str | None] | None) -> Callable[[str], str] | None:
    if mapping is None:
        return None
    return lambda text: fqdn(found) if (found := mapping(text)) is not None else text


class _Type:
    """``rewrite type`` and ``rewrite class``."""

    def __init__(self, field: str, args: Sequence[str], line: Line, *, stops: bool) -> None:
        self.stops = stops
        self._field = field
        read = dns.rdatatype.from_text if field == "type" else dns.rdataclass.from_text
        if len(args) != 2:
            raise _error(line, f"{field} rules must have exactly two arguments")
        try:
            self._old, self._new = (int(read(arg.upper())) for arg in args)
        except dns.exception.DNSException:
            raise _error(line, f"invalid {field} {' '.join(args)!r}") from None

    def apply(self, request: Request) -> tuple[Request, _Answers] | None:
        if self._field == "type":
            if request.type != self._old:
                return None
            return replace(request, type=self._new), _Answers()
        if request.rdclass != self._old:
            return None
        return replace(request, rdclass=self._new), _Answers()


class _Ttl:
    """``rewrite ttl``."""

    def __init__(self, args: Sequence[str], line: Line, *, stops: bool) -> None:
        self.stops = stops
        kind = args[0].lower() if len(args) > 2 else "exact"
        rest = args[-2:]
        if len(args) < 2 or kind not in _MATCHES:
            raise _error(line, "too few arguments for a ttl rule")
        if not rest[1].isdigit():
            raise _error(line, f"invalid TTL '{rest[1]}' for a ttl rule")
        pattern = rest[0] if kind == "regex" else rest[0].lower()
        pattern = fqdn(pattern) if kind in ("exact", "suffix") else pattern
        self._map = _matcher(kind, pattern, "", line)
        self._ttl = int(rest[1])

    def apply(self, request: Request) -> tuple[Request, _Answers] | None:
        if self._map(request.name) is None:
            return None
        return request, _Answers(ttl=self._ttl)


def _rule(line: Line, words: Sequence[str], block: Sequence[Line]) -> _Rule:
    args = list(words)
    stops = True
    if args and args[0] in ("continue", "stop"):
        stops = args.pop(0) == "stop"
    # The lines of a block are one rule.
    args += [word.text for each in block for word in each.words]
    match args:
        case ["name", *rest]:
            return _Name(rest, line, stops=stops)
        case [("type" | "class") as field, *rest]:
            return _Type(field, rest, line, stops=stops)
        case ["ttl", *rest]:
            return _Ttl(rest, line, stops=stops)
        case []:
            raise _error(line, "no rule type specified for rewrite")
    raise _error(line, f'invalid rule type "{args[0]}"')


class Rewrite:
    """All rules of a server block: the first that matches ends the search, unless it continues."""

    def __init__(self, setups: Sequence[Setup]) -> None:
        self._rules = [
            _rule(setup.directive.line, setup.directive.args, setup.directive.block)
            for setup in setups
        ]

    def first_match(self, request: Request) -> int:
        """Return the index of the first rule that applies to a request."""
        return next(index for index, rule in enumerate(self._rules) if rule.apply(request))

    def handle(self, request: Request, after: Next) -> Handling:
        changed, answers = request, []
        for rule in self._rules:
            try:
                found = rule.apply(changed)
            except UsageError as error:
                return Reply(rcode=dns.rcode.SERVFAIL, error=str(error))
            if found is None:
                continue
            changed = found[0]
            answers.append(found[1])
            if rule.stops:
                break
        if len(changed.name) > 254 or ".." in changed.name:
            return Reply(
                rcode=dns.rcode.SERVFAIL, error=f"invalid name after rewrite: {changed.name}"
            )
        reply = yield from after(changed)
        for answer in reversed(answers):
            try:
                reply = _changed(reply, answer)
            except UsageError as error:
                return Reply(rcode=dns.rcode.SERVFAIL, error=str(error))
        return reply


def _changed(reply: Reply, answers: _Answers) -> Reply:
    def change(record: Record) -> Record:
        name = answers.name(record.name.lower()) if answers.name else record.name
        ttl = record.ttl if answers.ttl is None else answers.ttl
        data = record.data
        at = _NAME_IN_DATA.get(data.rdtype)
        if answers.value is not None and at is not None:
            words = data.to_text().split()
            words[at] = answers.value(words[at].lower())
            data = rdata(data.rdtype, " ".join(words))
        return Record(name, ttl, data)

    return replace(
        reply,
        answer=[*map(change, reply.answer)],
        additional=[*map(change, reply.additional)],
    )
