"""Evaluates the rules that kube-proxy would write for a Service, for one connection; pure."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.kubeproxy.core import desired, names
from podwire.agents.kubeproxy.core.model import Backends, read_service
from podwire.agents.kubeproxy.core.nftables import node_port_ips
from podwire.emulator.net.addr import Prefix, is_loopback, parse_address
from podwire.emulator.net.rule_text import saved_arguments

if TYPE_CHECKING:
    from collections.abc import Container, Mapping, Sequence

    from podwire.agents.kubeproxy.core.model import Key
    from podwire.agents.kubeproxy.core.ruleset import NodeConfig
    from podwire.emulator.kube.apimachinery.objects import Object

# Stands in for the endpoints of a Service that kube-proxy ignores, and so has not recorded.
_UNKNOWN: Final = Backends({"192.0.2.1:1": True}, {})


class Connection(NamedTuple):
    """A connection's first packet on a node that has the addresses ``local``."""

    source: int
    address: int
    port: int
    protocol: str
    local: Container[int]

    def is_local(self, ip: int) -> bool:
        """Return whether an address is the node's."""
        return ip in self.local or is_loopback(ip)


class ForwardingDecision(NamedTuple):
    """Whether the rules forward a connection to an endpoint, and replace its source."""

    is_forwarded: bool
    is_masqueraded: bool


def verdict(
    service: Object, endpoints: Mapping[Key, Backends], node: NodeConfig, connection: Connection
) -> ForwardingDecision:
    """Return what the rules for a Service would do with a connection."""
    if node.mode == "nftables":
        # The rules of the two modes differ only in the addresses that have node ports.
        node = replace(node, node_port_addresses=node_port_ips(node))
    rules = []
    for port in read_service(service, node.behavior, node.version):
        chosen = desired.choose_endpoints(port, endpoints.get(port.key, _UNKNOWN), node)
        one = chosen._replace(cluster=chosen.cluster[:1], local=chosen.local[:1])
        rules += desired.port_rules(port, one, node, large=True).nat.rules
    jumps: dict[str, list[str]] = {}
    for rule in (*rules, *desired.common_rules(node).nat.rules):
        _, chain, *words = saved_arguments(rule)
        if "-j" in words and _matches(words, connection):
            jumps.setdefault(chain, []).append(words[words.index("-j") + 1])
    pending, is_masqueraded = [names.SERVICES], False
    while pending and (target := pending.pop()) != "DNAT":
        is_masqueraded |= target == names.MARK_MASQ
        pending += reversed(jumps.get(target, ()))
    return ForwardingDecision(target == "DNAT", is_masqueraded)


def _matches(words: Sequence[str], connection: Connection) -> bool:
    """Test the conditions on addresses and ports; the others only choose among endpoints."""
    for before, option, value in zip(("", *words), words, words[1:], strict=False):
        ip = connection.source if option in ("-s", "--src-type") else connection.address
        if option in ("-s", "-d"):
            is_met = ip in Prefix.parse_any(value) if "/" in value else ip == parse_address(value)
        elif option in ("--src-type", "--dst-type"):
            is_met = connection.is_local(ip)
        elif option in ("-p", "--dport"):
            is_met = value in (connection.protocol, str(connection.port))
        else:
            continue
        if is_met == (before == "!"):
            return False
    return True
