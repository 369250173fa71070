"""Puts the rules of NetworkPolicies into a node's kernel."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from podwire.emulator.host.control.wants import WantedChain
from podwire.emulator.net.stack.netfilter.iptables.programs import run_iptables
from podwire.emulator.net.stack.netfilter.sets.sets import MAX_MAXELEM

if TYPE_CHECKING:
    from collections.abc import Container, Mapping

    from podwire.agents.networkpolicy.core.policies import IpSet, Layout, Rules
    from podwire.emulator.net.stack.netns import NetNs


class PolicyTable:
    """The rules and sets of NetworkPolicies for one IP version in a node's root namespace."""

    def __init__(self, linux: NetNs, layout: Layout) -> None:
        self.layout = layout
        self._netfilter = linux.netfilter.of(layout.version)
        # The rules in the kernel; None if there are none, or if they are unknown.
        self._applied: Rules | None = None
        # Whether the kernel may have chains to remove, even if ``_applied`` is None.
        self._has_written = False

    def apply(self, rules: Rules) -> None:
        """Write these rules, and put them before those of other programs; raises UsageError."""
        self._has_written = True
        if rules != self._applied:
            # If writing fails, the state of the kernel is unknown.
            applied, self._applied = self._applied, None
            self._program(rules, applied.sets if applied else {})
            self._applied = rules
        self._put_in_front()

    def remove(self) -> None:
        """Delete the rules, chains and sets that ``apply`` has written; raises UsageError."""
        if not self._has_written:
            return
        self._applied = None
        # A declaration empties a chain, or creates one that a user has deleted.
        lines = ["*filter", *(f":{name} - [0:0]" for name in self.layout.chains)]
        lines += self._hook_deletions(self._forward_rules())
        self._netfilter.restore("\n".join(lines) + "\nCOMMIT\n")
        self._has_written = False
        # Policies are no longer enforced.  The rest fails if a user's rule refers to a chain.
        self._destroy_sets(keep=())
        deletions = "".join(f"-X {name}\n" for name in self.layout.chains)
        self._netfilter.restore(f"*filter\n{deletions}COMMIT\n")

    def chains(self) -> list[WantedChain]:
        """Return the chains of the last ``apply``, with their numbers of rules."""
        if self._applied is None:
            return []
        sizes: Counter[str] = Counter()
        for line in self._applied.text.splitlines():
            if line.startswith("-A "):
                chain = line.split(" ", 2)[1]
                sizes[chain] += 1
        version = self.layout.version
        return [WantedChain("filter", name, size, version=version) for name, size in sizes.items()]

    def invalidate(self) -> None:
        """Make the next ``apply`` write all rules and sets, which others may have changed."""
        self._applied = None

    def _program(self, rules: Rules, written: Mapping[str, IpSet]) -> None:
        """Create the sets, then write the rules, and then remove the sets that no rule uses."""
        netfilter = self._netfilter
        for name, wanted in rules.sets.items():
            found = netfilter.sets.find(name)
            if found is None:
                netfilter.sets.create(
                    name, wanted.kind, maxelem=MAX_MAXELEM, version=netfilter.version
                )
            elif written.get(name) == wanted and found.members == found.declared:
                continue  # neither the policies nor another program have changed it
            netfilter.sets.replace(name, tuple(sorted(wanted.members)))
        netfilter.restore(rules.text)
        self._destroy_sets(keep=rules.sets)

    def _destroy_sets(self, keep: Container[str]) -> None:
        sets = self._netfilter.sets
        for ip_set in sets:
            if ip_set.name.startswith(self.layout.set_prefix) and ip_set.name not in keep:
                sets.destroy(ip_set.name)

    def _forward_rules(self) -> list[str]:
        # The first line is the chain's policy.
        return run_iptables(self._netfilter, ["-S", "FORWARD"]).stdout.splitlines()[1:]

    def _hook_deletions(self, present: list[str]) -> list[str]:
        """Return the lines for iptables-restore that delete the hooks among FORWARD's rules."""
        rules = (line.removeprefix("-A FORWARD ") for line in present)
        return [f"-D FORWARD {rule}" for rule in rules if rule in self.layout.hooks]

    def _put_in_front(self) -> None:
        """Move the layout's hooks to the beginning of FORWARD, unless they are there."""
        present = self._forward_rules()
        hooks = [f"-A FORWARD {rule}" for rule in self.layout.hooks]
        if present[: len(hooks)] == hooks:
            return
        lines = ["*filter", *self._hook_deletions(present)]
        for position, rule in enumerate(self.layout.hooks, 1):
            lines.append(f"-I FORWARD {position} {rule}")
        self._netfilter.restore("\n".join(lines) + "\nCOMMIT\n")
