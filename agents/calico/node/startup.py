"""Startup of calico-node: creates the resources of the cluster and of the node.

Source: projectcalico/calico node/pkg/lifecycle/startup/startup.go, libcalico-go clientv3
EnsureInitialized.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from podwire.agents.calico.cni.core.conf import NODENAME_FILE
from podwire.agents.calico.ipam.affinity import RETRIES
from podwire.agents.calico.resources.errors import (
    AlreadyExistsError,
    DoesNotExistError,
    UpdateConflictError,
)
from podwire.agents.calico.resources.kinds import (
    KUBE_LABELS,
    kube_labels_value,
    name_of,
    new_resource,
    spec_of,
)
from podwire.agents.calico.resources.net import read_cidr
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    import random
    from pathlib import Path

    from podwire.agents.calico.ipam.ipam import Ipam
    from podwire.agents.calico.resources.kinds import Resource
    from podwire.agents.calico.store.client import ResourceClient

VERSION: Final = "v3.28.0"
DEFAULT_POOL: Final = "default-ipv4-ippool"


@dataclass(frozen=True, slots=True)
class NodeFacts:
    """Settings of one node; ``ipv4`` is its address with the prefix length of its subnet.

    ``pool_cidr`` "" creates no pool; ``ipip`` and ``vxlan`` are the pool's modes.
    """

    name: str
    ipv4: str
    labels: dict[str, str] = field(default_factory=dict)
    pool_cidr: str = "192.168.0.0/16"
    block_size: int = 26
    ipip: str = "Always"
    vxlan: str = "Never"
    nat_outgoing: bool = True
    as_number: int | None = None


async def start_node(
    facts: NodeFacts, resources: ResourceClient, ipam: Ipam, rng: random.Random, root_dir: Path
) -> Resource:
    """Create missing resources and return the Node; UsageError if another node has the address.

    It can run on all nodes concurrently, and runs at every start.
    """
    await _ensure_cluster_information(resources, rng)
    await _ensure_felix_configuration(resources)
    if facts.pool_cidr:
        await _ensure_pool(facts, resources)
    node = await _ensure_node(facts, resources)
    await ipam.mark_host(facts.name)
    path = root_dir / NODENAME_FILE
    path.parent.mkdir(parents=True, exist_ok=True, mode=0o755)
    path.write_text(facts.name)
    return node


async def _ensure_cluster_information(resources: ResourceClient, rng: random.Random) -> None:
    try:
        await resources.get("ClusterInformation", "default")
    except DoesNotExistError:
        spec = {
            "clusterGUID": f"{rng.getrandbits(128):032x}",
            "clusterType": "k8s,bgp",
            "calicoVersion": VERSION,
            "datastoreReady": True,
        }
        try:
            await resources.create(new_resource("ClusterInformation", "default", spec))
        except AlreadyExistsError:
            return


async def _ensure_felix_configuration(resources: ResourceClient) -> None:
    try:
        await resources.get("FelixConfiguration", "default")
    except DoesNotExistError:
        spec = {"logSeverityScreen": "Info", "reportingInterval": "0s"}
        try:
            await resources.create(new_resource("FelixConfiguration", "default", spec))
        except AlreadyExistsError:
            return


async def _ensure_pool(facts: NodeFacts, resources: ResourceClient) -> None:
    """Create the default pool if the cluster has no pool at all."""
    if await resources.list("IPPool"):
        return
    spec = {
        "cidr": facts.pool_cidr,
        "ipipMode": facts.ipip,
        "vxlanMode": facts.vxlan,
        "natOutgoing": facts.nat_outgoing,
        "blockSize": facts.block_size,
        "nodeSelector": "all()",
    }
    try:
        await resources.create(new_resource("IPPool", DEFAULT_POOL, spec))
    except AlreadyExistsError:
        return


async def _ensure_node(facts: NodeFacts, resources: ResourceClient) -> Resource:
    address = facts.ipv4.partition("/")[0]
    read_cidr(facts.ipv4)
    for other in await resources.list("Node"):
        theirs = (spec_of(other).get("bgp") or {}).get("ipv4Address", "")
        if name_of(other) != facts.name and theirs.partition("/")[0] == address:
            raise UsageError(
                f"Calico node '{name_of(other)}' is already using the IPv4 address {address}."
            )
    for _ in range(RETRIES):
        try:
            node = await resources.get("Node", facts.name)
        except DoesNotExistError:
            try:
                return await resources.create(_new_node(facts))
            except AlreadyExistsError:
                continue
        try:
            return await resources.update(_with_facts(node, facts))
        except (UpdateConflictError, DoesNotExistError):
            continue
    raise UpdateConflictError(f"Node({facts.name})")


def _new_node(facts: NodeFacts) -> Resource:
    """The resource of a new node.

    It has the annotation of kube-controllers with the labels from the start: written later, it
    would be one more change for every node to process.
    """
    node = _with_facts(new_resource("Node", facts.name, {}), facts)
    if facts.labels:
        node["metadata"]["annotations"] = {KUBE_LABELS: kube_labels_value(facts.labels)}
    return node


def _with_facts(node: Resource, facts: NodeFacts) -> Resource:
    """Set the node's fields in its resource; other fields, such as tunnel addresses, stay."""
    spec = node["spec"] = {**(node.get("spec") or {})}
    bgp = spec["bgp"] = {**(spec.get("bgp") or {}), "ipv4Address": facts.ipv4}
    if facts.as_number is not None:
        bgp["asNumber"] = facts.as_number
    spec["orchRefs"] = [{"nodeName": facts.name, "orchestrator": "k8s"}]
    if facts.labels:
        labels = node["metadata"].get("labels") or {}
        node["metadata"]["labels"] = dict(sorted({**labels, **facts.labels}.items()))
    return node
