"""Puts the rules of NetworkPolicies into a node's kernel."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from podwire.emulator.host.control.wants import WantedChain
from podwire.emulator.net.stack.netfilter.iptables.programs import run_iptables
from podwire.emulator.net.stack.netfilter.sets.sets import MAX_MAXELEM

if TYPE_CHECKING:
    from podwire.agents.networkpolicy.core.policies import Layout, Rules
    from podwire.emulator.net.stack.netns import NetNs


class PolicyTable:
    """The rules and sets of NetworkPolicies for one IP version in a node's root namespace."""

    def __init__(self, linux: NetNs, layout: Layout) -> None:
        self.layout = layout
        self._netfilter = linux.netfilter.of(layout.version)
        self._applied: Rules | None = None

    def apply(self, rules: Rules) -> None:
        """Have exactly these rules, before those of others; raises UsageError."""
        if rules != self._applied:
            self._applied = None
            self._program(rules)
            self._applied = rules
        self._put_in_front()

    def chains(self) -> list[WantedChain]:
        """Return the chains of the last ``apply``, with their numbers of rules."""
        lines = self._applied.text.splitlines() if self._applied else ()
        sizes = Counter(line.split(" ", 2)[1] for line in lines if line.startswith("-A "))
        version = self.layout.version
        return [WantedChain("filter", name, size, version=version) for name, size in sizes.items()]

    def invalidate(self) -> None:
        """Make the next ``apply`` write all rules and sets, which others may have changed."""
        self._applied = None

    def _program(self, rules: Rules) -> None:
        """Make sets before the rules that use them, and remove them after these."""
        netfilter = self._netfilter
        for name, wanted in rules.sets.items():
            if netfilter.sets.find(name) is None:
                netfilter.sets.create(
                    name, wanted.kind, maxelem=MAX_MAXELEM, version=netfilter.version
                )
            netfilter.sets.replace(name, tuple(sorted(wanted.members)))
        netfilter.restore(rules.text)
        for each in netfilter.sets:
            if each.name.startswith(self.layout.set_prefix) and each.name not in rules.sets:
                netfilter.sets.destroy(each.name)

    def _put_in_front(self) -> None:
        """Have our rules at the beginning of FORWARD."""
        netfilter = self._netfilter
        listed = run_iptables(netfilter, ["-S", "FORWARD"]).stdout.splitlines()[1:]
        ours = [f"-A FORWARD {rule}" for rule in self.layout.hooks]
        if listed[: len(ours)] == ours:
            return
        lines = [f"-D{line[2:]}" for line in listed if line in ours]
        lines += [f"-I FORWARD {place} {rule}" for place, rule in enumerate(self.layout.hooks, 1)]
        netfilter.restore("\n".join(["*filter", *lines, "COMMIT", ""]))
