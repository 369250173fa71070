"""Reads an iptables rule in the form of ``iptables -S``, in which nodes report it."""

from __future__ import annotations

from itertools import pairwise
from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.net.rule_text import saved_arguments

if TYPE_CHECKING:
    from podwire.emulator.net.steps import MatchedRule


class SavedRule(NamedTuple):
    """A rule, or the policy of a chain; ``place`` has the table only if that is not filter."""

    place: str
    is_policy: bool
    rejects: bool
    is_random: bool
    # The arguments after the chain.
    arguments: tuple[str, ...]

    def is_same(self, rule: MatchedRule) -> bool:
        """Whether it is the rule that a step names."""
        place = f"{rule['table']} {rule['chain']}".removeprefix("filter ")
        own = saved_arguments(rule["text"]) if rule["number"] else ["DROP"]
        return (self.place, [*self.arguments]) == (place, own)


def parse_rule(text: str) -> SavedRule:
    """Return the facts of a rule; ``place`` is "" if the text omits the chain."""
    arguments = saved_arguments(text)
    pairs = [*pairwise(arguments)]
    # Only the first options locate the rule.
    place = [value for option, value in pairs[:3] if option in ("-t", "-A", "-P")]
    is_policy = any(option == "-P" for option, _ in pairs[:3])
    return SavedRule(
        " ".join(place),
        is_policy,
        ("-j", "REJECT") in pairs,
        ("-m", "statistic") in pairs,
        tuple(arguments[2 * len(place) :]),
    )
