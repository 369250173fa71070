"""Finds the fields of Calico's resources because of which traffic, a session or a new pod fails.

The candidates are the differences from the resources that the cluster file describes.  Each is
undone in a copy, on which the daemons' cores run again.
"""

from __future__ import annotations

import contextlib
from functools import cached_property
from typing import TYPE_CHECKING, Final

from podwire.agents.calico.cni.core.conf import resolve_pools
from podwire.agents.calico.ipam.core.pools import (
    Reservations,
    allowed_for,
    choose_pools,
    read_pools,
)
from podwire.agents.calico.node.expected_resources import expected_resources
from podwire.agents.calico.node.replica import Loss, Replica, Scene
from podwire.agents.calico.node.tunnel import KINDS
from podwire.agents.calico.resources.edits import applied, commands, edits_of, smallest_repair
from podwire.agents.calico.resources.kinds import (
    labels_of,
    parse_key,
    spec_of,
)
from podwire.agents.calico.resources.net import ip_or_none
from podwire.agents.calico.resources.validation.bgp import peer_address
from podwire.agents.calico.resources.validation.resource import checked
from podwire.agents.calico.store.datastore import KVPair
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.host.control.reasons import Reason
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.net.addr import format_ip, ip_version, parse_address

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from podwire.agents.calico.cni.plugin import FailedRequest
    from podwire.agents.calico.resources.edits import Edit, Resources
    from podwire.agents.calico.settings import CalicoNetworkSettings
    from podwire.agents.node.config import NodeConfig
    from podwire.emulator.host.control.reasons import Question

# Of one replica: the two ends, and nodes that may reflect or re-export their routes.
MAX_NODES: Final = 6
# For one batch of questions; each takes about 10 ms.
MAX_REPLICAS: Final = 200
_OF_ROUTING: Final = (
    *("Node", "IPPool", "BGPConfiguration", "BGPPeer", "BGPFilter", "FelixConfiguration"),
)
_OF_ADDRESSES: Final = ("Node", "IPPool", "IPReservation", "ClusterInformation")
_NO_SESSION: Final = "BGP sessions are missing"


class Counterfactuals:
    """A node's copy of the datastore at one moment; ``is_strict`` is that of ``Scene``."""

    def __init__(
        self,
        config: NodeConfig,
        settings: CalicoNetworkSettings,
        items: Mapping[str, KVPair],
        *,
        is_strict: bool,
    ) -> None:
        self._config, self._settings, self._is_strict = config, settings, is_strict
        self._topology = config.topology
        by_address = config.kubernetes_name != config.name
        self._machines = {
            format_ip(each.ip) if by_address else each.name: each
            for each in self._topology.of_kind("node")
        }
        self._stored = {
            (identity.kind, identity.name, identity.namespace): items[key].value
            for key in sorted(items)
            if (identity := parse_key(key))
        }
        self._replicas: dict[object, Replica | None] = {}

    @cached_property
    def _pods(self) -> dict[int, str]:
        """The node of each address of a pod or tunnel."""
        found: dict[int | None, str] = {}
        for (kind, name, _), value in self._stored.items():
            networks = dig(value, "spec", "ipNetworks") if kind == "WorkloadEndpoint" else None
            if kind == "Node":
                networks = [dig(value, "spec", *each.path) for each in KINDS]
            for each in networks if isinstance(networks, list) else ():
                found[ip_or_none(str(each).partition("/")[0])] = str(
                    dig(value, "spec", "node") or name
                )
        return {ip: node for ip, node in found.items() if ip}

    def _selected(self, kinds: Sequence[str], nodes: Sequence[str] = ()) -> Resources:
        """Return the valid resources of some kinds; of the Nodes, only these."""
        found = {}
        for (kind, name, _), value in self._stored.items():
            if kind in kinds and (kind != "Node" or name in nodes):
                # The daemons ignore an invalid one too, and log why.
                with contextlib.suppress(
                    UsageError, KeyError, TypeError, ValueError, AttributeError
                ):
                    found[kind, name] = checked(value)
        return found

    # The questions

    def of_traffic(self, question: Question) -> Reason | None:
        """Explain lost packets; of the nodes that are asked, only one does."""
        source, ip = parse_address(question.source), parse_address(question.address)
        names = {each.name: name for name, each in self._machines.items()}
        passed = [names[each] for each in question.path if each in names]
        near, far = self._node_with(source), self._node_with(ip)
        if far and passed and not near:
            near = passed[0]  # It has translated a Service's address for an outside client.
        start = self._machines[near] if near else self._topology.by_address.get(source)
        is_known = bool(far) or ip in self._topology.by_address
        answering = next(filter(None, (near, far, *passed, *self._machines)), "")
        if start is None or answering != self._config.kubernetes_name or (near and not is_known):
            return None
        scene = self._scene(ip_version(ip), (near, far, *passed))
        pods = {
            each: node for each, node in self._pods.items() if ip_version(each) == scene.version
        }
        scene = scene._replace(pods=pods, balanced="" if is_known else question.address)

        last = question.path[-1]
        is_third = any(
            x.name == last and name not in (near, far) for name, x in scene.nodes.items()
        )
        is_new = near and source in pods and (question.port or question.protocol == "icmp")

        def check(replica: Replica) -> Loss | None:
            udp_port = question.port if question.protocol == "udp" else 0
            loss = (
                replica.from_pod(source, ip, udp_port) if is_new else replica.loss(start.name, ip)
            )
            if loss is None and near and far and {source, ip} <= pods.keys():
                loss = replica.loss(self._machines[far].name, source)
            return loss or (replica.detour(start.name, ip, last) if far and is_third else None)

        return self._explain(scene, check)

    def of_session(self, version: int, peer: str, *, is_needed: bool) -> Reason | None:
        """Explain why this node has no session with a machine.

        Unless the session ``is_needed``, the setting that asks for it can be the mistake.
        """
        own, node = self._config.name, self._config.kubernetes_name
        far = next((name for name, each in self._machines.items() if each.name == peer), "")

        def check(replica: Replica) -> Loss | None:
            is_wanted = is_needed or replica.wants_session(own, peer)
            is_down = is_wanted and (own, peer) not in replica.sessions
            return Loss("", _NO_SESSION, "") if is_down else None

        return self._explain(self._scene(version, (node, far)), check)

    def of_address(self, failed_request: FailedRequest) -> Reason | None:
        """Explain why the CNI plugin has given a pod no address."""
        node = self._config.kubernetes_name
        resources = self._selected(_OF_ADDRESSES, [node])

        def works(edits: Sequence[Edit]) -> bool:
            edited = applied(resources, edits)
            return edited is not None and _can_assign(edited, node, failed_request)

        repair = smallest_repair(self._edits(resources, _OF_ADDRESSES, [node]), works)
        return self._reason(repair, resources, Loss("no-pod-network", "", ""))

    # The search

    def _node_with(self, ip: int) -> str:
        machine = self._topology.by_address.get(ip)
        names = (name for name, each in self._machines.items() if each is machine)
        name = self._pods.get(ip) or next(names, "")
        return name if name in self._machines else ""

    def _scene(self, version: int, ends: Sequence[str]) -> Scene:
        named = {peer_address(spec_of(each)) for each in self._selected(["BGPPeer"]).values()}
        hubs = (
            name
            for name, each in self._machines.items()
            if named.intersection(each.addresses)
            or dig(self._stored.get(("Node", name, "")), "spec", "bgp", "routeReflectorClusterID")
        )
        names = dict.fromkeys((*ends, *hubs, *self._machines))
        chosen = sorted([each for each in names if each in self._machines][:MAX_NODES])
        nodes = {name: self._machines[name] for name in chosen}
        return Scene(self._topology, version, nodes, {}, is_strict=self._is_strict)

    def _explain(self, scene: Scene, check: Callable[[Replica], Loss | None]) -> Reason | None:
        nodes = [*scene.nodes]
        resources = self._selected(_OF_ROUTING, nodes)

        def replica(edits: Sequence[Edit]) -> Replica | None:
            key = scene.version, scene.balanced, len(scene.pods), *nodes, repr(edits)
            if key not in self._replicas and len(self._replicas) < MAX_REPLICAS:
                edited = applied(resources, edits)
                self._replicas[key] = None if edited is None else Replica(scene, edited)
            return self._replicas.get(key)

        def works(edits: Sequence[Edit]) -> bool:
            return (found := replica(edits)) is not None and check(found) is None

        repair = smallest_repair(self._edits(resources, _OF_ROUTING, nodes), works)
        if not repair or not (before := replica(())) or not (after := replica(repair)):
            return None
        loss = check(before)
        assert loss is not None
        if not loss.kind or (loss.kind == "route-missing" and after.sessions - before.sessions):
            loss = Loss(_kind_of_session(repair[0]), _NO_SESSION, "")
        return self._reason(repair, resources, loss)

    def _reason(self, repair: Sequence[Edit], resources: Resources, loss: Loss) -> Reason | None:
        if not repair:
            return None
        problem = ", and ".join(each.problem for each in repair)
        cause = f"{problem}, so {loss.consequence}." if loss.consequence else f"{problem}."
        undo = commands(repair, resources, min(each.name for each in self._machines.values()))
        subject = repair[0].kind, repair[0].name, ""
        return Reason(loss.kind, cause, _remedy(repair), undo, loss.effect, subject)

    def _edits(
        self, resources: Resources, kinds: Sequence[str], nodes: Sequence[str]
    ) -> list[Edit]:
        machines = {name: self._machines[name] for name in nodes}
        expected = expected_resources(self._config, self._settings, resources, machines)
        return edits_of(resources, {key: each for key, each in expected.items() if key[0] in kinds})


def _can_assign(resources: Resources, node: str, failed_request: FailedRequest) -> bool:
    """Return whether IPAM has a pool with unreserved addresses for a pod."""
    stored = {key: KVPair("", each) for key, each in resources.items()}
    pools = read_pools(each for key, each in stored.items() if key[0] == "IPPool")
    reserved = Reservations.read(each for key, each in stored.items() if key[0] == "IPReservation")
    is_ready = spec_of(resources.get(("ClusterInformation", "default"), {})).get("datastoreReady")
    if not is_ready or ("Node", node) not in resources:
        return False
    try:
        for version, named in failed_request.pools.items():
            chosen = choose_pools(
                pools,
                version=version,
                requested=resolve_pools(named, pools, version),
                host=node,
                node_labels=labels_of(resources["Node", node]),
                namespace_labels=failed_request.namespace_labels,
            )
            if all(reserved.covers(each.cidr) for each in allowed_for(chosen, "Workload")):
                return False
    except PodwireError:
        return False
    return True


def _kind_of_session(edit: Edit) -> str:
    if edit.field in ("asNumber", "localASNumber"):
        return "wrong-as-number"
    is_absent = not edit.path and edit.old is None
    return (
        "no-bgp-peers" if is_absent or edit.field == "nodeToNodeMeshEnabled" else "wrong-bgp-peer"
    )


def _remedy(repair: Sequence[Edit]) -> str:
    if len(repair) > 1:
        return "Undo these settings"
    if repair[0].rule:
        return "Remove the rule"
    what = "setting" if repair[0].path else "resource"
    return f"Remove the {what}" if repair[0].new is None else f"Restore the {what}"
