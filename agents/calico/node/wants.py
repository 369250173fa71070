"""What felix wants in the kernel, and the names of bird's peers."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.agents.calico.felix.core.model import INTERFACE_PREFIX, VXLAN_DEVICES
from podwire.agents.calico.felix.core.tables import appended_lines
from podwire.agents.calico.resources.kinds import resource_key
from podwire.emulator.host.control.wants import (
    WantedChain,
    WantedDevice,
    WantedRoute,
    WantedVtep,
    Wants,
    restart_command,
)
from podwire.emulator.net.faults import FELIX
from podwire.emulator.net.stack.ip.family import FAMILIES

if TYPE_CHECKING:
    from collections.abc import Container, Iterable, Iterator, Mapping

    from podwire.agents.calico.felix.core.apply import Programmed
    from podwire.agents.calico.felix.core.chains import TableRules
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.host.control.node_state import Session


def felix_wants(programmed: Programmed, present: Container[str]) -> Wants:
    """Declare what felix last computed.

    Of the pods' devices only the ``present`` ones count: the CNI plugin creates them after their
    endpoints, and deletes them before.
    """
    network, peers, family = programmed.network, programmed.peers, FAMILIES[programmed.version]
    devices = [
        WantedDevice(
            each.name,
            each.mtu,
            each.mac,
            [(each.address, family.width)] if each.address else (),
            vxlan=(each.vni, each.port),
        )
        for each in network.tunnels
    ]
    routes, sysctls = [], [(family.forwarding_sysctl, 1)]
    for route in programmed.routes.values():
        if not route.dev.startswith(INTERFACE_PREFIX):
            gateway = route.gateway or 0
            routes.append(WantedRoute(route, peers[gateway].node if gateway in peers else gateway))
        elif route.dev in present:
            routes.append(WantedRoute(route, pod=route.dst.network))
            devices.append(WantedDevice(route.dev, pod=route.dst.network))
            if family.version == 4:
                # Without it, the pod cannot resolve its gateway.
                sysctls.append((f"net.ipv4.conf.{route.dev}.proxy_arp", 1))
    vteps = [WantedVtep(VXLAN_DEVICES[family.version], *peer) for peer in peers.values()]
    chains = [chain._replace(version=family.version) for chain in _chains(programmed.tables)]
    return Wants(FELIX, restart_command(FELIX), devices, routes, vteps, sysctls, chains)


def _chains(tables: Mapping[str, TableRules]) -> Iterator[WantedChain]:
    for table, rules in tables.items():
        for chain in rules.inserts:
            yield WantedChain(table, chain.name, texts=chain.hashes())
        for chain in rules.appends:
            yield WantedChain(table, chain.name, texts=appended_lines(chain)[1])
        for chain in rules.chains:
            yield WantedChain(table, chain.name, len(chain.rules))


def name_peers(sessions: Iterable[Session], config: NodeConfig, items: Mapping[str, Any]) -> None:
    """Name the peers of failed sessions by Calico's Nodes, whose addresses may be wrong."""
    down = {each["address"]: each for each in sessions if not each["up"]}
    for node in config.nodes if down else ():
        name = node.name if config.kubernetes_name == config.name else node.ip
        item = items.get(resource_key("Node", name))
        if item is not None and isinstance(item.value, dict):
            bgp = (item.value.get("spec") or {}).get("bgp") or {}
            for field in ("ipv4Address", "ipv6Address"):
                address = str(bgp.get(field, "")).partition("/")[0]
                if address in down and address != node.ip:
                    down[address]["peer"] = node.name
