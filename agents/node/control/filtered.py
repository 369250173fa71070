"""Finds what a firewall blocks for every peer: ``NamespaceState.filtered``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.node.control.dry_run import INCOMING, OUTGOING, DryRun, Flow
from podwire.emulator.net.addr import is_link_local
from podwire.emulator.net.stack.ip.family import family_of
from podwire.emulator.net.stack.packet import ICMPV6, TCP
from podwire.emulator.net.stack.sock.tcp_state import State
from podwire.emulator.net.wire import icmpv6

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.host.control.node_state import FilteredTraffic
    from podwire.emulator.net.stack.netfilter.rules import RuleSpec
    from podwire.emulator.net.stack.netns import NetNs

MAX_PORTS: Final = 32
_EPHEMERAL: Final = 49152
# No rule is likely to name this port, so what blocks it blocks connections in general.
_ANY_PORT: Final = 47811


def filtered(ns: NetNs, version: int = 4) -> list[FilteredTraffic]:
    """Evaluate a node's ICMP errors, or a pod's connections, and the neighbor discovery of both."""
    own = next((e for e in ns.addrs(version) if e.dev != "lo" and not is_link_local(e.ip)), None)
    if own is None or not ns.netfilter.of(version).made_tables:
        return []
    run = DryRun(ns.netfilter.of(version))
    found: dict[tuple[str, int], FilteredTraffic] = {}
    for kind, port, flow in _flows(ns, own.ip, own.dev):
        if (verdict := run.verdict(flow)) is not None and run.blocks_every_peer(flow):
            found.setdefault(
                (kind, port),
                {"kind": kind, "port": port, "rule": verdict.text, "repair": verdict.repair},
            )
    return [*found.values()]


def listening_ports(ns: NetNs, ip: int) -> list[int]:
    """Return the TCP ports on which a namespace accepts connections to one of its addresses."""
    ports = (
        each.tcp.local.port
        for each in ns.sockets.sockets()
        if each.tcp.state is State.LISTEN and each.accepts(ip)
    )
    return [*dict.fromkeys(ports)]


def _rules(ns: NetNs, name: str, version: int) -> Iterator[RuleSpec]:
    table = ns.netfilter.of(version).made_tables.get(name)
    for chain in table.present.values() if table else ():
        yield from (rule.spec for rule in chain.rules)


def _flows(ns: NetNs, ip: int, device: str) -> Iterator[tuple[str, int, Flow]]:
    peer, family = ip ^ 1, family_of(ip)
    if family.version == 6:
        for kind in (icmpv6.NEIGHBOR_SOLICITATION, icmpv6.NEIGHBOR_ADVERTISEMENT):
            yield "ndp", 0, Flow(INCOMING, ICMPV6, peer, ip, 0, kind, device)
            yield "ndp", 0, Flow(OUTGOING, ICMPV6, ip, peer, 0, kind, "", device)
    if ns is ns.kernel.root:
        # With a clamped MSS, TCP does not need the error.
        if not any(each.jump == "TCPMSS" for each in _rules(ns, "mangle", family.version)):
            yield "icmp", 0, Flow(OUTGOING, family.icmp_proto, ip, peer, 0, 0, "", device, True)
        return
    for port in sorted(listening_ports(ns, ip))[:MAX_PORTS]:
        yield "incoming", port, Flow(INCOMING, TCP, peer, ip, _EPHEMERAL, port, device)
        yield "incoming", port, Flow(OUTGOING, TCP, ip, peer, port, _EPHEMERAL, "", device, True)
    # A firewall that accepts some destination ports is meant to block the others.
    if not any(
        each.jump == "ACCEPT" and "--dport" in each.save()
        for each in _rules(ns, "filter", family.version)
    ):
        yield "outgoing", 0, Flow(OUTGOING, TCP, ip, peer, _EPHEMERAL, _ANY_PORT, "", device)
        yield "outgoing", 0, Flow(INCOMING, TCP, peer, ip, _ANY_PORT, _EPHEMERAL, device, "", True)
