"""Finds the targets of a ``chaos()`` block, under names that are the same in every run."""

from __future__ import annotations

import itertools
from collections import Counter
from typing import TYPE_CHECKING, Final

from podwire.agents.node.core.fault_state import matches
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.fault_kinds import KINDS
from podwire.emulator.cluster.faults.checks import SERVERS, is_program
from podwire.emulator.cluster.faults.disruptions import has_ended, workload_of
from podwire.emulator.cluster.faults.planner import ROLLING
from podwire.emulator.cluster.faults.targets import available
from podwire.emulator.kube.client.resource import PODS, SERVICES
from podwire.emulator.net.faults import CRASH, DNS, MACHINE, Impairment
from podwire.emulator.testing.search.core.generator import DISRUPTIONS, NEED_MACHINES, Targets

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Mapping, Sequence

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.testing.cluster_faults import ClusterFaults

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
    return (workload := workload_of(pod)) is not None and workload.kind != "job"


def stable_name(pod: Object, machines: Collection[str]) -> str:
    """Return the pod's name for a fault, or its workload's if the pod's has a random suffix."""
    namespace, name = key_of(pod)
    if (workload := workload_of(pod)) and workload.kind != "statefulset":
        name = f"{workload.kind}/{workload.name}"
    if namespace != "default":
        return f"{namespace}/{name}"
    return f"pod/{name}" if name in (*machines, *SERVERS) or is_program(name) else name


async def find_targets(
    cluster: ClusterFaults, names: Sequence[str] | None, kinds: Collection[str] | None
) -> tuple[Targets, str]:
    """Return the targets, and a node for the test's clients; raises UsageError."""
    everything = [pod for pod in (await cluster._api.client.list(PODS)).items if is_live(pod)]
    hosts = {cluster._machines.node_name(node): node for node in cluster.nodes}

    def node_of(pod: Object) -> str:
        return hosts.get(pod["spec"]["nodeName"], str(pod["spec"]["nodeName"]))

    def name_of(pod: Object) -> str:
        return stable_name(pod, (*cluster.nodes, *cluster.clients, *cluster.routers))

    clients = cluster._chaos.client_pods
    own = [pod for pod in everything if not key_of(pod)[0].startswith(SYSTEM_PREFIX)]
    # The test's clients must survive: they are not part of the application.
    spared = {node_of(pod) for pod in everything if key_of(pod) in clients}
    load = Counter(map(node_of, own))
    status = cluster._machines.initial_status
    programs: list[str] = []
    if names is None:
        pods = own
        if not pods:
            raise UsageError(
                "chaos: the cluster has no pods of yours; start them before the block, or name "
                "nodes with targets="
            )
        spared = spared or {min(cluster.nodes, key=lambda node: load[node])}
        nodes = sorted(load) if len(cluster.nodes) > 1 else []
        # A router without BGP would lose the routes that the test has added.
        routers = [each["name"] for each in status["routers"] if each["bird_ctl"]]
        machines = [*sorted(load.keys() - spared), *routers]
    else:
        pods, nodes, programs = await _named(cluster, names, everything)
        machines, routers = nodes, [each for each in nodes if each in cluster.routers]
        if not machines and not NEED_MACHINES.isdisjoint(kinds or ()):
            machines = sorted({*map(node_of, pods)} - spared)
    linked = Counter(name_of(pod) for pod in pods if not pod["spec"].get("hostNetwork"))
    programs += {name_of(pod) for pod in pods if key_of(pod) not in clients}
    programs += {*(names or ())} & {*map(name_of, pods)} - {*programs}
    pairs = {(name_of(pod), node_of(pod)) for pod in everything}
    pairs |= {
        (program, node)
        for program in (DNS, *filter(is_program, programs))
        for node in (cluster.nodes if "/" not in program else (*cluster.nodes, *cluster.routers))
        if "/" not in program or program.startswith(f"{node}/")
    }
    drained = [node for node in nodes if node in cluster.nodes] if names else []
    if not drained and len(cluster.nodes) > 1:
        drained = [node_of(pod) for pod in pods if is_replaced(pod) and key_of(pod) not in clients]
    disruptions = _disruptions(kinds or (), pods, everything, clients, drained, name_of)
    if disruptions or any(step.fault in DISRUPTIONS for step in cluster._chaos.replay or ()):
        # A replacement can run on any node.
        moving = [name_of(pod) for pod in everything if is_replaced(pod)]
        pairs |= {*itertools.product(moving, cluster.nodes)}
    targets = Targets(
        pods=tuple(sorted(linked)),
        nodes=tuple(nodes),
        peers=cluster.nodes,
        groups=tuple(sorted(name for name, count in linked.items() if count > 1)),
        programs=tuple(sorted(programs)),
        machines=tuple(machines),
        has_dns=cluster.has_dns and (names is None or DNS in names or "dns" in (kinds or ())),
        hosts=frozenset(pairs),
        uplinks=_uplinks(status, routers),
        disruptions=disruptions,
    )
    safe = [node for node in cluster.nodes if node not in machines]
    return targets, min(safe, key=lambda node: load[node], default="")


def _disruptions(
    kinds: Collection[str],
    pods: Sequence[Object],
    everything: Sequence[Object],
    clients: Collection[tuple[str, str]],
    drained: Collection[str],
    name_of: Callable[[Object], str],
) -> tuple[tuple[str, str], ...]:
    """Return the names that each disruption among ``kinds`` can take; raises UsageError."""
    chosen = {*map(key_of, pods)} - {*clients}
    # A name must not include a client of the test, or a pod that is no target.
    others = [pod for pod in everything if key_of(pod) not in chosen]
    workloads = {*map(workload_of, pods)} - {*map(workload_of, others)}
    found = {
        "delete_pod": {*map(name_of, filter(is_replaced, pods))} - {*map(name_of, others)},
        "rollout_restart": {each.argument for each in workloads if each and each.kind in ROLLING},
        "drain": {*drained},
    }
    for kind in kinds:
        if kind in found and not found[kind]:
            raise UsageError(
                f"chaos: the fault {kind!r} needs a target whose pods are replaced, such as a "
                f"Deployment without sessions{', and two nodes' if kind == 'drain' else ''}"
            )
    return tuple((kind, name) for kind in kinds for name in sorted(found.get(kind, ())))


def _uplinks(status: ClusterStatus, routers: Collection[str]) -> tuple[tuple[str, str], ...]:
    """Return the pairs of neighboring routers of which at least one is among ``routers``."""
    known = {each["name"] for each in status["routers"]}
    pairs = (
        pair
        for link in status["links"]
        if link["kind"] == "link"
        for pair in itertools.combinations([end for end in link["ends"] if end in known], 2)
    )
    return tuple(sorted({pair for pair in pairs if any(end in routers for end in pair)}))


async def _named(
    cluster: ClusterFaults, names: Sequence[str], everything: Sequence[Object]
) -> tuple[list[Object], list[str], list[str]]:
    """Return the pods, the machines and the system programs that ``targets=`` names."""
    client = cluster._api.client
    injector = await cluster._machines.injector(client)
    selectors: Mapping[tuple[str, str], Mapping[str, str]] = {
        key_of(each): each["spec"].get("selector") for each in (await client.list(SERVICES)).items
    }
    pods: dict[tuple[str, str], Object] = {}
    machines: set[str] = set()
    programs: set[str] = set()
    for name in names:
        try:
            if is_program(name):
                await injector.plan_process(name, KINDS[CRASH])
                programs.add(name)
                continue
            link = await injector.plan_link(name, None, Impairment(loss=100))
        except UsageError as error:
            text = str(error).partition(": ")[2] or str(error)
            if text.startswith("unknown name"):
                own = {stable_name(pod, cluster.nodes) for pod in everything}
                others = sorted(each for each in own if not each.startswith(SYSTEM_PREFIX))
                text = text.replace("(available: ", f"(available: {available([*others, DNS])}, ")
            raise UsageError(f"chaos: targets: {text}") from None
        for target in link.near:
            if target.kind == MACHINE:
                machines.add(target.name)
                continue
            found = [
                pod
                for pod in everything
                if matches(target, pod, lambda each: selectors.get((each.namespace, each.name)))
            ]
            if not found:
                raise UsageError(f"chaos: targets: {name} has no running pod; wait for it first")
            pods |= {key_of(pod): pod for pod in found}
    return [*pods.values()], sorted(machines), sorted(programs)
