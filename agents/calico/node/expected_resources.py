"""Calico's resources as the cluster file and calico-node's variables describe them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.calico.confd.core.services import EXCLUDE_LABEL
from podwire.agents.calico.node.racks import initial_resources
from podwire.agents.calico.node.startup import default_pool
from podwire.agents.calico.resources.annotations import BGP_FIELDS
from podwire.agents.calico.resources.kinds import labels_of, name_of, new_resource
from podwire.agents.calico.resources.net import read_cidr
from podwire.agents.calico.resources.validation.bgp import peer_address
from podwire.agents.calico.resources.validation.resource import checked
from podwire.emulator.kube.apimachinery.objects import copy_json
from podwire.emulator.net.addr import format_ip, ip_version

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from podwire.agents.calico.node.environment import Environment
    from podwire.agents.calico.resources.edits import Resources
    from podwire.agents.calico.resources.kinds import Resource
    from podwire.agents.calico.settings import CalicoNetworkSettings, FirstPool
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.net.topology import Machine


def expected_resources(
    config: NodeConfig,
    settings: CalicoNetworkSettings,
    environment: Environment,
    present: Resources,
    nodes: Mapping[str, Machine],
) -> Resources:
    """Return the resources of a new cluster, and the pools and peers of users with its values."""
    found = [new_resource("ClusterInformation", "default", {"datastoreReady": True})]
    for (kind, name), resource in present.items():
        router = config.topology.by_address.get(peer_address(resource["spec"]) or 0)
        if kind == "BGPPeer" and router is not None and router.speaks_bgp:
            found.append(new_resource(kind, name, {"asNumber": router.asn}))
    if settings.as_per_rack:
        found += initial_resources(config, settings)
    elif settings.bgp_configuration:
        found.append(new_resource("BGPConfiguration", "default", settings.bgp_configuration))
    pools = [each for key, each in present.items() if key[0] == "IPPool"]
    found += _pools(_first_pools(settings, environment), pools)
    found += (_node(settings, x, each, present.get(("Node", x))) for x, each in nodes.items())
    return {(each["kind"], name_of(each)): each for each in found}


def _first_pools(settings: CalicoNetworkSettings, environment: Environment) -> Iterator[FirstPool]:
    """Yield a pool of each family that can work: the requested one, or else the cluster file's."""
    by_version = {each.cidr.version: each for each in (*settings.pools, *environment.pools)}
    for requested in by_version.values():
        pool = requested._replace(node_selector="all()", disable_bgp_export=False)
        if environment.runs_bird or pool.vxlan_mode != "Never":
            yield pool
        else:
            yield pool._replace(ipip_mode="Never", vxlan_mode="Always")


def _pools(wanted: Iterable[FirstPool], present: list[Resource]) -> Iterator[Resource]:
    for first in map(checked, map(default_pool, wanted)):
        cidr = read_cidr(first["spec"]["cidr"])
        pools = [
            each for each in present if read_cidr(each["spec"]["cidr"]).version == cidr.version
        ]
        if not any(cidr.overlaps(read_cidr(each["spec"]["cidr"])) for each in pools):
            yield first
        for each in pools:
            immutable = {field: each["spec"][field] for field in ("cidr", "blockSize")}
            yield new_resource("IPPool", name_of(each), first["spec"] | immutable)


def _node(
    settings: CalicoNetworkSettings, name: str, machine: Machine, present: Resource | None
) -> Resource:
    """Return a Node with the AS, rack and prefix lengths of its machine."""
    references = [{"nodeName": name, "orchestrator": "k8s"}]
    node: Resource = copy_json(present or new_resource("Node", name, {"orchRefs": references}))
    labels = node["metadata"]["labels"] = labels_of(node)
    labels.pop(EXCLUDE_LABEL, None)
    bgp = node["spec"]["bgp"] = node["spec"].get("bgp") or {}
    for field in BGP_FIELDS.values():
        bgp.pop(field, None)
    if settings.as_per_rack:
        bgp["asNumber"], labels["rack"] = machine.asn, machine.rack
    addresses = [(4, f"{format_ip(machine.loopback)}/32")] if machine.loopback else []
    addresses += ((ip_version(a.ip), str(a)) for nic in machine.interfaces for a in nic.addresses)
    for version, address in addresses:
        field = f"ipv{version}Address"
        stated = str(bgp.get(field) or address)
        if version in settings.ip_families and stated.split("/")[0] == address.split("/")[0]:
            bgp[field] = address
    return node
