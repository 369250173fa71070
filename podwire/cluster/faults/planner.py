"""Turns the names and settings that users write into the faults of one cluster."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.agents import networks
from podwire.cluster.faults.checks import (
    SERVERS,
    check_has_link,
    check_impairment,
    check_incident,
    check_process_fault,
    is_program_of,
)
from podwire.cluster.faults.targets import (
    Resolver,
    UnknownTargetError,
    available,
    readings,
    split_names,
)
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.host.control.supervisor_messages import (
    describe_outage,
    machines_of,
    outages_of,
)
from podwire.emulator.net.fault_settings import impairment_of, parse_setting
from podwire.emulator.net.faults import (
    DNS,
    DNS_PODS,
    KUBE_PROXY,
    KUBELET,
    LATER_NODES,
    MACHINE,
    POD,
    SERVICE,
    SLOW,
    SPEAKER,
    Impairment,
    Incident,
    LinkFault,
    ProcessFault,
    Target,
    machine,
    machine_faults,
    machine_links,
    machines,
)
from podwire.emulator.net.topology import Topology

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.agents.node_base.fault_store import Faults, FaultStore
    from podwire.cluster.faults.endpoints import Endpoints
    from podwire.cluster.faults.replica_numbers import ReplicaNumbers
    from podwire.cluster.faults.targets import Listings, ListObjects
    from podwire.emulator.base.fault_kinds import FaultKind
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, ComponentStatus
    from podwire.emulator.net.faults import Fault

# The only daemon of a router.
ROUTER_DAEMON: Final = "bird"
# The workloads that have rollouts.
ROLLING: Final = ("deployment", "statefulset", "daemonset")


def entries_of(status: ClusterStatus) -> list[ComponentStatus]:
    """Return the entries of all machines in a status document, the nodes first."""
    return [*machines_of(status), *(status[name] for name in SERVERS)]


def host_of(status: ClusterStatus, name: str) -> str:
    """Return the machine whose link carries a machine's packets: a server may run on a node."""
    ip = next((status[server].get("ip") for server in SERVERS if server == name), None)
    hosts = (node["name"] for node in status["nodes"] if ip and ip in _addresses(node))
    return next(hosts, name)


def _addresses(machine: ComponentStatus) -> list[str]:
    return [machine["ip"], *(each.partition("/")[0] for each in machine.get("addresses", ()))]


class Planner:
    """Plans and selects the faults of the cluster that ``status`` describes; changes nothing."""

    def __init__(self, status: ClusterStatus, store: FaultStore, list_objects: ListObjects) -> None:
        self._status = status
        self._store = store
        self._machines = [each["name"] for each in entries_of(status)]
        # The machine of each Node object, by that object's name.
        self._hosts = {each.get("node_name"): each["name"] for each in status["nodes"]}
        self._routers = {each["name"]: each for each in status["routers"]}
        # The machines of each zone and rack, with their routers.
        self._groups: dict[str, list[str]] = {}
        for each in entries_of(status):
            for group in dict.fromkeys((each.get("zone"), each.get("rack"))):
                if group and group not in self._machines:
                    self._groups.setdefault(group, []).append(each["name"])
        self._resolver = Resolver(self.places, list_objects)
        # The faults of whole machines, which the store does not have, by machine.
        self._failed = {fault.machine: fault for fault in machine_faults(entries_of(status))}
        self._resolver.is_api_down = self._is_api_down
        self._remembers = False

    def remember_in(self, listings: Listings) -> None:
        """Keep the objects here, so that later injectors find pods without the API server."""
        self._resolver.remembered, self._remembers = listings, True

    def number_replicas_in(self, replicas: ReplicaNumbers) -> None:
        """Keep the numbers of pods here, so that they are the same for later injectors."""
        self._resolver.replicas = replicas

    @property
    def places(self) -> list[str]:
        """The names of the machines, zones and racks."""
        return [*self._machines, *self._groups]

    def members(self, name: str) -> list[str]:
        """Return the machines of a zone or rack; any other name stands for itself."""
        return self._groups.get(name, [name])

    def is_machine(self, name: str) -> bool:
        """Return whether a name is that of a machine or its Node object."""
        return self._by_host_name(name) in self._machines

    async def pods_of(self, targets: Sequence[Target]) -> list[Mapping[str, Any]]:
        """Return the pods that targets name, or that run on the machines among them."""
        found = []
        for target in targets:
            if target.kind != MACHINE:
                found += await self._resolver.pods_of(target)
                continue
            for node, name in self._hosts.items():
                if node and name == target.name:
                    found += await self._resolver.pods_on(node)
        return found

    async def endpoints(self) -> Endpoints:
        """Return all Services and pods; while the API server is down, those seen last."""
        from podwire.cluster.faults.endpoints import Endpoints

        return Endpoints(await self._resolver.objects(SERVICE), await self._resolver.objects(POD))

    def check_reachable(self, name: str) -> None:
        """Raise PodwireError if the name is that of a node or server on a lost machine."""
        for each in entries_of(self._status):
            if "lost" in each and each["name"] == self._by_host_name(name):
                raise PodwireError(f"{name} is unreachable: {each['lost']}")

    def check_in_service(self, name: str) -> None:
        """Raise UsageError if the name is that of a separately started component with an outage."""
        if outage := outages_of(self._status).get(name):
            raise UsageError(describe_outage(name, outage))

    def _stops_api(self, fault: Fault) -> bool:
        """Return whether a fault stops the control plane or etcd, or cuts all its links."""
        hosts = {*SERVERS, *(host_of(self._status, name) for name in SERVERS)}
        if isinstance(fault, LinkFault):
            is_isolation = not fault.far and fault.impairment.loss == 100
            return is_isolation and not {*machines(*hosts)}.isdisjoint(fault.near)
        is_down = isinstance(fault, ProcessFault) and not fault.program and fault.kind != SLOW
        return is_down and fault.machine in SERVERS

    def _is_api_down(self) -> bool:
        return "lost" in self._status["controlplane"] or any(map(self._stops_api, self.faults()))

    def stalled_nodes(self) -> set[str]:
        """Return the nodes whose kube-proxy a stored fault keeps from following the API server."""
        stored = self._store.read()[1]
        server = machine(host_of(self._status, "controlplane"))
        cuts = [link for link in machine_links(stored) if link.impairment.loss == 100]
        stopped = {
            fault.machine
            for fault in stored
            if isinstance(fault, ProcessFault) and fault.program == KUBE_PROXY and not fault.delay_s
        }
        return stopped | {
            name
            for name in (node["name"] for node in self._status["nodes"])
            for cut in cuts
            if cut.affects(machine(name), server) or cut.affects(server, machine(name))
        }

    def faults(self) -> Faults:
        """Return all faults: those of links and programs, then those of machines."""
        return (*self._store.read()[1], *self._failed.values())

    async def plan(
        self, kind: FaultKind, name: str, far: str | None = None, /, **options: Any
    ) -> Faults:
        """Return the faults for the arguments of a kind's method; raises UsageError.

        For an action, the result only names its two ends.  For a disruption, it is empty.
        """
        given = dict(kind.defaults) | options
        given = {option: parse_setting(option, value) for option, value in given.items()}
        namespace = given.get("namespace", "default")
        match kind.shape:
            case "link":
                impairment, one_way = impairment_of(given), given.get("one_way", False)
                link = self.plan_link(name, far, impairment, one_way=one_way, namespace=namespace)
                return (await link,)
            case "process":
                delay_s, one = given.get("delay", 0), given.get("one", False)
                return await self.plan_process(name, kind, delay_s, namespace=namespace, one=one)
            case "incident":
                return self.plan_incident(name, given.get("nodes"), given["probability"])
            case "action":
                return (await self.plan_action(kind, name, far, namespace),)
            case "disruption":
                await self.plan_disruption(kind, name, namespace)
                return ()

    async def plan_disruption(self, kind: FaultKind, name: str, namespace: str) -> Target:
        """Return the Node object or the pods that a disruption names; raises UsageError."""
        if kind.machines_only:
            nodes = {own: host for host, own in self._hosts.items() if host}
            if (node := nodes.get(self._by_host_name(name.removeprefix("node/")))) is None:
                raise UsageError(f"{kind}: unknown node {name!r} (available: {available(nodes)})")
            return Target(MACHINE, node)
        target = await self._resolver.resolve_pods(name, namespace)
        if target is None and name not in self.places:
            unknown = await self._resolver.unknown(name, readings(name, namespace))
            raise UnknownTargetError(f"{kind}: {unknown}", name)
        if target is None or (kind.name == "rollout_restart" and target.kind not in ROLLING):
            wanted = "pods" if kind.name == "delete_pod" else " or ".join(ROLLING)
            raise UsageError(f"{kind}: expected {wanted}, such as deployment/web, got {name!r}")
        return target

    async def plan_link(
        self,
        near: str,
        far: str | None,
        impairment: Impairment,
        *,
        one_way: bool = False,
        namespace: str = "default",
    ) -> LinkFault:
        """Return the fault between two comma-separated lists of targets; raises UsageError."""
        check_impairment(impairment)
        first = await self._side(near, namespace)
        second = [] if far is None else await self._side(far, namespace)
        one, two = self._ends(first, second, impairment), self._ends(second, first, impairment)
        # The pods of one workload or selector can be separated from each other.
        if both := [each for each in one if each in two and each.kind in (MACHINE, POD)]:
            raise UsageError(f"link: {both[0]} is on both sides of the link")
        fault = LinkFault(one, two, impairment, one_way)
        if impairment.port and not fault.involves_pods:
            raise UsageError(
                "link: a port needs pods on at least one side; name a pod, or omit the port"
            )
        if two and all(each.kind == MACHINE and each.name in SERVERS for each in fault.targets):
            raise UsageError(
                "link: traffic between controlplane and etcd is not emulated; use "
                f"'{suggest('hang', 'etcd')}' to make etcd unresponsive"
            )
        if "graph" in self._status["topology"]:
            check_has_link(fault, Topology.from_json(self._status["topology"]))
        return fault

    async def plan_action(
        self, kind: FaultKind, near: str, far: str | None, namespace: str
    ) -> LinkFault:
        """Return the two ends of the connections that an action affects; raises UsageError."""
        try:
            link = await self.plan_link(near, far, Impairment(loss=100), namespace=namespace)
        except UsageError as error:
            error.args = (str(error).replace("link: ", f"{kind}: ", 1),)
            raise
        for target in link.targets:
            if target.kind == MACHINE and target.name in SERVERS:
                raise UsageError(
                    f"{kind}: not emulated for {target}; 'crash' resets a server's connections"
                )
        return link

    async def _side(self, text: str, namespace: str) -> list[Target]:
        found = [await self._resolver.resolve(name, namespace) for name in self._names(text)]
        if not found:
            raise UsageError(
                f"link: unknown name {text!r} (available: {available(self._machines)})"
            )
        named = [each for each in found if each.kind == MACHINE]
        if named and len(named) < len(found):
            raise UsageError(
                f"link: {named[0].name!r} is a node or server, but other names on its side are "
                "pods; do not mix them on one side"
            )
        return found

    def _ends(
        self, side: Sequence[Target], other: Sequence[Target], impairment: Impairment
    ) -> tuple[Target, ...]:
        """Return the targets of one side, with the machines in place of each zone and rack.

        A cut takes all of them.  Any other fault must affect a packet only once, so it takes their
        routers if the ``other`` side names only routers, and otherwise their nodes.
        """
        faces_routers = bool(other) and all(
            each.kind == MACHINE and each.name in self._routers for each in other
        )
        found: list[Target] = []
        for target in side:
            meant = self._at_link(target)
            if target.name in self._groups and impairment.loss != 100:
                chosen = (each for each in meant if (each.name in self._routers) == faces_routers)
                meant = (*chosen,) or meant
            found += meant
        return tuple(dict.fromkeys(found))

    def _by_host_name(self, name: str) -> str:
        """Replace the name of a Node object, such as an address, by its machine's name."""
        return "/".join(part and self._hosts.get(part, part) for part in name.split("/"))

    def _names(self, text: str) -> list[str]:
        return [*map(self._by_host_name, split_names(text))]

    def _at_link(self, target: Target) -> tuple[Target, ...]:
        """Replace a zone or rack by its machines, and a server by the node that it runs on."""
        if target.kind != MACHINE:
            return (target,)
        return machines(*self._groups.get(target.name, [host_of(self._status, target.name)]))

    async def plan_process(
        self,
        name: str,
        kind: FaultKind,
        delay_s: float = 0,
        *,
        namespace: str = "default",
        one: bool = False,
    ) -> tuple[ProcessFault, ...]:
        """Return the faults that let machines, a program or pods fail; raises UsageError.

        With ``one``, a single pod of a workload, Service or selector fails.
        """
        check_process_fault(name, kind, delay_s)
        name = self._by_host_name(name)
        if name.startswith("node/") and name.removeprefix("node/") in self._machines:
            name = name.removeprefix("node/")
        if name not in self.places:
            self.check_in_service(name)  # a stopped node
        if one and (name in self.places or is_program_of(name, self._machines)):
            raise UsageError(f"{kind}: 'one' selects one of several pods, but {name} is not a pod")
        if name in self.places:
            for each in self.members(name):
                self.check_reachable(each)
                # Otherwise the machines before it would fail, and the others would not.
                if each != name and each in self._failed:
                    raise UsageError(f"{kind} {name}: {self._failed[each].with_remedy()}")
            return tuple(
                ProcessFault(kind.name, each, delay_s=delay_s) for each in self.members(name)
            )
        nodes = [each["name"] for each in self._status["nodes"] if each.get("node_name", True)]
        network = self._status.get("network", "")
        has_units = network in networks.NAMES or networks.is_file(network)
        units = networks.find(network).units if has_units else ()
        daemons = (KUBELET, KUBE_PROXY, *units, SPEAKER)
        places = {DNS: [""], KUBE_PROXY: nodes}
        places |= {f"{node}/{daemon}": [node] for node in nodes for daemon in daemons}
        speakers = [router for router, each in self._routers.items() if each.get("bird_ctl")]
        places |= {f"{router}/{ROUTER_DAEMON}": [router] for router in speakers}
        if name not in places:
            node, _, daemon = name.partition("/")
            if node in self._routers:
                why = f"available: {ROUTER_DAEMON}" if node in speakers else "it has bgp: false"
                raise UsageError(f"{kind}: the router {node} has no daemon {daemon!r} ({why})")
            if node in nodes:
                raise UsageError(
                    f"{kind}: {node} has no daemon {daemon!r} with the network {network} "
                    f"(available: {available(daemons)})"
                )
            known = available([*self._machines, KUBE_PROXY, DNS])
            hint = ""
            if name in daemons or (name == ROUTER_DAEMON and speakers):
                hint = f"; name its node too, as in NODE/{name}"
            if not hint:
                pods = await self._failing_pods(name, kind, namespace, one=one)
                return (ProcessFault(kind.name, "", POD, delay_s, pods),)
            raise UsageError(f"{kind}: unknown name {name!r} (available: {known}){hint}")
        if name == DNS and not await self._resolver.exists(DNS_PODS):
            raise UnknownTargetError(
                f"{kind}: no cluster DNS pod is running; see 'kubectl get pods -A'"
            )
        program = name.rpartition("/")[2]
        return tuple(ProcessFault(kind.name, node, program, delay_s) for node in places[name])

    async def _failing_pods(
        self, name: str, kind: FaultKind, namespace: str, *, one: bool
    ) -> Target:
        """Return the pods that a process fault names; raises UsageError."""
        # It imports the Kubernetes client, which a command that names only machines does not need.
        from podwire.emulator.kube.client.pod_references import rank

        resolver = self._resolver
        target = await resolver.resolve_pods(name, namespace)
        if target is None:
            unknown = await resolver.unknown(name, readings(name, namespace), (KUBE_PROXY, DNS))
            raise UnknownTargetError(f"{kind}: {unknown}", name)
        pods = await resolver.pods_of(target)
        is_idle = all(pod.get("status", {}).get("phase") in ("Succeeded", "Failed") for pod in pods)
        if is_idle and (one or not await resolver.is_kept_running(target)):
            state = "has finished; no container runs" if pods else "has no pods"
            raise UnknownTargetError(f"{kind}: {name} {state}", name)
        if kind.machines_only:
            hosts = {self._by_host_name(pod["spec"].get("nodeName") or "") for pod in pods} - {""}
            raise UsageError(
                f"{kind} applies only to nodes, controlplane and etcd; use 'crash' or 'hang' for "
                f"{name}, or power off {available(sorted(hosts)) or 'its node'}, where it runs"
            )
        if one:
            pods = [min(pods, key=rank)]
            target = Target(POD, pods[0]["metadata"]["name"], target.namespace)
        for pod in pods:
            is_system = target.namespace.startswith("kube-")
            if pod["spec"].get("hostNetwork") and (not kind.stops or is_system):
                raise UsageError(
                    f"{kind}: pod {pod['metadata']['name']!r} uses its node's network "
                    "(hostNetwork); name the node, a server, or a daemon as NODE/DAEMON instead"
                )
        return target

    def plan_incident(self, name: str, nodes: str | None, probability: float) -> Faults:
        """Return an incident for each of the comma-separated nodes, or for all, also later ones.

        Raises UsageError.
        """
        check_incident(name, probability)
        known = [each["name"] for each in self._status["nodes"]]
        names = known if nodes is None else self._names(nodes) or [nodes]
        names = [
            node
            for each in names
            for node in [member for member in self.members(each) if member in known] or [each]
        ]
        for node in names:
            if node not in known:
                raise UsageError(f"incident: unknown node {node!r} (available: {available(known)})")
        later = [Incident(name, LATER_NODES, probability, tuple(known))] if nodes is None else []
        return (*(Incident(name, node, probability) for node in dict.fromkeys(names)), *later)

    def select(self, near: str, far: str | None = None, namespace: str = "default") -> Faults:
        """Return the active faults that name one of ``near``, or only those between two sides.

        Raises UsageError for a name that is neither a machine nor part of a fault.
        """
        faults = self.faults()
        processes = [fault for fault in faults if isinstance(fault, ProcessFault)]
        links = [fault for fault in faults if isinstance(fault, LinkFault)]
        incidents = [fault for fault in faults if isinstance(fault, Incident)]
        targets = [target for link in links for target in link.targets]
        targets += [each.pods for each in processes if each.pods is not None]
        known = [
            *self.places,
            *(each.name for each in incidents),
            *(each for p in processes if p.pods is None for each in (p.program, p.place)),
        ]

        def side(text: str) -> set[Target]:
            found: set[Target] = set()
            for name in self._names(text) or [text]:
                meant = {each for each in readings(name, namespace) if each in targets}
                if name in known:
                    meant.update(self._at_link(Target(MACHINE, name)))
                if not meant:
                    self.check_in_service(name)
                    names = available(dict.fromkeys([*known, *map(str, targets)]))
                    hint = ""
                    if "#" in name:
                        hint = "; a fault of one replica has the name of its pod"
                    elif any(each.pods and each.pods.kind == POD for each in processes):
                        hint = "; a fault that was injected with --one has the name of its pod"
                    raise UsageError(f"heal: unknown name {name!r} (available: {names}){hint}")
                found |= meant
            return found

        one = side(near)
        names = {each for name in self._names(near) for each in self.members(name)}
        if far is None:
            nodes = names & {each["name"] for each in self._status["nodes"]}
            return (
                *(link for link in links if not one.isdisjoint(link.targets)),
                *(
                    each
                    for each in processes
                    if (
                        each.pods in one
                        if each.pods
                        else names & {each.machine, each.program, each.place}
                    )
                ),
                *(
                    each
                    for each in incidents
                    if each.name in names or any(map(each.affects, nodes))
                ),
            )
        two = side(far)
        return tuple(
            link
            for link in links
            if link.far
            and any({*link.near} <= a and {*link.far} <= b for a, b in ((one, two), (two, one)))
        )
