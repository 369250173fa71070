"""Finds the BGPPeers and AS numbers that keep a node from peering with its rack's routers."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from podwire.agents.calico.parts.racks import peer_name
from podwire.agents.calico.resources.selector import parse_selector
from podwire.agents.calico.resources.validation.bgp import peer_address
from podwire.agents.calico.resources.validation.fields import parse_as
from podwire.agents.pod_network import Misconfiguration
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip, ip_version

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from podwire.agents.node.config import NodeConfig
    from podwire.emulator.net.topology import Port

    Spec = Mapping[str, Any]


def rack_misconfigurations(
    config: NodeConfig,
    labels: Mapping[str, str],
    own_as: int,
    peers: Mapping[str, Spec],
    *,
    needs_routers: bool,
) -> Iterator[Misconfiguration]:
    """Yield the problems of a node's sessions with routers; ``peers`` are all BGPPeers by name.

    With ``needs_routers``, pods in other racks are reachable only by the routes of these sessions.
    """
    own = {key: spec for key, spec in peers.items() if _selects(spec, config, labels)}
    # With route reflectors, another node may speak for this one.
    needs_routers = needs_routers and not any(spec.get("peerSelector") for spec in own.values())
    for nic in config.machine.interfaces:
        for port in config.topology.ports[nic.segment]:
            if port.machine.kind != "router" or not port.machine.speaks_bgp:
                continue
            for ip in (each.ip for each in port.interface.addresses):
                if ip_version(ip) not in config.families:
                    continue
                matching = {key: spec for key, spec in own.items() if peer_address(spec) == ip}
                if matching:
                    yield from _wrong_numbers(config, port, ip, own_as, matching)
                elif needs_routers:
                    yield _no_peer(config, port, ip, own, peers)


def _selects(spec: Spec, config: NodeConfig, labels: Mapping[str, str]) -> bool:
    if spec.get("node"):
        return bool(spec["node"] == config.kubernetes_name)
    try:
        return parse_selector(spec.get("nodeSelector") or "all()").matches(labels)
    except UsageError:
        return False


def patch_command(kind: str, name: str, **spec: object) -> tuple[str, ...]:
    """Return the command that sets fields of a resource's spec."""
    patch = json.dumps({"spec": spec}, separators=(",", ":"))
    return "podwire", "calicoctl", "patch", kind, name, "-p", patch


def _wrong_numbers(
    config: NodeConfig, port: Port, ip: int, own_as: int, matching: Mapping[str, Spec]
) -> Iterator[Misconfiguration]:
    router, name = port.machine, config.kubernetes_name
    key, spec = min(matching.items())
    wanted = parse_as(spec.get("asNumber"))
    if wanted != router.asn:
        yield Misconfiguration(
            "wrong-as-number",
            f"BGPPeer {key} expects AS {wanted} at {format_ip(ip)}, but {router.name} is in "
            f"AS {router.asn}, so its nodes exchange no routes with it.",
            "Correct the number",
            (router.name,),
            command=patch_command("bgppeer", key, asNumber=router.asn),
            is_local=False,
            needs_failed_session=True,
        )
    elif own_as != router.asn:
        yield Misconfiguration(
            "wrong-as-number",
            f"{name} is in AS {own_as}, but {router.name} expects its nodes in AS {router.asn}, so "
            "they exchange no routes.",
            "Correct the number",
            (router.name,),
            command=patch_command("node", name, bgp={"asNumber": router.asn}),
            needs_failed_session=True,
        )


def _no_peer(
    config: NodeConfig, port: Port, ip: int, own: Mapping[str, Spec], peers: Mapping[str, Spec]
) -> Misconfiguration:
    router, address = port.machine, format_ip(ip)
    effect = "no routes to pods are exchanged with that router"
    kind, is_local, ends = "no-bgp-peers", False, [router.name]
    cause = f"There is no BGPPeer for {router.name} ({address}), so {effect}."
    remedy = (
        f"Create a BGPPeer with peerIP {address}, asNumber {router.asn} and nodeSelector "
        f"rack == '{config.machine.rack}'."
    )
    command: tuple[str, ...] = ()
    if (name := peer_name(router.name, ip_version(ip))) in own:
        kind = "wrong-bgp-peer"
        # It also explains the session that fails, whose peer may be no machine.
        ends.append(str(own[name].get("peerIP")))
        cause = (
            f"BGPPeer {name} has the peerIP {own[name].get('peerIP')}, but "
            f"{router.name} has {address}, so {effect}."
        )
        remedy, command = "Correct it", patch_command("bgppeer", name, peerIP=address)
    elif key := next((key for key in sorted(peers) if peer_address(peers[key]) == ip), ""):
        kind, is_local = "wrong-bgp-peer", True
        selector = peers[key].get("node") or peers[key].get("nodeSelector")
        cause = (
            f"BGPPeer {key} ({selector}) does not select {config.kubernetes_name}, so it exchanges "
            f"no routes to pods with {router.name}."
        )
        remedy = (
            f"Correct its nodeSelector or the node's labels; the node is in {config.machine.rack}."
        )
    return Misconfiguration(kind, cause, remedy, ends, is_local, command=command)
