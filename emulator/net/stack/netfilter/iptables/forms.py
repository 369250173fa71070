"""A fast parser for rules that differ from a parsed one only in addresses, names and numbers.

An agent's thousands of rules have a few dozen forms.  For a known form only the values are parsed,
by the usual functions, which takes a tenth of the time.  A rule that does not match the form
exactly, or has an invalid value, goes to the full parser.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.stack.netfilter.extension import GivenOption
from podwire.emulator.net.stack.netfilter.iptables.command import MAX_CHAIN_NAME, unless_any
from podwire.emulator.net.stack.netfilter.iptables.lexer import parse_network, tokenize
from podwire.emulator.net.stack.netfilter.rules import NetworkTest, RuleSpec

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.net.stack.netfilter.extension import Extension, RuleScope
    from podwire.emulator.net.stack.netfilter.iptables.command import CommandParser, Loaded

# Forms that are kept, a few KiB each; then it is cleared.  kube-proxy has some 20, Calico 60.
MAX_FORMS: Final = 128

# An option with a value that decides nothing about the words after it.  Names of targets have no
# hyphen: a name with one after -j is that of a chain.
_VALUES: Final = re.compile(
    r"(-(?:-(?:comment|probability|to-destination|dports?|destination-ports|match-set)"
    r"|[sd]|(?:j|-jump)(?= \w+-)) )"
    r"""("[^"\\]*"|[^\s"]+)(?!\S)"""
)
_COUNTERS: Final = re.compile(r"(?:^|\s)(?:-c|--set-counters)\b")
_SRC, _DST, _MATCHES, _JUMP, _TARGET = map(
    RuleSpec._fields.index, ("src", "dst", "matches", "jump", "target")
)

# The text between the values.
FormKey = tuple[str, ...]


class _Varying:
    """A match or target with values that differ; ``slots`` maps its options to the values.

    Rules that follow each other often have the same ones, such as a comment, and share the record.
    """

    __slots__ = ("_given", "_last", "_made", "_slots")

    def __init__(
        self, made: Extension, given: list[GivenOption], slots: list[tuple[int, int]]
    ) -> None:
        """``made`` is the record of the options ``given``."""
        self._given = given
        self._slots = slots
        self._last = [given[option].values[0] for option, _ in slots]
        self._made = made

    def build(self, values: Sequence[str], scope: RuleScope) -> Any:
        own = [values[slot] for _, slot in self._slots]
        if own != self._last:
            made = None
            if len(own) == 1:
                made = self._made.varied(self._given[self._slots[0][0]].option, own[0], scope)
            self._made, self._last = made or self._build(own, scope), own
        return self._made

    def _build(self, own: Sequence[str], scope: RuleScope) -> Extension:
        given = self._given.copy()
        for (option, _), value in zip(self._slots, own, strict=True):
            name, inverted, values = given[option]
            given[option] = GivenOption(name, inverted, (value, *values[1:]))
        return self._made.build(given, scope)


class RuleForm(NamedTuple):
    """A parsed rule as a template; a *slot* is an index into the values of another rule's text."""

    spec: RuleSpec
    scope: RuleScope
    # For -s and -d: the index of the field in ``spec``, the slot, and whether it is inverted.
    networks: list[tuple[int, int, bool]]
    # The slot of the chain after -j; None if the jump does not vary.
    jump: int | None
    # The matches that vary, each with its index in ``spec.matches``.
    matches: list[tuple[int, _Varying]]
    target: _Varying | None

    def fill(self, values: Sequence[str]) -> RuleSpec | None:
        """The rule with these values; None if one is rejected, or is not a single one."""
        fields: list[Any] = [*self.spec]
        try:
            for field, slot, inverted in self.networks:
                test = NetworkTest(*parse_network(values[slot], self.scope.version), inverted)
                fields[field] = unless_any(test)
            if self.matches:
                matches = [*self.spec.matches]
                for place, match in self.matches:
                    matches[place] = match.build(values, self.scope)
                fields[_MATCHES] = tuple(matches)
            if self.target is not None:
                fields[_TARGET] = self.target.build(values, self.scope)
        except UsageError:
            return None
        if self.jump is not None:
            fields[_JUMP] = name = values[self.jump]
            if len(name) > MAX_CHAIN_NAME:
                return None
        return RuleSpec(*fields)


class RuleForms:
    """The forms of rules that were parsed."""

    def __init__(self) -> None:
        self._forms: dict[FormKey, RuleForm | None] = {}

    def __len__(self) -> int:
        return len(self._forms)

    def read(self, text: str) -> RuleSpec | None:
        """The rule of a text without its chain; None if it must be parsed."""
        parts = _VALUES.split(text)
        values = parts[2::3]
        del parts[2::3]
        form = self._forms.get(tuple(parts))
        return form.fill([v[1:-1] if v[0] == '"' else v for v in values]) if form else None

    def learn(self, text: str, parser: CommandParser, specs: Sequence[RuleSpec]) -> None:
        """Note the form of a rule that was parsed, if only its values can differ."""
        parts = _VALUES.split(text)
        del parts[2::3]
        key = tuple(parts)
        if key in self._forms or len(specs) != 1 or any(map(_COUNTERS.search, parts)):
            return
        if len(self._forms) >= MAX_FORMS:
            self._forms.clear()
        first = len(parser.words) - len(tokenize(text))
        places = [first + len(tokenize(text[: m.start(2)])) for m in _VALUES.finditer(text)]
        self._forms[key] = _form(specs[0], parser, [parser.words[place] for place in places])


# What a text means is the same in all namespaces, so they learn together, and nodes from what was
# read before their fork.  The keys are IP versions.
FORMS: Final = {4: RuleForms(), 6: RuleForms()}


def _form(spec: RuleSpec, parser: CommandParser, values: list[str]) -> RuleForm | None:
    """Return the form of a rule; None if one of the words is not a value, but an option's name.

    The parser stores the words themselves, so ``id`` shows which option has taken which value.
    """
    if min(map(len, values), default=2) < 2:
        # Words of one letter are the same object wherever they are.
        return None
    slots = {id(value): slot for slot, value in enumerate(values)}
    networks = [
        (field, slots.pop(id(value)), inverted)
        for field, letter in ((_SRC, "s"), (_DST, "d"))
        for value, inverted in [parser.networks.get(letter, ("", False))]
        if id(value) in slots
    ]
    jump = slots.pop(id(spec.jump), None)
    matches = [
        (place, varying)
        for place, match in enumerate(parser.loaded)
        if (varying := _varying(spec.matches[place], match, slots)) is not None
    ]
    target = None
    if parser.target is not None and spec.target is not None:
        target = _varying(spec.target, parser.target, slots)
    return None if slots else RuleForm(spec, parser.scope, networks, jump, matches, target)


def _varying(made: Extension, loaded: Loaded[Any], slots: dict[int, int]) -> _Varying | None:
    """Take the values that belong to a match or target."""
    own = [
        (option, slots.pop(id(given.values[0])))
        for option, given in enumerate(loaded.given)
        if given.values and id(given.values[0]) in slots
    ]
    return _Varying(made, loaded.given, own) if own else None
