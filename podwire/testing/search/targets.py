"""Finds the targets of a ``chaos()`` block, under names that are the same in every run.

A schedule must replay in another run, where the pod ``web-5d9c-x2kq`` has another suffix.  So such
a pod is known by its workload, as ``deployment/web``, and by its number, as ``deployment/web#1``.

The test's own clients must keep running, or the test could not observe anything.  Unless
``targets=`` names them, their pods and nodes get only network faults.
"""

from __future__ import annotations

import itertools
from collections import Counter
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.node_base.core.fault_state import matches
from podwire.cluster.faults.checks import SERVERS, is_program, is_program_of
from podwire.cluster.faults.disruptions import has_ended, workload_of
from podwire.cluster.faults.planner import ROLLING
from podwire.cluster.faults.targets import available
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.fault_kinds import KINDS
from podwire.emulator.kube.client.resource import PODS, SERVICES
from podwire.emulator.net.faults import CRASH, DNS, MACHINE, Impairment
from podwire.emulator.net.topology import Topology
from podwire.testing.search.core.generator import DISRUPTIONS, NEED_MACHINES, Targets

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.net.faults import Target
    from podwire.testing.cluster_faults import ClusterFaults

# The pods of namespaces with this prefix are not the user's.
SYSTEM_PREFIX: Final = "kube-"


def key_of(obj: Object) -> tuple[str, str]:
    """Return an object's namespace and name."""
    return obj["metadata"]["namespace"], obj["metadata"]["name"]


def is_live(pod: Object) -> bool:
    """Return whether a pod has a node, and has neither ended nor been deleted."""
    is_leaving = has_ended(pod) or "deletionTimestamp" in pod["metadata"]
    return bool(pod["spec"].get("nodeName")) and not is_leaving


def is_replaced(pod: Object) -> bool:
    """Return whether a workload keeps another pod running if this one is deleted."""
    workload = workload_of(pod)
    return workload is not None and workload.kind != "job"


def stable_name(pod: Object, machines: Collection[str]) -> str:
    """Return the pod's name for a fault, or its workload's if the pod's has a random suffix."""
    namespace, name = key_of(pod)
    workload = workload_of(pod)
    if workload and workload.kind != "statefulset":
        name = f"{workload.kind}/{workload.name}"
    if namespace != "default":
        return f"{namespace}/{name}"
    # Without the prefix, the name would mean the machine or the program.
    if name in machines or name in SERVERS or is_program(name):
        return f"pod/{name}"
    return name


class _Pod(NamedTuple):
    """What the choice of targets needs to know about a live pod."""

    obj: Object
    # Its stable name, and the machine that runs it.
    name: str
    node: str
    # A stable name that means no other pod.
    own_name: str
    is_system: bool
    # Whether it runs one of the test's clients, which are not part of the application.
    is_client: bool


class _Selection(NamedTuple):
    """What ``targets=`` selects, or what is selected by default."""

    pods: Sequence[_Pod]
    # The machines that get link faults, and those that can be stopped.
    nodes: Sequence[str]
    machines: Sequence[str]
    # The routers whose links to other routers get faults.
    routers: Sequence[str]
    # The system programs, such as ``dns``.
    programs: Sequence[str] = ()


async def find_targets(
    cluster: ClusterFaults, names: Sequence[str] | None, kinds: Collection[str] | None
) -> tuple[Targets, str]:
    """Return the targets, and a node for the test's clients; raises UsageError.

    ``names`` and ``kinds`` are the block's ``targets=`` and ``faults=``.
    """
    kinds = kinds or ()
    all_pods = await _live_pods(cluster)
    load = Counter(pod.node for pod in all_pods if not pod.is_system)
    client_nodes = {pod.node for pod in all_pods if pod.is_client}
    if names is None:
        selection = _default_selection(cluster, all_pods, load, client_nodes)
    else:
        selection = await _named_selection(cluster, names, all_pods)
        if not selection.machines and not NEED_MACHINES.isdisjoint(kinds):
            # A power-off needs machines, so it applies to the nodes of the named pods.
            pod_nodes = {pod.node for pod in selection.pods}
            selection = selection._replace(machines=sorted(pod_nodes - client_nodes))

    selection = selection._replace(pods=_named_exactly(selection.pods, all_pods))
    sizes = Counter(pod.name for pod in selection.pods)
    replicas = [pod.own_name for pod in selection.pods if sizes[pod.name] > 1]
    servers = _servers(cluster, selection.pods)
    programs = _stoppable_programs(selection, names or ())
    drainable = _drainable_nodes(cluster, selection, is_named=bool(names))
    disruptions = _disruptions(kinds, selection.pods, all_pods, drainable)
    replays_disruption = any(step.fault in DISRUPTIONS for step in cluster._chaos.replay or ())
    # A pod in the network of its host has no links of its own.
    pod_counts = Counter(
        pod.name for pod in selection.pods if not pod.obj["spec"].get("hostNetwork")
    )
    targets = Targets(
        pods=tuple(sorted(pod_counts)),
        nodes=tuple(selection.nodes),
        peers=cluster.nodes,
        groups=tuple(sorted(name for name, count in pod_counts.items() if count > 1)),
        programs=tuple(programs),
        machines=tuple(selection.machines),
        has_dns=cluster.has_dns and (names is None or DNS in names or "dns" in kinds),
        hosts=_hosts(
            cluster, all_pods, programs, pods_move=bool(disruptions) or replays_disruption
        ),
        uplinks=_uplinks(cluster._machines.initial_status, selection.routers),
        disruptions=disruptions,
        unlinked=_unlinked(cluster._machines.initial_status),
        replicas=tuple(sorted(replicas)),
        servers=frozenset(name for pod in servers for name in (pod.name, pod.own_name)),
    )
    never_stopped = [node for node in cluster.nodes if node not in selection.machines]
    return targets, min(never_stopped, key=lambda node: load[node], default="")


async def _live_pods(cluster: ClusterFaults) -> list[_Pod]:
    objects = (await cluster._api.client.list(PODS)).items
    replicas = cluster._machines.replicas
    replicas.update(objects)
    machines = (*cluster.nodes, *cluster.clients, *cluster.routers)
    # A Node object can have another name than its machine.
    machine_of = {cluster._machines.node_name(node): node for node in cluster.nodes}
    pods = []
    for obj in filter(is_live, objects):
        node_name = str(obj["spec"]["nodeName"])
        pods.append(
            _Pod(
                obj=obj,
                name=stable_name(obj, machines),
                node=machine_of.get(node_name, node_name),
                own_name=replicas.name_of(obj) or stable_name(obj, machines),
                is_system=obj["metadata"]["namespace"].startswith(SYSTEM_PREFIX),
                is_client=key_of(obj) in cluster._chaos.client_pods,
            )
        )
    return pods


def _named_exactly(selected: Sequence[_Pod], all_pods: Sequence[_Pod]) -> list[_Pod]:
    """Rename the pods whose workload's name would include a client, or a pod that is no target."""
    allowed = {pod.own_name for pod in selected if not pod.is_client}
    sizes = Counter(pod.name for pod in all_pods)
    mixed = {pod.name for pod in all_pods if pod.own_name not in allowed and sizes[pod.name] > 1}
    return [pod._replace(name=pod.own_name) if pod.name in mixed else pod for pod in selected]


def _default_selection(
    cluster: ClusterFaults, all_pods: Sequence[_Pod], load: Counter[str], client_nodes: set[str]
) -> _Selection:
    """Select the user's pods, their nodes and the routers; ``load`` counts these pods by node."""
    pods = [pod for pod in all_pods if not pod.is_system]
    if not pods:
        raise UsageError(
            "chaos: the cluster has no pods of yours; start them before the block, or name "
            "nodes with targets="
        )
    # Without any client yet, one node keeps running for those that the test opens in the block.
    spared = client_nodes or {min(cluster.nodes, key=lambda node: load[node])}
    # A router without BGP would lose the routes that the test has added.
    all_routers = cluster._machines.initial_status["routers"]
    routers = [router["name"] for router in all_routers if router["bird_ctl"]]
    return _Selection(
        pods=pods,
        nodes=sorted(load) if len(cluster.nodes) > 1 else [],
        machines=[*sorted(load.keys() - spared), *routers],
        routers=routers,
    )


async def _named_selection(
    cluster: ClusterFaults, names: Sequence[str], all_pods: Sequence[_Pod]
) -> _Selection:
    """Select the pods, machines and system programs that ``targets=`` names."""
    client = cluster._api.client
    injector = await cluster._machines.injector(client)
    injector.number_replicas_in(cluster._machines.replicas)
    services = (await client.list(SERVICES)).items
    selectors = {key_of(service): service["spec"].get("selector") for service in services}

    def selector_of(service: Target) -> Mapping[str, str] | None:
        return selectors.get((service.namespace, service.name))

    pods: dict[tuple[str, str], _Pod] = {}
    machines: set[str] = set()
    programs: set[str] = set()
    for name in names:
        # Planning a fault resolves a name as all subcommands do, and injects nothing.
        try:
            if is_program_of(name, (*cluster.nodes, *cluster.routers)):
                await injector.plan_process(name, KINDS[CRASH])
                programs.add(name)
                continue
            link = await injector.plan_link(name, None, Impairment(loss=100))
        except UsageError as error:
            raise _target_error(error, cluster, all_pods) from None
        for target in link.near:
            if target.kind == MACHINE:
                machines.add(target.name)
                continue
            matching = [pod for pod in all_pods if matches(target, pod.obj, selector_of)]
            if not matching:
                raise UsageError(f"chaos: targets: {name} has no running pod; wait for it first")
            for pod in matching:
                pods[key_of(pod.obj)] = pod
    return _Selection(
        pods=[*pods.values()],
        nodes=sorted(machines),
        machines=sorted(machines),
        routers=sorted(machines.intersection(cluster.routers)),
        programs=sorted(programs),
    )


def _target_error(
    error: UsageError, cluster: ClusterFaults, all_pods: Sequence[_Pod]
) -> UsageError:
    """Reword the error of a planned fault as one of ``targets=``, with the names of the pods."""
    _, _, without_prefix = str(error).partition(": ")
    text = without_prefix or str(error)
    if text.startswith("unknown name"):
        pod_names = {stable_name(pod.obj, cluster.nodes) for pod in all_pods}
        own_names = sorted(name for name in pod_names if not name.startswith(SYSTEM_PREFIX))
        text = text.replace("(available: ", f"(available: {available([*own_names, DNS])}, ")
    return UsageError(f"chaos: targets: {text}")


def _servers(cluster: ClusterFaults, pods: Sequence[_Pod]) -> list[_Pod]:
    """Return the pods that have a port."""
    # Services are not consulted: one more API request would shift the timing of stored replays.
    listening = {place[:2] for place, replica in cluster._served.items() if replica.has_port}
    for program in cluster._host_programs:
        if program.port is not None:
            listening.add((program.pod.namespace, program.pod.name))
    return [
        pod
        for pod in pods
        if key_of(pod.obj) in listening
        or any(container.get("ports") for container in pod.obj["spec"]["containers"])
    ]


def _stoppable_programs(selection: _Selection, names: Collection[str]) -> list[str]:
    """Return the pods and programs that can crash or hang; a client only if it is named itself."""
    pod_names = {pod.name for pod in selection.pods if not pod.is_client or pod.name in names}
    return sorted([*selection.programs, *pod_names])


def _hosts(
    cluster: ClusterFaults, all_pods: Sequence[_Pod], programs: Sequence[str], *, pods_move: bool
) -> frozenset[tuple[str, str]]:
    """Return the pairs of a pod or program and a machine that may run it during the block."""
    hosts: set[tuple[str, str]] = set()
    for pod in all_pods:
        hosts.update([(pod.name, pod.node), (pod.own_name, pod.node)])
        if pods_move and is_replaced(pod.obj):
            # A replacement can run on any node.
            hosts.update(itertools.product([pod.name, pod.own_name], cluster.nodes))
    for program in (DNS, *filter(is_program, programs)):
        # A name such as node-0/kubelet has its machine, and one such as dns means all nodes.
        machine, slash, _ = program.partition("/")
        if not slash:
            hosts.update(itertools.product([program], cluster.nodes))
        elif machine in (*cluster.nodes, *cluster.routers):
            hosts.add((program, machine))
    return frozenset(hosts)


def _drainable_nodes(cluster: ClusterFaults, selection: _Selection, *, is_named: bool) -> set[str]:
    """Return the nodes that ``targets=`` names, or else those whose pods would move elsewhere."""
    named_nodes = set(selection.nodes).intersection(cluster.nodes)
    if is_named and named_nodes:
        return named_nodes
    if len(cluster.nodes) < 2:
        return set()
    return {pod.node for pod in selection.pods if is_replaced(pod.obj) and not pod.is_client}


def _disruptions(
    kinds: Collection[str], selected: Sequence[_Pod], all_pods: Sequence[_Pod], drainable: set[str]
) -> tuple[tuple[str, str], ...]:
    """Return each disruption among ``kinds`` with each name that it can take.

    Raises UsageError if a disruption has no such name.
    """
    # A name must not include a client of the test, or a pod that is no target.
    allowed = {key_of(pod.obj) for pod in selected if not pod.is_client}
    protected = [pod for pod in all_pods if key_of(pod.obj) not in allowed]
    protected_names = {name for pod in protected for name in (pod.name, pod.own_name)}
    protected_workloads = {workload_of(pod.obj) for pod in protected}

    deletable, restartable = set(), set()
    for pod in selected:
        if is_replaced(pod.obj) and pod.name not in protected_names:
            deletable.add(pod.name)
        workload = workload_of(pod.obj)
        if workload and workload.kind in ROLLING and workload not in protected_workloads:
            restartable.add(workload.argument)
    names_by_kind = {"delete_pod": deletable, "rollout_restart": restartable, "drain": drainable}

    pairs: list[tuple[str, str]] = []
    for kind in kinds:
        if kind not in names_by_kind:
            continue
        if not names_by_kind[kind]:
            message = (
                f"chaos: the fault {kind!r} needs a target whose pods are replaced, such as a "
                "Deployment without sessions"
            )
            if kind == "drain":
                message += ", and two nodes"
            raise UsageError(message)
        pairs += itertools.product([kind], sorted(names_by_kind[kind]))
    return tuple(pairs)


def _unlinked(status: ClusterStatus) -> frozenset[tuple[str, str]]:
    """Return the pairs of nodes without a two-way link, in both orders."""
    graph = Topology.from_json(status["topology"]).graph
    if graph is None:
        return frozenset()
    return frozenset((node, peer) for node in graph.names for peer in graph.unlinked_from(node))


def _uplinks(status: ClusterStatus, selected: Collection[str]) -> tuple[tuple[str, str], ...]:
    """Return the pairs of neighboring routers of which at least one is among ``selected``."""
    routers = {router["name"] for router in status["routers"]}
    pairs = set()
    for link in status["links"]:
        if link["kind"] != "link":
            continue
        router_ends = [end for end in link["ends"] if end in routers]
        for one, other in itertools.combinations(router_ends, 2):
            if one in selected or other in selected:
                pairs.add((one, other))
    return tuple(sorted(pairs))
