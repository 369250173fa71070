"""Access control: ``Require`` with its containers, and ``Order``, ``Allow`` and ``Deny``.

A rule that could only be enforced with something that is not emulated is a configuration error.
"""

from __future__ import annotations

import ipaddress
import re
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from podwire.emulator.userland.images.httpd.core.syntax import Directive

_CONTAINERS: Final = ("requireall", "requireany", "requirenone")
_LIMITS: Final = ("limit", "limitexcept")
_LEGACY: Final = ("order", "allow", "deny")
NAMES: Final = frozenset(("require", "satisfy", "authmerging", *_CONTAINERS, *_LEGACY))
_ORDERS: Final = ("allow,deny", "deny,allow", "mutual-failure")
_PARTIAL_ADDRESS: Final = re.compile(r"\d+(\.\d+){0,2}\.?")


class Methods(NamedTuple):
    """The methods of ``<Limit>``, or with ``is_except`` of ``<LimitExcept>``."""

    names: tuple[str, ...] = ()
    is_except: bool = True

    def include(self, method: str) -> bool:
        return _is_among(method, self.names) != self.is_except


class Rule(NamedTuple):
    """A directive, in lower case, for some methods; a container has ``rules``."""

    name: str
    args: tuple[str, ...]
    methods: Methods
    rules: tuple[Rule, ...] = ()

    @property
    def is_negative(self) -> bool:
        return self.name == "requirenone" or self.args[:1] == ("not",)


def parse_rules(block: Iterable[Directive]) -> tuple[Rule, ...]:
    """Return the rules among the directives of a section; raises ConfigError."""
    return tuple(_parse(block, Methods(), "requireany", is_negated=False))


def _parse(
    block: Iterable[Directive], methods: Methods, container: str, *, is_negated: bool
) -> Iterator[Rule]:
    for each in block:
        name = each.name.lower()
        if name in _LIMITS:
            limited = Methods(each.args, is_except=name == "limitexcept")
            yield from _parse(each.block or (), limited, container, is_negated=is_negated)
        elif name in NAMES:
            rule = Rule(name, tuple(word.lower() for word in each.args), methods)
            if rule.is_negative and container != "requireall":
                raise each.error("negative Require directive has no effect outside <RequireAll>")
            denies = is_negated != rule.is_negative
            if name in _CONTAINERS:
                inner = _parse(each.block or (), methods, name, is_negated=denies)
                rule = rule._replace(rules=tuple(inner))
            elif not _is_emulated(rule, denies=denies or name == "deny"):
                words = " ".join((each.name, *each.args))
                raise each.error(f"{words}: Podwire's httpd does not emulate this access rule")
            yield rule


def _is_emulated(rule: Rule, *, denies: bool) -> bool:
    """Return whether a rule can be enforced; ``denies`` says that a match rejects the client.

    Host names never match, so they may only be in a rule that grants access.
    """
    match rule.name, rule.args[rule.is_negative :]:
        case "require", ("all", "granted" | "denied") | ("local",) | ("method", _, *_):
            return True
        case "require", ("ip", _, *_) as words:
            return all(map(_network, words[1:]))
        case "require", ("host", _, *_):
            return not denies
        case "allow" | "deny", ("from", _, *_) as words:
            return not denies or all(each == "all" or _network(each) for each in words[1:])
        case "order", (order,):
            return order in _ORDERS
    return (rule.name, rule.args) in (("satisfy", ("all",)), ("authmerging", ("off",)))


def is_granted(sections: Sequence[Sequence[Rule]], client: str, method: str) -> bool:
    """Evaluate the rules of the matching sections; later ones replace those of their family."""
    client = client or "0.0.0.0"  # one that has disconnected has no address
    required: list[Rule] = []
    legacy: list[Rule] = []
    for rules in sections:
        required = [each for each in rules if each.name.startswith("require")] or required
        legacy = [each for each in rules if each.name in (*_LEGACY, "satisfy")] or legacy
    outermost = Rule("requireany", (), Methods(), tuple(required))
    if _applies(outermost, method) and not _verdict(outermost, client, method):
        return False
    return _is_allowed([each for each in legacy if each.methods.include(method)], client)


def _applies(rule: Rule, method: str) -> bool:
    if rule.name in _CONTAINERS:
        return any(_applies(each, method) for each in rule.rules)
    return rule.methods.include(method)


def _verdict(rule: Rule, client: str, method: str) -> bool | None:
    """Return whether a rule grants access, or None if it is neutral.

    A negative rule can deny access, but never grants it.
    """
    verdict: bool | None
    if rule.name in _CONTAINERS:
        needs_all = rule.name == "requireall"
        verdicts = [
            _verdict(each, client, method) if _applies(each, method) else needs_all or None
            for each in rule.rules
        ]
        # One denial decides ``<RequireAll>``, and one grant decides the other containers.
        decisive = not needs_all
        verdict = next((each for each in (decisive, not decisive) if each in verdicts), None)
    else:
        verdict = _matches(rule.args[rule.is_negative :], client, method)
    if rule.is_negative:
        return False if verdict else None
    return verdict


def _matches(condition: Sequence[str], client: str, method: str) -> bool:
    provider, *words = condition
    if provider == "all":
        return words == ["granted"]
    if provider == "local":
        return ipaddress.ip_address(client).is_loopback
    if provider == "method":
        return _is_among(method, words)
    return _is_in(client, words)


def _is_allowed(rules: Sequence[Rule], client: str) -> bool:
    """Evaluate ``Allow`` and ``Deny``; if both or neither match, the later in ``Order`` wins."""
    allows, denies = (
        any("all" in each.args or _is_in(client, each.args) for each in rules if each.name == name)
        for name in ("allow", "deny")
    )
    orders = ["deny,allow", *(each.args[0] for each in rules if each.name == "order")]
    return allows or not denies if orders[-1] == "deny,allow" else allows and not denies


def _is_among(method: str, names: Iterable[str]) -> bool:
    """Return whether a method is in a list, where GET and HEAD count as one."""
    method, *others = (each.upper().replace("HEAD", "GET") for each in (method, *names))
    return method in others


def _is_in(client: str, words: Iterable[str]) -> bool:
    address = ipaddress.ip_address(client)
    return any(network is not None and address in network for network in map(_network, words))


def _network(word: str) -> ipaddress.IPv4Network | ipaddress.IPv6Network | None:
    """Parse a prefix, an address with or without a netmask, or the first octets of one."""
    if _PARTIAL_ADDRESS.fullmatch(word):
        octets = word.rstrip(".").split(".")
        word = f"{'.'.join([*octets, '0', '0', '0'][:4])}/{8 * len(octets)}"
    try:
        return ipaddress.ip_network(word, strict=False)
    except ValueError:
        return None
