"""Reads an iptables rule in the form of ``iptables -S``, in which nodes report it."""

from __future__ import annotations

from itertools import pairwise
from typing import NamedTuple

from podwire.emulator.net.rule_text import saved_arguments


class SavedRule(NamedTuple):
    """A rule, or the policy of a chain; ``place`` has the table only if that is not filter."""

    place: str
    is_policy: bool
    rejects: bool
    is_random: bool


def parse_rule(text: str) -> SavedRule:
    """Return the facts of a rule; ``place`` is "" if the text omits the chain."""
    pairs = [*pairwise(saved_arguments(text))]
    # Only the first options locate the rule.
    place = [value for option, value in pairs[:3] if option in ("-t", "-A", "-P")]
    is_policy = any(option == "-P" for option, _ in pairs[:3])
    rejects, is_random = ("-j", "REJECT") in pairs, ("-m", "statistic") in pairs
    return SavedRule(" ".join(place), is_policy, rejects, is_random)
