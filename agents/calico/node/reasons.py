"""Finds the change of Calico's resources because of which traffic, a session or a new pod fails.

A missing route does not show which setting has caused it.  So this module tries repairs on a copy
of the resources, on which the daemons' cores run again (``replica.py``), and reports a repair that
ends the failure.  A repair (``changes/trials.py``) undoes changes in the journal, or is a *guess*:
it removes a difference from the resources that the cluster file and calico-node's variables
describe.

Enabling the mesh repairs almost any fault of a cluster whose users have configured their own
peerings, but it takes their design apart.  It is therefore a last resort, as is a repair that
breaks other traffic in the copy.  That such a repair would help does not make it the cause: if a
speaker receives the route and rejects it, that is reported instead.
"""

from __future__ import annotations

import contextlib
import json
from functools import cache, cached_property, partial
from typing import TYPE_CHECKING, Final

from podwire.agents.bird.core.routes.update_receiver import OWN_AS_IN_PATH
from podwire.agents.calico.cni.core.conf import resolve_pools
from podwire.agents.calico.confd.core.services import EXCLUDE_LABEL
from podwire.agents.calico.ipam.core.pools import (
    Reservations,
    allowed_for,
    choose_pools,
    read_pools,
)
from podwire.agents.calico.node.corrections import GROUPS, commands_for, corrected
from podwire.agents.calico.node.environment import Environment
from podwire.agents.calico.node.expected_resources import expected_resources
from podwire.agents.calico.node.masquerade_reasons import deciding_pool
from podwire.agents.calico.node.misconfigurations import foreign_address
from podwire.agents.calico.node.replica import Loss, Replica, Scene
from podwire.agents.calico.node.tunnel import KINDS
from podwire.agents.calico.node.variable_reasons import felix_variable
from podwire.agents.calico.resources.edits import (
    REMOVE_RULE,
    allowing_local_as,
    guesses_for,
    replaces_design,
)
from podwire.agents.calico.resources.kinds import (
    labels_of,
    parse_key,
    spec_of,
)
from podwire.agents.calico.resources.net import ip_or_none
from podwire.agents.calico.resources.selections import (
    changed_selection,
    peering_gap,
)
from podwire.agents.calico.resources.validation.bgp import peer_address
from podwire.agents.calico.resources.validation.resource import checked
from podwire.agents.calico.store.datastore import KVPair
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.host.control.reasons import Reason
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.changes import trials
from podwire.emulator.kube.changes.corrections import problem_of, remedy_of
from podwire.emulator.kube.changes.differences import differences
from podwire.emulator.net.addr import format_ip, ip_version, parse_address

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from podwire.agents.calico.cni.plugin import FailedRequest
    from podwire.agents.calico.resources.edits import Resources
    from podwire.agents.calico.resources.kinds import Resource
    from podwire.agents.calico.settings import CalicoNetworkSettings
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.host.control.reasons import Question
    from podwire.emulator.kube.changes.corrections import Correction
    from podwire.emulator.kube.changes.reading import ObjectJournal
    from podwire.emulator.kube.changes.records import ObjectKey
    from podwire.emulator.kube.changes.trials import Check, Repair

# Of one replica: the two ends, and nodes that may reflect or re-export their routes.
MAX_NODES: Final = 6
# For one batch of questions; each takes about 10 ms.
MAX_REPLICAS: Final = 200
# The largest numAllowedLocalASNumbers that is tried; a path rarely passes one AS more often.
MAX_LOCAL_AS: Final = 3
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
        journal: ObjectJournal,
        *,
        is_strict: bool,
        environment: Environment | None = None,
    ) -> None:
        self._environment = environment or Environment(settings.pools)
        self._config, self._settings, self._is_strict = config, settings, is_strict
        self._topology, self._journal = config.topology, journal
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
        self._replicas: dict[object, Replica] = {}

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
        """Explain lost packets; of all nodes that get the query, only one returns a reason."""
        source, ip = parse_address(question.source), parse_address(question.address)
        names = {each.name: name for name, each in self._machines.items()}
        passed = [names[each] for each in question.path if each in names]
        near, far = self._node_with(source), self._node_with(ip)
        if source in self._pods and not near:
            return None  # The pod's node is not in this node's topology, so it has no replica.
        if far and passed and not near:
            near = passed[0]  # It has translated a Service's address for an outside client.
        start = self._machines[near] if near else self._topology.by_address.get(source)
        is_known = bool(far) or ip in self._topology.by_address
        answering = next(filter(None, (near, far, *passed, *self._machines)), "")
        if start is None or answering != self._config.kubernetes_name or (near and not is_known):
            return None
        scene = self._scene(ip_version(ip), (near, far, *passed))
        pods = scene.pods
        scene = scene._replace(balanced="" if is_known else question.address)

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

    def of_masquerading(self, question: Question) -> Reason | None:
        """Explain why the packets of one of this node's pods keep their source."""
        pod, server = parse_address(question.source), parse_address(question.address)
        if self._pods.get(pod) != self._config.kubernetes_name or server in self._pods:
            return None
        owner = self._topology.by_address.get(server)
        is_in_boundary_stack = owner is not None and owner.kind in ("server", "gateway")
        has_peers = self._topology.is_routed and bool(self._selected(["BGPPeer"]))
        pools = [*self._selected(["IPPool"]).values()]
        return deciding_pool(
            pools, pod, server, is_announced=has_peers and not is_in_boundary_stack
        )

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

        def works(repair: Repair) -> bool:
            edited = corrected(resources, repair)
            request = _with_namespace(failed_request, repair)
            return edited is not None and _can_assign(edited, node, request)

        if works(()):
            return None
        found = self._repairs(resources, (*_OF_ADDRESSES, "Namespace"), [node], works)
        return self._reason(next(found, ()), _OF_ADDRESSES, Loss("no-pod-network", "", ""))

    def of_setting(self, kind: str, has_mistake: Callable[[Resources], bool]) -> Reason | None:
        """Name the change that has made a known mistake, if the journal has it."""
        resources = self._selected(_OF_ROUTING, [*self._machines])

        def works(repair: Repair) -> bool:
            edited = corrected(resources, repair)
            return edited is not None and not has_mistake(edited)

        journal = self._journal_of(_OF_ROUTING)
        for repair in trials.undone_changes(journal, works):
            # The check that has found a mistake in a new resource knows a smaller remedy.
            if any(each.result is None for each in repair):
                return None
            if not _restores_mesh(resources, repair):
                return self._reason(repair, _OF_ROUTING, Loss(kind, "", ""))
        return None

    # The search

    def _node_with(self, ip: int) -> str:
        machine = self._topology.by_address.get(ip)
        names = (name for name, each in self._machines.items() if each is machine)
        name = self._pods.get(ip) or next(names, "")
        return name if name in self._machines else ""

    def _scene(self, version: int, ends: Sequence[str]) -> Scene:
        """Choose the nodes to replicate: ``ends`` first, then reflectors and BGPPeers' targets."""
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
        pods = {ip: node for ip, node in self._pods.items() if ip_version(ip) == version}
        tunnels = set()
        for name in nodes:
            for kind in KINDS:
                address = dig(self._stored.get(("Node", name, "")), "spec", *kind.path)
                tunnels.add(ip_or_none(str(address)) or 0)
        scene = Scene(self._topology, version, nodes, pods, "", self._is_strict, frozenset(tunnels))
        return scene._replace(environment=self._environment)

    def _explain(self, scene: Scene, check: Callable[[Replica], Loss | None]) -> Reason | None:
        """Return the cause and the repair of the loss that ``check`` finds; None if unknown."""
        nodes = [*scene.nodes]
        resources = self._selected(_OF_ROUTING, nodes)
        before = self._replica(scene, resources, ())
        if before is None or (loss := check(before)) is None:
            return None

        def works(repair: Repair) -> bool:
            replica = self._replica(scene, resources, repair)
            return replica is not None and check(replica) is None

        def breaks_traffic(repair: Repair) -> bool:
            replica = self._replica(scene, resources, repair)
            return replica is None or not before.paths <= replica.paths

        def is_last_resort(repair: Repair) -> bool:
            is_guess = not repair[0].is_undo
            widens_peering = is_guess and any(each.selector_path for each in repair)
            is_radical = widens_peering or any(map(replaces_design, repair))
            return is_radical or _restores_mesh(resources, repair) or breaks_traffic(repair)

        repair = trials.best(self._repairs(resources, _OF_ROUTING, nodes, works), is_last_resort)
        after = self._replica(scene, resources, repair)

        accepting = partial(
            _accepting, loss, resources, lambda each: works(each) and not breaks_traffic(each)
        )

        if not repair or after is None:
            if reason := _felix_variable(scene, resources, check, loss):
                return reason
            # Without any repair, the loss may be due only to what the replica leaves out.
            return self._rejection(loss, repair) if (repair := accepting()) else None
        if is_last_resort(repair) and (reason := self._incomplete_design()):
            return reason
        # Such a repair only gives the route another way around the speaker that rejects it.
        is_bypass = _restores_mesh(resources, repair) or not repair[0].is_undo
        if loss.rejection and is_bypass and is_last_resort(repair):
            return self._rejection(loss, accepting())
        if not loss.kind or (loss.kind == "route-missing" and after.sessions - before.sessions):
            loss = Loss(_kind_of_session(repair[0]), _NO_SESSION, "")
        reason = self._reason(repair, _OF_ROUTING, loss)
        assert reason is not None
        if repair[0].is_undo and (rule := self._deciding_rule(resources, repair, works)):
            reason = reason._replace(cause=f"{reason.cause.removesuffix('.')} ({rule}).")
        if address := self._foreign_address(resources, repair, scene.version):
            cause = f"{address} ({problem_of(repair)})."
            reason = reason._replace(kind="wrong-bgp-address", cause=cause)
        # The AS numbers are the user's design as long as all sessions work, so they stay.
        is_design = after.sessions <= before.sessions and repair[0].key.kind != "BGPPeer"
        if is_design and (smaller := accepting()):
            return self._rejection(loss, smaller)._replace(cause=reason.cause)
        if breaks_traffic(repair):
            remedy = (
                "Correct that together with what depends on it; alone, it breaks other traffic."
            )
            return reason._replace(remedy=remedy, commands=())
        return reason

    def _rejection(self, loss: Loss, repair: Repair) -> Reason:
        """Report a rejected route as the cause; ``repair`` makes BIRD accept it, or is empty."""
        cause = f"{loss.consequence}."
        if reason := self._reason(repair, _OF_ROUTING, loss):
            return reason._replace(cause=cause, remedy=repair[0].remedy)
        remedy = "Correct that attribute where the route is announced, or the peering that gets it"
        commands = (("kubectl", "get", "bgppeers.crd.projectcalico.org", "-o", "yaml"),)
        return Reason(loss.kind, cause, remedy, commands, loss.effect)

    def _foreign_address(self, resources: Resources, repair: Repair, version: int) -> str:
        """Describe the BGP address that a repair replaces, in the words of its own node."""
        name = repair[0].key.name
        if len(repair) > 1 or repair[0].key.kind != "Node" or name not in self._machines:
            return ""

        def address_in(state: Resources) -> str:
            network = dig(state.get(("Node", name)), "spec", "bgp", f"ipv{version}Address")
            return str(network or "").partition("/")[0]

        stated, actual = address_in(resources), address_in(corrected(resources, repair) or {})
        own = self._machines[name].addresses
        if stated and ip_or_none(stated) not in own and ip_or_none(actual) in own:
            return foreign_address(name, stated, actual)
        return ""

    def _deciding_rule(self, resources: Resources, repair: Repair, works: Check) -> str:
        """Return a clause on the filter's rule that a change of something else has applied."""
        filters = {key: each for key, each in resources.items() if key[0] == "BGPFilter"}
        if all(correction.key.kind != "BGPFilter" for correction in repair):
            for guess in guesses_for(filters, {}):
                if guess.remedy == REMOVE_RULE and works([guess]):
                    return problem_of([guess])
        return ""

    def _replica(self, scene: Scene, resources: Resources, repair: Repair) -> Replica | None:
        """Return the replica after a repair; None if that is invalid, or too many have run."""
        edited = corrected(resources, repair)
        if edited is None:
            return None
        key = scene.version, scene.balanced, *scene.nodes, _fingerprint(edited)
        if key not in self._replicas and len(self._replicas) < MAX_REPLICAS:
            self._replicas[key] = Replica(scene, edited)
        return self._replicas.get(key)

    def _journal_of(self, kinds: Sequence[str]) -> ObjectJournal:
        def is_read(key: ObjectKey) -> bool:
            return key.kind in kinds and key.group in ("", *GROUPS)

        return trials.part_of(self._journal, is_read)

    def _repairs(
        self, resources: Resources, kinds: Sequence[str], nodes: Sequence[str], works: Check
    ) -> Iterator[Repair]:
        """Yield the repairs of the journal, then single guesses, and last several guesses."""
        guesses = cache(lambda: self._guesses(resources, nodes, kinds))
        is_found = False
        for repair in trials.repairs(self._journal_of(kinds), guesses, works):
            is_found = True
            yield repair
        together = [guess for guess in guesses() if guess.remedy != REMOVE_RULE]
        if not is_found and together and works(together):
            yield trials.fewest(together, works)

    def _guesses(
        self, resources: Resources, nodes: Sequence[str], kinds: Sequence[str] = _OF_ROUTING
    ) -> list[Correction]:
        machines = {name: self._machines[name] for name in nodes}
        expected = expected_resources(
            self._config, self._settings, self._environment, resources, machines
        )
        wanted = {key: each for key, each in expected.items() if key[0] in kinds}
        return guesses_for(resources, wanted)

    def _incomplete_design(self) -> Reason | None:
        """Describe the peerings that were meant to replace the mesh, and cannot."""
        resources = self._selected(_OF_ROUTING, [*self._machines])
        if _has_mesh(resources) or (gap := peering_gap(resources)) is None:
            return None
        name, clause = gap
        cause = (
            f"BGPConfiguration default has nodeToNodeMeshEnabled: false, and {clause}, "
            f"so {_NO_SESSION}."
        )
        remedy = "Correct the selector, or the labels and annotations of the nodes that it means"
        commands = (("kubectl", "get", "nodes", "--show-labels"),)
        return Reason("no-bgp-peers", cause, remedy, commands, subject=("BGPPeer", name, ""))

    def _reason(self, repair: Repair, kinds: Sequence[str], loss: Loss) -> Reason | None:
        if not repair:
            return None
        now = self._selected(kinds, [*self._machines])
        repaired = corrected(now, repair) or now
        why = changed_selection(now, repaired)
        cause = problem_of(repair)
        if consequences := [clause for clause in (why, loss.consequence) if clause]:
            cause += f", so {', and '.join(consequences)}"
        commands = commands_for(repair, min(each.name for each in self._machines.values()))
        subject = repair[0].key.kind, repair[0].key.name, ""
        return Reason(loss.kind, f"{cause}.", remedy_of(repair), commands, loss.effect, subject)


def _accepting(loss: Loss, resources: Resources, works: Check) -> Repair:
    """Return the smallest repair with which BIRD accepts a rejected route; empty without one."""
    if loss.rejection == OWN_AS_IN_PATH:
        for count in range(1, MAX_LOCAL_AS + 1):
            if (guesses := allowing_local_as(resources, count)) and works(guesses):
                return trials.fewest(guesses, works)
    return ()


def _felix_variable(
    scene: Scene, resources: Resources, check: Callable[[Replica], Loss | None], loss: Loss
) -> Reason | None:
    """Name the variable of felix without which nothing is lost."""
    overrides = scene.environment.felix
    for field, value in overrides.items():
        others = {name: each for name, each in overrides.items() if name != field}
        without = scene._replace(environment=scene.environment._replace(felix=others))
        if check(Replica(without, resources)) is None:
            return felix_variable(field, value, loss)
    return None


def _fingerprint(resources: Resources) -> str:
    """Return what a replica depends on, so that changes of unrelated labels need no new one."""
    specs = json.dumps(
        [(key, spec_of(resources[key])) for key in sorted(resources)], sort_keys=True
    )
    labels = []
    for key in sorted(resources):
        for label, value in sorted(labels_of(resources[key]).items()):
            if label in specs or label == EXCLUDE_LABEL:
                labels.append((key, label, value))
    return f"{specs}{labels}"


def _has_mesh(resources: Resources) -> bool:
    settings = spec_of(resources.get(("BGPConfiguration", "default"), {}))
    return settings.get("nodeToNodeMeshEnabled") is not False


def _restores_mesh(resources: Resources, repair: Repair) -> bool:
    """Return whether a repair enables the mesh, although BGPPeers are there to replace it."""
    if _has_mesh(resources) or not any(kind == "BGPPeer" for kind, _ in resources):
        return False
    return _has_mesh(corrected(resources, repair) or resources)


def _with_namespace(request: FailedRequest, repair: Repair) -> FailedRequest:
    """Return a pod's request with the corrected labels and pools of its namespace."""
    for correction in repair:
        current, result = correction.current, correction.result
        if correction.key.kind != "Namespace" or current is None or result is None:
            continue
        if labels_of(current) != request.namespace_labels:
            continue  # They include the name, so this is another namespace.
        pools = dict(request.pools)
        for version, requested in request.pools.items():
            if _pools_of(current, version) == requested:
                pools[version] = _pools_of(result, version)
        request = request._replace(pools=pools, namespace_labels=labels_of(result))
    return request


def _pools_of(namespace: Resource, version: int) -> tuple[str, ...]:
    text = dig(namespace, "metadata", "annotations", f"cni.projectcalico.org/ipv{version}pools")
    try:
        return tuple(map(str, json.loads(text or "[]")))
    except ValueError, TypeError:
        return ()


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


def _kind_of_session(correction: Correction) -> str:
    if correction.current is None:
        return "no-bgp-peers"
    parts = differences(correction.current, correction.result or {**correction.current, "spec": {}})
    fields = " ".join(part.field for part in parts).lower()
    if correction.result is not None and "asnumber" in fields:
        return "wrong-as-number"
    return "no-bgp-peers" if "nodetonodemeshenabled" in fields else "wrong-bgp-peer"
