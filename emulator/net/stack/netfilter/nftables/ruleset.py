"""Evaluates the base chains of nftables tables for a packet.

A hook has three positions for them: before destination NAT, at destination or source NAT, and after
it.  The iptables tables run in between.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.stack.netfilter.checks import MAX_JUMP_DEPTH
from podwire.emulator.net.stack.netfilter.nftables.stage import Stage
from podwire.emulator.net.stack.netfilter.nftables.statements import (
    Balance,
    Control,
    Go,
    PacketContext,
)
from podwire.emulator.net.stack.packet import Drop, Packet
from podwire.emulator.net.steps import DropOrigin, RuleOwner

if TYPE_CHECKING:
    from podwire.emulator.net.stack.hooks import Hook
    from podwire.emulator.net.stack.netfilter.extension import PacketVerdict, RuleEnvironment
    from podwire.emulator.net.stack.netfilter.nftables.statements import Outcome, Rule
    from podwire.emulator.net.stack.netfilter.nftables.tables import Chain, Table, TableChange
    from podwire.emulator.net.steps import Facts

# Priorities by the names that nft has for them (NF_IP_PRI_NAT_DST, _FILTER and _NAT_SRC).
DSTNAT: Final = -100
FILTER: Final = 0
SRCNAT: Final = 100


class Ruleset:
    """All tables of one namespace."""

    def __init__(self, env: RuleEnvironment, netns: str) -> None:
        self._env = env
        self._netns = netns
        self.tables: dict[str, Table] = {}
        self._bases: dict[tuple[Stage, Hook], list[tuple[Table, str, Chain]]] = {}

    # -- changes ---------------------------------------------------------------------------------

    def add_table(self, table: Table) -> None:
        """Put a table into effect, in place of one with its name."""
        self.tables[table.name] = table
        self._find_bases()

    def change(self, table: Table, change: TableChange) -> None:
        """Change a table atomically."""
        change.apply(table)
        if any(chain is None or chain.base for chain in change.chains.values()):
            self._find_bases()
        self._env.view.invalidate_flows()

    def delete_table(self, name: str) -> None:
        """Delete a table with all it has."""
        del self.tables[name]
        self._find_bases()

    def flush_table(self, name: str) -> None:
        """Delete the rules of a table's chains, which stay."""
        table = self.tables[name]
        for chain, old in table.chains.items():
            table.chains[chain] = type(old)(base=old.base, comment=old.comment)
        table.foreign_changes += 1
        self._find_bases()

    def _find_bases(self) -> None:
        self._bases = {}
        for table in self.tables.values():
            for name, chain in table.chains.items():
                if chain.base is None:
                    continue
                kind, hook, priority = chain.base
                stage = Stage.BEFORE_NAT if priority < DSTNAT else Stage.AFTER_NAT
                if kind == "nat":
                    stage = Stage.NAT
                self._bases.setdefault((stage, hook), []).append((table, name, chain))
        self._env.view.invalidate_flows()

    # -- packets ---------------------------------------------------------------------------------

    def run(
        self, stage: Stage, hook: Hook, packet: Packet, in_dev: str, out_dev: str
    ) -> Drop | None:
        """Take a packet through the base chains of one place; they accept what no rule drops."""
        for table, name, chain in self._bases.get((stage, hook), ()):
            if packet.flow is not None:
                packet.flow.is_general = False
            place = PacketContext(self._env, table, in_dev, out_dev)
            verdict = self._walk(name, chain, packet, place, 1)
            if isinstance(verdict, Drop):
                return verdict
        return None

    def _walk(
        self, name: str, chain: Chain, packet: Packet, at: PacketContext, depth: int
    ) -> PacketVerdict | None:
        """The verdict of a chain; None if it ends without one."""
        for number, rule in enumerate(chain.rules, 1):
            outcome: Outcome = None
            for statement in rule.statements:
                outcome = statement.see(packet, at)
                if outcome is not None:
                    break
            if outcome is Control.MISMATCH:
                continue
            if packet.trace is not None:
                text = _text(at.table, name, number, rule, outcome)
                facts = _facts(at.table, name, number, rule, outcome)
                packet.trace.step(self._netns, "hook", text, packet, facts)
            if outcome is Control.RETURN:
                return None
            if isinstance(outcome, Go):
                follower = at.table.chains.get(outcome.chain)
                verdict = None
                if follower is not None and depth < MAX_JUMP_DEPTH:
                    verdict = self._walk(outcome.chain, follower, packet, at, depth + 1)
                if verdict is not None or not outcome.returns:
                    return verdict
            elif isinstance(outcome, Drop):
                text = _text(at.table, name, number, rule, outcome)
                return outcome._replace(detail=text, origin=DropOrigin.RULE)
            elif outcome is not None:
                return outcome
        return None


def _facts(table: Table, chain: str, number: int, rule: Rule, outcome: Outcome) -> Facts:
    """Describe a rule for a trace, with the verdict that iptables would have."""
    if isinstance(outcome, Go):
        verdict = outcome.chain
    elif isinstance(outcome, Drop):
        verdict = "DROP" if outcome.icmp is None else "REJECT"
    else:
        verdict = rule.statements[-1].save().split()[0].upper() if outcome is not None else ""
    return {
        "event": "rule",
        "rule": {
            "tool": "nftables",
            "table": table.name,
            "chain": chain,
            "number": number,
            "text": rule.save(),
            "comment": rule.comment,
            "note": "",
            "verdict": verdict,
            "jumps": isinstance(outcome, Go),
            # The nft command adds no rules, and no other daemon uses nftables.
            "owner": str(RuleOwner.KUBE_PROXY),
            "policy": "",
            "policies": [],
        },
    }


def _text(table: Table, chain: str, number: int, rule: Rule, outcome: Outcome) -> str:
    """Name a rule as drops and traces do, with the chain that a map has chosen."""
    last = rule.statements[-1]
    if isinstance(last, Balance):
        text = f"numgen random mod {len(last.chains)} vmap"
    else:
        text = rule.save()
    chosen = f" ({outcome.save()})" if isinstance(outcome, Go) and last != outcome else ""
    return f"{table.name} {chain} rule {number}: {text}{chosen}"
