"""Reads a network namespace into the plain values of ``NodeState``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.node.control.firewall.blanket_drops import filtered
from podwire.agents.node.control.state.harmed_connections import anomalies
from podwire.agents.node.listeners import emulated_listeners
from podwire.emulator.net.addr import format_ip, format_mac, ip_version, is_link_local
from podwire.emulator.net.stack.devices.tunnel import Vxlan
from podwire.emulator.net.steps import RuleOwner

if TYPE_CHECKING:
    from podwire.emulator.host.control.node_state import Device, NamespaceState, Route
    from podwire.emulator.net.faults import Impairment
    from podwire.emulator.net.stack.netns import NetNs

NOTICEABLE_DELAY_S: Final = 0.05
# In bits per second.
NOTICEABLE_RATE: Final = 10_000_000


def namespace_state(ns: NetNs, version: int, *, lean: bool) -> NamespaceState:
    """Return the devices, tables, listeners and drop counters of a namespace.

    For ``lean``, see ``NodeClient.inspect``.
    """
    omitted = {name for name, each in ns.devices.items() if lean and isinstance(each, Vxlan)}
    return {
        "name": ns.name,
        "devices": _devices(ns, version),
        "routes": _routes(ns, version),
        "neighbours": [
            {
                "ip": format_ip(entry.ip),
                "mac": "" if entry.mac is None else format_mac(entry.mac),
                "device": entry.dev,
                "state": str(entry.state),
            }
            for entry in ns.neighs(version)
            if entry.dev not in omitted
        ],
        "fdb": [
            {"mac": format_mac(entry.mac), "device": entry.dev, "dst": format_ip(entry.dst)}
            for entry in (() if lean else ns.fdb())
            if entry.dst is not None
        ],
        "listeners": emulated_listeners(ns),
        "redirects": _redirects(ns, version),
        "has_user_rules": _has_user_rules(ns, version),
        "drops": {str(reason): counter.packets for reason, counter in ns.drops.items()},
        "sysctls": dict(ns.sysctl),
        "conntrack_count": len(ns.netfilter.conntrack),
        "conntrack_max": ns.netfilter.conntrack.limit,
        "anomalies": anomalies(ns),
        "filtered": filtered(ns, version),
        "assigned": _assigned(ns, version),
        # They depend on what the daemons want, so ``inspect`` adds them.
        "deviations": [],
    }


def brief_state(ns: NetNs, version: int = 4) -> NamespaceState:
    """Return only the devices and drop counters of a namespace."""
    return {
        "name": ns.name,
        "devices": _devices(ns, version),
        "routes": [],
        "neighbours": [],
        "fdb": [],
        "listeners": [],
        "redirects": False,
        "has_user_rules": False,
        "drops": {str(reason): counter.packets for reason, counter in ns.drops.items()},
        "sysctls": dict(ns.sysctl),
        "conntrack_count": len(ns.netfilter.conntrack),
        "conntrack_max": ns.netfilter.conntrack.limit,
        "anomalies": [],
        "filtered": [],
        "assigned": [],
        "deviations": [],
    }


def _assigned(ns: NetNs, version: int) -> list[str]:
    assigned = (each for each in (ns.baseline.addresses if ns.baseline else ()) if each.dev != "lo")
    return [format_ip(each.ip) for each in assigned if ip_version(each.ip) == version]


def _devices(ns: NetNs, version: int) -> list[Device]:
    addresses: dict[str, list[str]] = {}
    # Link-local IPv6 addresses are not unique, and no daemon configures them.
    for address in (each for each in ns.addrs(version) if not is_link_local(each.ip)):
        addresses.setdefault(address.dev, []).append(f"{format_ip(address.ip)}/{address.length}")
    return [
        {
            "name": link.name,
            "kind": link.kind,
            "up": link.up,
            "carrier": link.running,
            "mac": format_mac(link.mac),
            "mtu": link.mtu,
            "addresses": addresses.get(link.name, []),
            "master": link.master,
            "hairpin": link.hairpin,
            "index": link.index,
            "peer_index": link.link_index,
            "qdisc_effect": _qdisc_effect(qdisc := _qdisc_of(ns, link.name)),
            "qdisc_impairs": _qdisc_impairs(qdisc),
            "qdisc_loses": bool(qdisc and qdisc.loss),
            "vni": link.vni,
            "port": link.port,
            "rx_packets": link.rx_packets,
            "rx_bytes": link.rx_bytes,
            "rx_dropped": link.rx_dropped,
            "tx_packets": link.tx_packets,
            "tx_bytes": link.tx_bytes,
            "tx_dropped": link.tx_dropped,
        }
        for link in ns.links()
    ]


def _qdisc_of(ns: NetNs, device: str) -> Impairment | None:
    queue = ns.devices[device].queue
    if queue is None or queue.qdisc is None or queue.qdisc.is_of_pod:
        return None
    return queue.qdisc.link.impairment


def _qdisc_effect(impairment: Impairment | None) -> str:
    if impairment is None:
        return ""
    return "loses all packets" if impairment.loss == 100 else impairment.describe()


def _qdisc_impairs(each: Impairment | None) -> bool:
    if each is None:
        return False
    is_slow = each.delay_s + each.jitter_s >= NOTICEABLE_DELAY_S or 0 < each.rate < NOTICEABLE_RATE
    return is_slow or bool(each.loss or each.corrupt or each.duplicate or each.reorder)


def _redirects(ns: NetNs, version: int) -> bool:
    table = None if ns is ns.kernel.root else ns.netfilter.of(version).made_tables.get("nat")
    chains = table.present.values() if table else ()
    return any(rule.spec.jump in ("REDIRECT", "DNAT") for chain in chains for rule in chain.rules)


def _has_user_rules(ns: NetNs, version: int) -> bool:
    tables = ns.netfilter.of(version).made_tables.values()
    # A chain that is still lazy has not been edited.
    chains = (chain for each in tables for chain in each.present.values() if chain.lazy is None)
    return any(rule.owner is RuleOwner.USER for chain in chains for rule in chain.rules)


def _routes(ns: NetNs, version: int) -> list[Route]:
    return [
        {
            "dst": str(route.dst),
            "via": "" if path.gateway is None else format_ip(path.gateway),
            "device": path.dev,
            "type": str(route.type),
            "protocol": route.protocol,
            "table": table,
        }
        for table in ns.tables(version)
        if table != "local"
        for route in ns.routes(table, version)
        if not is_link_local(route.dst.network)
        for path in [each for _, each in route.paths] or [route]
    ]
