"""flannel's iptables rules; pure.

flannel, pkg/trafficmngr/iptables: chains FLANNEL-POSTRTG (nat) and FLANNEL-FWD (filter), jumped to
from POSTROUTING and FORWARD.  flannel 0.7 added three rules to POSTROUTING itself.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.eras import MODERN

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.emulator.base.eras import FlannelBehavior
    from podwire.emulator.net.addr import Prefix

    # (table, chain) to its rules as iptables-save prints them, without ``-A CHAIN``.
    ChainReader = Callable[[str, str], Sequence[str]]

MASQ_CHAIN: Final = "FLANNEL-POSTRTG"
FORWARD_CHAIN: Final = "FLANNEL-FWD"
_MULTICAST: Final = {4: "224.0.0.0/4", 6: "ff00::/8"}
_MASQ: Final = '-m comment --comment "flanneld masq"'
_FORWARD: Final = '-m comment --comment "flanneld forward"'


class RuleSet(NamedTuple):
    """Rules of one table: ``chain`` (flannel's own, may be "") and jumps into built-in chains.

    ``jumps`` are (built-in chain, rule specification) pairs that must exist; each is appended if
    absent.  ``rules`` are the specifications of ``chain``, complete and in order.
    """

    table: str
    chain: str
    rules: tuple[str, ...]
    jumps: tuple[tuple[str, str], ...]

    def restore_text(self, missing: tuple[tuple[str, str], ...]) -> str:
        """iptables-restore --noflush input that rewrites the chain and adds ``missing`` jumps."""
        lines = [f"*{self.table}"]
        if self.chain:
            lines.append(f":{self.chain} - [0:0]")
        lines += [f"-A {self.chain} {rule}" for rule in self.rules]
        lines += [f"-A {chain} {rule}" for chain, rule in missing]
        return "\n".join([*lines, "COMMIT", ""])

    def missing_jumps(self, read: ChainReader) -> tuple[tuple[str, str], ...]:
        """The jumps that are missing in their built-in chains."""
        return tuple(jump for jump in self.jumps if jump[1] not in read(self.table, jump[0]))


def masquerade_rules(
    network: Prefix, subnet: Prefix, behavior: FlannelBehavior = MODERN.flannel
) -> RuleSet:
    """Rules that masquerade traffic between pods and the outside; ``subnet`` is this node's."""
    if not behavior.has_own_chain:
        return RuleSet(
            "nat", "", (),
            (
                ("POSTROUTING", f"-s {network} -d {network} -j RETURN"),
                ("POSTROUTING", f"-s {network} ! -d 224.0.0.0/4 -j MASQUERADE"),
                ("POSTROUTING", f"! -s {network} -d {network} -j MASQUERADE"),
            ),
        )  # fmt: skip
    target = "MASQUERADE --random-fully" if behavior.has_random_fully else "MASQUERADE"
    return RuleSet(
        "nat",
        MASQ_CHAIN,
        (
            # kube-proxy masquerades the packets that it has marked.
            f"-m mark --mark 0x4000/0x4000 {_MASQ} -j RETURN",
            f"-s {subnet} -d {network} {_MASQ} -j RETURN",
            f"-s {network} -d {subnet} {_MASQ} -j RETURN",
            f"! -s {network} -d {subnet} {_MASQ} -j RETURN",
            f"-s {network} ! -d {_MULTICAST[network.version]} {_MASQ} -j {target}",
            f"! -s {network} -d {network} {_MASQ} -j {target}",
        ),
        (("POSTROUTING", f"{_MASQ} -j {MASQ_CHAIN}"),),
    )


def forward_rules(network: Prefix) -> RuleSet:
    """Rules that accept pod traffic, whatever the policy of FORWARD is."""
    return RuleSet(
        "filter",
        FORWARD_CHAIN,
        (f"-s {network} {_FORWARD} -j ACCEPT", f"-d {network} {_FORWARD} -j ACCEPT"),
        (("FORWARD", f"{_FORWARD} -j {FORWARD_CHAIN}"),),
    )
