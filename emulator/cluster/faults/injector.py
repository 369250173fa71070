"""The one code path that validates, adds and heals faults."""

from __future__ import annotations

import asyncio
import contextlib
import math
from typing import TYPE_CHECKING, Final, Protocol

from podwire.agents import networks
from podwire.agents.node.core.fault_state import FaultState, faults_message
from podwire.agents.node.fault_store import RESPONSE_TIMEOUT_S, broadcast, distribute
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.cluster.faults.resetting import reset_connections
from podwire.emulator.cluster.faults.targets import (
    Resolver,
    UnknownTargetError,
    available,
    readings,
    split_names,
)
from podwire.emulator.cluster.faults.units import PERCENTAGES
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.net.faults import (
    DNS,
    DNS_PODS,
    HANG,
    INCIDENTS,
    KUBE_PROXY,
    KUBELET,
    LATER_NODES,
    MACHINE,
    POD,
    POWEROFF,
    SLOW,
    Impairment,
    Incident,
    LinkFault,
    ProcessFault,
    Target,
    machine_faults,
    machine_links,
    machines,
    pod_links,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from podwire.agents.node.fault_store import Faults, FaultStore
    from podwire.emulator.cluster.faults.targets import Listings, ListObjects
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, ComponentStatus
    from podwire.emulator.net.faults import Fault

SERVERS: Final = ("controlplane", "etcd")
# The smallest MTU that IPv4 allows, and the size of its largest packet.
MIN_MTU: Final = 68
MAX_MTU: Final = 65535
MAX_PORT: Final = 65535
# Longer than any client waits.
MAX_DELAY_S: Final = 60.0
# A node starts within a second or two; many nodes on a busy host take longer.
START_TIMEOUT_S: Final = 60.0
# How long to wait for a restarted machine that a link fault may keep from becoming ready.
IMPAIRED_START_S: Final = 1.0


class ProcessControl(Protocol):
    """The only step that depends on the run mode: stopping and restoring a machine."""

    async def fail(self, fault: ProcessFault) -> None:
        """Inject a machine's fault; raises UsageError if it already has one."""

    async def heal(self, names: Sequence[str]) -> None:
        """End the faults of machines, and wait until they are ready or lack a failed server."""


def check_impairment(impairment: Impairment, prefix: str = "") -> None:
    """Raise UsageError unless the settings are valid; ``prefix`` precedes their names."""
    settings = impairment._asdict()
    del settings["reason"]
    for field, value in settings.items():
        name = prefix + field.removesuffix("_s")
        is_integer = field in ("port", "mtu")
        if isinstance(value, bool) or not isinstance(value, int if is_integer else int | float):
            raise UsageError(
                f"{name} must be {'an integer' if is_integer else 'a number'}, got {value!r}"
            )
        if field in PERCENTAGES and not 0 <= value <= 100:
            raise UsageError(f"{name} must be between 0 and 100 percent, got {value:g}")
        if field == "port" and not 0 <= value <= MAX_PORT:
            raise UsageError(f"{name} must be between 1 and {MAX_PORT}, got {value}")
        if field == "mtu" and value and not MIN_MTU <= value <= MAX_MTU:
            raise UsageError(f"{name} must be between {MIN_MTU} and {MAX_MTU} bytes, got {value}")
        if value < 0:
            raise UsageError(f"{name} must not be negative, got {value:g}")
        if not math.isfinite(value):
            raise UsageError(f"{name} must be finite, got {value:g}")
    if not any(value for field, value in settings.items() if field != "port"):
        names = ("loss", "delay", "jitter", "rate", "duplicate", "reorder", "corrupt")
        listed = ", ".join(prefix + name for name in names)
        raise UsageError(f"impair needs at least one of {listed} or {prefix}mtu")
    if not any(value for field, value in settings.items() if field not in ("port", "reorder")):
        raise UsageError(ineffective_setting(impairment, prefix))


def ineffective_setting(impairment: Impairment, prefix: str = "") -> str:
    """Return a warning about a setting that has no effect, or "".

    netem rejects reordering without a delay, but release 0.2.0 documented it beside other settings.
    """
    if not impairment.reorder or impairment.delay_s or impairment.jitter_s:
        return ""
    return f"{prefix}reorder has no effect without {prefix}delay: reordered packets skip the delay"


def is_program(name: str) -> bool:
    """Return whether a name has the form of a program's, such as ``node-1/kube-proxy``."""
    _, slash, daemon = name.partition("/")
    if not slash:
        return name in (DNS, KUBE_PROXY)
    return daemon in (KUBELET, KUBE_PROXY) or any(
        daemon in networks.find(network).units for network in networks.NAMES
    )


def check_process_fault(name: str, kind: str, delay_s: float) -> None:
    """Raise UsageError for a fault of a machine or program that is invalid in any cluster."""
    if isinstance(delay_s, bool) or not isinstance(delay_s, int | float):
        raise UsageError(f"{kind}: the delay must be a number of seconds, got {delay_s!r}")
    if kind == SLOW and not 0 < delay_s <= MAX_DELAY_S:
        raise UsageError(
            f"slow: the delay must be more than 0 s and at most 60 s, got {delay_s:g} s"
        )
    if kind == POWEROFF and is_program(name):
        raise UsageError(
            f"{kind} applies only to nodes, controlplane and etcd; use 'crash' or 'hang' for {name}"
        )


def check_incident(name: str, probability: float) -> None:
    """Raise UsageError for an incident that is invalid in any cluster."""
    if name not in INCIDENTS:
        raise UsageError(f"incident: unknown name {name!r} (available: {available(INCIDENTS)})")
    if type(probability) not in (int, float):
        raise UsageError(f"incident: the probability must be a number, got {probability!r}")
    if not 0 < probability <= 100:
        raise UsageError(
            "incident: the probability must be more than 0 and at most 100 percent, got "
            f"{probability!r}"
        )


def _entries(status: ClusterStatus) -> list[ComponentStatus]:
    """Return the entries of all machines in a status document, the nodes first."""
    return [*status["nodes"], *status.get("clients", ()), *(status[name] for name in SERVERS)]


def host_of(status: ClusterStatus, name: str) -> str:
    """Return the machine whose link carries a machine's packets: a server may run on a node."""
    ip = next((status[server].get("ip") for server in SERVERS if server == name), None)
    return next((node["name"] for node in status["nodes"] if ip and node["ip"] == ip), name)


class Injector:
    """Changes the faults of one cluster, which ``status`` describes."""

    def __init__(
        self,
        status: ClusterStatus,
        store: FaultStore,
        processes: ProcessControl,
        list_objects: ListObjects,
    ) -> None:
        self._status = status
        self._store = store
        self._processes = processes
        self._machines = [each["name"] for each in _entries(status)]
        self._hosts = {each.get("node_name"): each["name"] for each in status["nodes"]}
        self._zones: dict[str, list[str]] = {}
        for each in _entries(status):
            if (zone := each.get("zone")) and zone not in self._machines:
                self._zones.setdefault(zone, []).append(each["name"])
        self._resolver = Resolver([*self._machines, *self._zones], list_objects)
        self._failed = {fault.machine: fault for fault in machine_faults(_entries(status))}
        self._resolver.is_api_down = self._is_api_down
        self._remembers = False

    def remember_in(self, listings: Listings) -> None:
        """Keep the objects here, so that later injectors find pods without the API server."""
        self._resolver.remembered, self._remembers = listings, True

    @property
    def places(self) -> list[str]:
        """The names of the machines and zones."""
        return [*self._machines, *self._zones]

    def is_machine(self, name: str) -> bool:
        """Return whether a name is that of a machine or its Node object."""
        return self._by_host_name(name) in self._machines

    def _stops_api(self, fault: Fault) -> bool:
        hosts = {*SERVERS, *(host_of(self._status, name) for name in SERVERS)}
        if isinstance(fault, LinkFault):
            is_isolation = not fault.far and fault.impairment.loss == 100
            return is_isolation and not {*machines(*hosts)}.isdisjoint(fault.near)
        is_down = isinstance(fault, ProcessFault) and not fault.program and fault.kind != SLOW
        return is_down and fault.machine in SERVERS

    def _is_api_down(self) -> bool:
        return any(map(self._stops_api, self.faults()))

    def faults(self) -> Faults:
        """Return all faults: those of links and programs, then those of machines."""
        return (*self._store.read()[1], *self._failed.values())

    async def state(self) -> FaultState:
        """Return the faults of links and programs, and the addresses that their targets have."""
        state = FaultState()
        state.merge(faults_message(*self._store.read()))
        if pod_links(state.faults):
            # Nodes of earlier releases do not report their pods.
            with contextlib.suppress(UsageError):
                state.merge({"reports": await broadcast(self._store, {}, silent=self._silent())})
        return state

    # Planning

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
        one = await self._side(near, namespace, impairment.port)
        two = () if far is None else await self._side(far, namespace, impairment.port)
        # The pods of one workload or selector can be separated from each other.
        if both := [each for each in one if each in two and each.kind in (MACHINE, POD)]:
            raise UsageError(f"link: {both[0]} is on both sides of the link")
        fault = LinkFault(one, two, impairment, one_way)
        if impairment.port and not fault.involves_pods:
            raise UsageError("link: a port can be selected only for links between pods")
        if two and all(each.kind == MACHINE and each.name in SERVERS for each in fault.targets):
            raise UsageError(
                "link: traffic between controlplane and etcd is not emulated; use 'podwire hang "
                "etcd' to make etcd unresponsive"
            )
        return fault

    async def plan_reset(self, near: str, far: str | None, namespace: str) -> LinkFault:
        """Return the two ends of the connections to reset; raises UsageError."""
        try:
            link = await self.plan_link(near, far, Impairment(loss=100), namespace=namespace)
        except UsageError as error:
            error.args = (str(error).replace("link: ", "reset: ", 1),)
            raise
        for target in link.targets:
            if target.kind == MACHINE and target.name in SERVERS:
                raise UsageError(
                    f"reset: not emulated for {target}; 'crash' resets a server's connections"
                )
        return link

    async def reset(self, link: LinkFault) -> int:
        """Reset the established TCP connections of a link, and return how many there were."""
        silent = self._silent()
        entries = [*self._status["nodes"], *self._status.get("clients", ())]
        addresses = {each["name"]: each.get("control", "") for each in entries}
        working = {name: each for name, each in addresses.items() if each and each not in silent}
        return await reset_connections(link, working, self._store.connector)

    async def _side(self, text: str, namespace: str, port: int) -> tuple[Target, ...]:
        found = [await self._resolver.resolve(name, namespace, port) for name in self._names(text)]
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
        return tuple(dict.fromkeys(each for target in found for each in self._at_link(target)))

    def _by_host_name(self, name: str) -> str:
        """Replace the name of a Node object, such as an address, by its machine's name."""
        return "/".join(part and self._hosts.get(part, part) for part in name.split("/"))

    def _names(self, text: str) -> list[str]:
        return [*map(self._by_host_name, split_names(text))]

    def _at_link(self, target: Target) -> tuple[Target, ...]:
        """Replace a zone by its machines, and a server by the node that it runs on."""
        if target.kind != MACHINE:
            return (target,)
        return machines(*self._zones.get(target.name, [host_of(self._status, target.name)]))

    async def plan_process(
        self,
        name: str,
        kind: str,
        delay_s: float = 0,
        *,
        namespace: str = "default",
        one: bool = False,
    ) -> tuple[ProcessFault, ...]:
        """Return the faults that let a machine, a program or pods fail; raises UsageError.

        With ``one``, a single pod of a workload, Service or selector fails.
        """
        check_process_fault(name, kind, delay_s)
        name = self._by_host_name(name)
        if name.startswith("node/") and name.removeprefix("node/") in self._machines:
            name = name.removeprefix("node/")
        if one and (name in self._machines or is_program(name)):
            raise UsageError(f"{kind}: 'one' selects one of several pods, but {name} is not a pod")
        if name in self._machines:
            return (ProcessFault(kind, name, delay_s=delay_s),)
        nodes = [each["name"] for each in self._status["nodes"] if each.get("node_name", True)]
        network = self._status.get("network", "")
        units = networks.find(network).units if network in networks.NAMES else ()
        daemons = (KUBELET, KUBE_PROXY, *units)
        places = {DNS: [""], KUBE_PROXY: nodes}
        places |= {f"{node}/{daemon}": [node] for node in nodes for daemon in daemons}
        if name not in places:
            node, _, daemon = name.partition("/")
            if node in nodes:
                raise UsageError(
                    f"{kind}: {node} has no daemon {daemon!r} with the network {network} "
                    f"(available: {available(daemons)})"
                )
            known = available([*self._machines, KUBE_PROXY, DNS])
            hint = "; only 'cut' and 'impair' accept zones" if name in self._zones else ""
            if name in daemons:
                hint = f"; name its node too, as in NODE/{name}"
            if not hint:
                pods = await self._failing_pods(name, kind, namespace, one=one)
                return (ProcessFault(kind, "", POD, delay_s, pods),)
            raise UsageError(f"{kind}: unknown name {name!r} (available: {known}){hint}")
        if name == DNS and not await self._resolver.exists(DNS_PODS):
            raise UnknownTargetError(
                f"{kind}: no cluster DNS pod is running; see 'kubectl get pods -A'"
            )
        program = name.rpartition("/")[2]
        return tuple(ProcessFault(kind, node, program, delay_s) for node in places[name])

    async def _failing_pods(self, name: str, kind: str, namespace: str, *, one: bool) -> Target:
        """Return the pods that a process fault names; raises UsageError."""
        # It imports the Kubernetes client, which a command that names only machines does not need.
        from podwire.emulator.cluster.client.pod_names import rank

        resolver = self._resolver
        target = await resolver.resolve_pods(name, namespace)
        if target is None:
            unknown = await resolver.unknown(name, readings(name, namespace), (KUBE_PROXY, DNS))
            raise UnknownTargetError(f"{kind}: {unknown}", name)
        pods = await resolver.pods_of(target)
        if not pods:
            raise UnknownTargetError(f"{kind}: {name} has no pods", name)
        if all(pod.get("status", {}).get("phase") in ("Succeeded", "Failed") for pod in pods):
            raise UnknownTargetError(f"{kind}: {name} has finished; no container runs", name)
        if kind == POWEROFF:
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
            if pod["spec"].get("hostNetwork") and (kind == SLOW or is_system):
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
        for node in names:
            if node not in known:
                raise UsageError(f"incident: unknown node {node!r} (available: {available(known)})")
        later = [Incident(name, LATER_NODES, probability, tuple(known))] if nodes is None else []
        return (*(Incident(name, node, probability) for node in dict.fromkeys(names)), *later)

    async def incident_warnings(self, incidents: Iterable[Fault]) -> list[str]:
        """Ask the running nodes why their incidents can have no effect; one text per reason."""
        planned = {each.machine: each.name for each in incidents if isinstance(each, Incident)}
        found: dict[tuple[str, str], list[str]] = {}

        async def ask(node: str, address: str) -> None:
            # A node that does not respond, or one of an earlier release, gives no reason.
            with contextlib.suppress(PodwireError, OSError):
                async with (
                    asyncio.timeout(RESPONSE_TIMEOUT_S),
                    NodeClient(address, self._store.connector) as client,
                ):
                    if reason := await client.incident_obstacle(planned[node]):
                        found.setdefault((planned[node], reason), []).append(node)

        asked = planned.keys() - self._failed.keys()
        nodes = [each for each in self._status["nodes"] if each["name"] in asked]
        await asyncio.gather(*(ask(each["name"], each.get("control", "")) for each in nodes))
        return [
            f"incident {name} currently has no effect on {', '.join(sorted(names))}: {reason}"
            for (name, reason), names in sorted(found.items())
        ]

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
            *self._machines,
            *self._zones,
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
                    names = available(dict.fromkeys([*known, *map(str, targets)]))
                    hint = ""
                    if any(each.pods and each.pods.kind == POD for each in processes):
                        hint = "; a fault that was injected with --one has the name of its pod"
                    raise UsageError(f"heal: unknown name {name!r} (available: {names}){hint}")
                found |= meant
            return found

        one, names = side(near), {*self._names(near)}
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

    # Changes

    async def add(self, faults: Sequence[Fault], *, replace: bool = False) -> Faults:
        """Inject faults, and return those that they have replaced.

        With ``replace`` a fault supersedes an earlier one of the same link and port, or of the
        same program; otherwise their effects add up.
        """
        if self._remembers and any(map(self._stops_api, faults)) and not self._is_api_down():
            await self._resolver.remember_all()
        stored = [fault for fault in faults if not _is_of_machine(fault)]
        places = {*map(_place, stored)} if replace else set()
        replaced: list[Fault] = []

        def change(old: Faults) -> Faults:
            replaced.extend(each for each in old if _place(each) in places and each not in stored)
            return (*(each for each in old if _place(each) not in places), *stored)

        if stored:
            await self._change(change)
        for fault in faults:
            if isinstance(fault, ProcessFault) and not fault.program:
                await self._fail_machine(fault)
        return tuple(replaced)

    async def _fail_machine(self, fault: ProcessFault) -> None:
        halts = fault.kind != SLOW and fault.machine not in self._failed
        try:
            if halts:
                await self._halt_programs(fault.machine, fault.kind)
            await self._processes.fail(fault)
        except BaseException:
            if halts:
                await self._halt_programs(fault.machine, "")
            raise
        self._failed[fault.machine] = fault

    async def _halt_programs(self, machine: str, kind: str) -> None:
        """Stop or resume the programs of a node's pods, many of which are not in its process."""
        for node in self._status["nodes"]:
            if node["name"] == machine:
                # The node may be down already, or run an earlier release.
                with contextlib.suppress(PodwireError, OSError):
                    async with (
                        asyncio.timeout(RESPONSE_TIMEOUT_S),
                        NodeClient(node.get("control", ""), self._store.connector) as client,
                    ):
                        await client.halt_programs(kind)

    async def heal(self, faults: Iterable[Fault]) -> None:
        """End faults; of several equal ones only as many as are given.  Raises PodwireError."""
        ended = [*faults]
        names = [
            each.machine for each in ended if isinstance(each, ProcessFault) and not each.program
        ]

        def change(old: Faults) -> Faults:
            remaining = [*old]
            for fault in ended:
                if fault in remaining:
                    remaining.remove(fault)
            return tuple(remaining)

        try:
            # Links come first: a machine that is cut off does not become ready.
            if len(names) < len(ended):
                await self._change(change)
        finally:
            if names:
                await self._heal_machines(names)

    async def _heal_machines(self, names: Sequence[str]) -> None:
        healing = asyncio.create_task(self._processes.heal(names), name="heal")
        try:
            async with asyncio.timeout(START_TIMEOUT_S):
                while not (await asyncio.wait([healing], timeout=IMPAIRED_START_S))[0]:
                    if self._is_cut_off(names):
                        break
                else:
                    healing.result()
        except TimeoutError:
            raise PodwireError(
                f"{', '.join(names)}: not ready within {START_TIMEOUT_S:.0f} s; see 'podwire logs'"
            ) from None
        finally:
            healing.cancel()
            await asyncio.wait([healing])
        for name in names:
            if (ended := self._failed.pop(name, None)) is not None and ended.kind == HANG:
                await self._halt_programs(name, "")
        # A node that hung could not report its pods; nodes of earlier releases never do.
        with contextlib.suppress(UsageError):
            await distribute(self._store, self._silent())

    def _is_cut_off(self, names: Sequence[str]) -> bool:
        """Return whether a link fault may keep a restarted machine from becoming ready."""
        own = {*machines(*(host_of(self._status, name) for name in names))}
        links = machine_links(self._store.read()[1])
        return any(self._stops_api(link) or not own.isdisjoint(link.targets) for link in links)

    async def _change(self, change: Callable[[Faults], Faults]) -> None:
        # Nodes of earlier releases reject every message; their stored faults must stay unchanged.
        await broadcast(self._store, {}, silent=self._silent())
        self._store.change(change)
        await distribute(self._store, self._silent())

    def _silent(self) -> list[str]:
        """Return the control addresses of the machines that cannot respond."""
        stopped = {name for name, fault in self._failed.items() if fault.kind != SLOW}
        entries = _entries(self._status)
        return [each.get("control", "") for each in entries if each["name"] in stopped]


def _is_of_machine(fault: Fault) -> bool:
    return isinstance(fault, ProcessFault) and not fault.program


def _place(fault: Fault) -> object:
    if isinstance(fault, ProcessFault):
        return fault.place
    if isinstance(fault, Incident):
        return (fault.machine, fault.name)
    return (fault.near, fault.far, fault.impairment.port)
