"""Finds out which addresses a namespace's rules can tell apart."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import Prefix, ip_version
from podwire.emulator.net.stack.netfilter.matches.state import ConntrackMatch
from podwire.emulator.net.stack.netfilter.sets.members import IP
from podwire.emulator.net.steps import RuleOwner

if TYPE_CHECKING:
    from collections.abc import Hashable

    from podwire.emulator.net.stack.netfilter.netfilter import Netfilter
    from podwire.emulator.net.stack.netfilter.rules import RuleSpec

_ADDRESS_OPTIONS: Final = ("ctorigsrc", "ctorigdst", "ctreplsrc", "ctrepldst")


class Labels:
    """Labels of address ranges; addresses with equal labels are treated alike."""

    def __init__(self) -> None:
        self._by_mask: dict[int, dict[int, dict[Hashable, None]]] = {}

    def of(self, ip: int) -> tuple[Hashable, ...]:
        """Return the labels of an address."""
        found = self._by_mask.items()
        return tuple([label for mask, ranges in found for label in ranges.get(ip & mask, ())])

    def examples(self, version: int) -> list[int]:
        """Return an address in each range of an IP version."""
        ranges = ((first, mask) for mask, each in self._by_mask.items() for first in each)
        return [first | ~mask & 2 for first, mask in ranges if ip_version(first) == version]

    def add(self, prefix: Prefix, label: Hashable = None) -> None:
        """Label a prefix; by default, differently from all others."""
        self._add(prefix.network, -1 << prefix.width - prefix.length, label)

    def _add(self, network: int, mask: int, label: Hashable = None) -> None:
        labels = self._by_mask.setdefault(mask, {}).setdefault(network & mask, {})
        labels[(network, mask) if label is None else label] = None

    def add_firewall(self, netfilter: Netfilter) -> None:
        """Label the ranges in iptables rules, except kube-proxy's, and the members of IP sets."""
        for table in netfilter.made_tables.values():
            for chain in table.present.values():
                # Only kube-proxy's chains are lazy.
                for rule in chain.rules if chain.lazy is None else ():
                    if rule.owner is not RuleOwner.KUBE_PROXY:
                        self._add_rule(rule.spec)
        for each in netfilter.sets:
            for member, is_exception in each.members.items() if each.version else ():
                is_host = each.dimensions[0] == IP
                prefix = Prefix.single(member[0]) if is_host else Prefix(member[0], member[1])
                self.add(prefix, (each.name, is_exception, member[1 if is_host else 2 :]))

    def _add_rule(self, spec: RuleSpec) -> None:
        for test in filter(None, (spec.src, spec.dst)):
            self._add(test.network, test.mask)
        for match in spec.matches:
            for option, _, numbers in match.tests if isinstance(match, ConntrackMatch) else ():
                if option in _ADDRESS_OPTIONS:
                    self._add(numbers[0], numbers[1])
