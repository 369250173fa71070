"""Startup of calico-node: creates the resources of the cluster and of the node.

Source: projectcalico/calico node/pkg/lifecycle/startup/startup.go, libcalico-go clientv3
EnsureInitialized.
"""

from __future__ import annotations

import contextlib
from dataclasses import field
from typing import TYPE_CHECKING, Final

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
from podwire.agents.calico.resources.net import read_cidr, version_of
from podwire.agents.calico.settings import FirstPool
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.values import value_class

if TYPE_CHECKING:
    import random
    from collections.abc import Callable, Iterable, Mapping

    from podwire.agents.calico.ipam.ipam import Ipam
    from podwire.agents.calico.resource_client import ResourceClient
    from podwire.agents.calico.resources.kinds import Resource

VERSION: Final = "v3.28.0"
DEFAULT_POOL: Final = "default-ipv{}-ippool"


@value_class
class NodeFacts:
    """Settings of one node; ``ipv4`` and ``ipv6`` are its addresses with prefix lengths, or "".

    Each of the ``pools`` is created if the cluster has no pool of its family.
    ``as_number`` applies to a new Node.  ``initial`` are further resources of a new
    cluster; users may change or delete them later.  With ``is_added``, the cluster has just
    assigned the addresses to this node, so another Kubernetes node with them must be a removed one.
    """

    name: str
    ipv4: str
    labels: dict[str, str] = field(default_factory=dict)
    pools: tuple[FirstPool, ...] = (
        FirstPool(read_cidr("192.168.0.0/16"), 26, "Always", "Never", nat_outgoing=True),
    )
    as_number: int | None = None
    initial: Callable[[], Iterable[Resource]] = tuple
    ipv6: str = ""
    is_added: bool = False
    # The ``pools`` give way to those of a calico-node that the user installs.
    supplies_pools: bool = False

    @property
    def addresses(self) -> dict[str, str]:
        """The node's addresses, by their fields in ``spec.bgp``."""
        return {f"ipv{version_of(each)}Address": each for each in (self.ipv4, self.ipv6) if each}


async def start_node(
    facts: NodeFacts, resources: ResourceClient, ipam: Ipam, rng: random.Random
) -> Resource:
    """Create missing resources and return the Node; UsageError if another node has the address.

    It can run on all nodes concurrently, and runs at every start.
    """
    information, felix, pools, nodes = await resources.read_kinds(
        "ClusterInformation", "FelixConfiguration", "IPPool", "Node"
    )
    missing = []
    if "default" not in information:
        # ClusterInformation comes last, so it shows that the others were created.
        missing += [*facts.initial(), _cluster_information(rng)]
    if "default" not in felix:
        spec = {"logSeverityScreen": "Info", "reportingInterval": "0s"}
        missing.append(new_resource("FelixConfiguration", "default", spec))
    present = {version_of(str(spec_of(pool).get("cidr"))) for pool in pools.values()}
    first = [default_pool(pool) for pool in facts.pools if pool.cidr.version not in present]
    if first and facts.supplies_pools:
        from podwire.agents.calico.resources.supplied_pools import marked

        first = [*map(marked, first)]
    missing += first
    for resource in missing:
        with contextlib.suppress(AlreadyExistsError):
            await resources.create(resource)
    for other in nodes.values():
        if name_of(other) != facts.name:
            await _resolve_conflict(facts, resources, other)
    node = await _ensure_node(facts, resources, nodes)
    await ipam.mark_host(facts.name)
    return node


def _cluster_information(rng: random.Random) -> Resource:
    spec = {
        "clusterGUID": f"{rng.getrandbits(128):032x}",
        "clusterType": "k8s,bgp",
        "calicoVersion": VERSION,
        "datastoreReady": True,
    }
    return new_resource("ClusterInformation", "default", spec)


def default_pool(pool: FirstPool) -> Resource:
    """Return the first IPPool of an IP family."""
    spec = {
        "cidr": str(pool.cidr),
        "ipipMode": pool.ipip_mode,
        "vxlanMode": pool.vxlan_mode,
        "natOutgoing": pool.nat_outgoing,
        "blockSize": pool.block_size,
        "nodeSelector": pool.node_selector,
    }
    if pool.disable_bgp_export:
        spec["disableBGPExport"] = True
    return new_resource("IPPool", DEFAULT_POOL.format(pool.cidr.version), spec)


async def _resolve_conflict(facts: NodeFacts, resources: ResourceClient, other: Resource) -> None:
    """Take this node's addresses from a removed node; UsageError if any other Node has one."""
    bgp = spec_of(other).get("bgp") or {}
    own = {name: each.partition("/")[0] for name, each in facts.addresses.items()}
    shared = [name for name in own if bgp.get(name, "").partition("/")[0] == own[name]]
    if not shared:
        return
    from podwire.agents.calico.kubecontrollers.core.mirroring import kubernetes_node

    if not (facts.is_added and kubernetes_node(other)):
        address = own[shared[0]]
        raise UsageError(
            f"Calico node '{name_of(other)}' is already using the IPv{version_of(address)} address "
            f"{address}."
        )
    # Deletion is left to kube-controllers, because a new node of that name may be starting too.
    spec = {name: value for name, value in spec_of(other).items() if name != "bgp"}
    if kept := {name: value for name, value in bgp.items() if name not in shared}:
        spec["bgp"] = kept
    await resources.update({**other, "spec": spec})


async def _ensure_node(
    facts: NodeFacts, resources: ResourceClient, nodes: Mapping[str, Resource]
) -> Resource:
    node = nodes.get(facts.name)
    for _ in range(RETRIES):
        with contextlib.suppress(AlreadyExistsError, UpdateConflictError, DoesNotExistError):
            if node is None:
                return await resources.create(_new_node(facts))
            return await resources.update(_with_facts(node, facts))
        try:
            node = await resources.get("Node", facts.name)
        except DoesNotExistError:
            node = None
    raise UpdateConflictError(f"Node({facts.name})")


def _new_node(facts: NodeFacts) -> Resource:
    """The resource of a new node.

    It has the annotation of kube-controllers with the labels from the start: written later, it
    would be one more change for every node to process.
    """
    node = _with_facts(new_resource("Node", facts.name, {}), facts)
    if facts.as_number is not None:
        node["spec"]["bgp"]["asNumber"] = facts.as_number
    if facts.labels:
        node["metadata"]["annotations"] = {KUBE_LABELS: kube_labels_value(facts.labels)}
    return node


def _with_facts(node: Resource, facts: NodeFacts) -> Resource:
    """Set the node's fields in its resource; other fields, such as tunnel addresses, stay."""
    spec = node["spec"] = {**(node.get("spec") or {})}
    spec["bgp"] = {**(spec.get("bgp") or {}), **facts.addresses}
    spec["orchRefs"] = [{"nodeName": facts.name, "orchestrator": "k8s"}]
    # With the annotation, the labels follow those of the Kubernetes Node, which users may change.
    if facts.labels and KUBE_LABELS not in (node["metadata"].get("annotations") or {}):
        labels = node["metadata"].get("labels") or {}
        node["metadata"]["labels"] = dict(sorted({**labels, **facts.labels}.items()))
    return node
