"""The machines, pods and Services of a snapshot, with the words for their states."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.controllers.shared.core.pods import is_finished
from podwire.emulator.diagnosis.core.families import only
from podwire.emulator.diagnosis.core.objects import condition, external_addresses, label, machine_of
from podwire.emulator.diagnosis.core.obstacle import sides
from podwire.emulator.diagnosis.core.services.gateways import world_of
from podwire.emulator.diagnosis.core.services.pods import is_ready
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.addon_kinds import GATEWAY_GROUP
from podwire.emulator.kube.gateway.entrances import proxies_of, published
from podwire.emulator.kube.gateway.kinds import PROXY_NAMESPACE
from podwire.emulator.kube.gateway.tables import backends_of, table_of
from podwire.emulator.map.core.keys import object_key
from podwire.emulator.map.core.snapshot import key
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.net.faults import HANG, ProcessFault

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.map.core.snapshot import Snapshot, View
    from podwire.emulator.net.topology import Machine

# From the best to the worst.
TONES: Final = ("idle", "good", "busy", "bad")


class State(NamedTuple):
    """A state's identifier, the word that is shown, and one of ``TONES``."""

    name: str
    word: str
    tone: str


# The lines for routes in a Gateway's box.
MAX_ROUTE_LINES: Final = 2
_STATES: Final = {
    each.name: each
    for each in (
        State("ready", "Ready", "good"),
        State("running", "running", "good"),
        State("not-ready", "NotReady", "busy"),
        State("starting", "starting", "busy"),
        State("stopping", "stopping", "busy"),
        State("slow", "slow", "busy"),
        State("partitioned", "partitioned", "busy"),
        State("cut-off", "cut off", "bad"),
        State("nic-down", "NIC down", "bad"),
        State("silent", "no reply", "bad"),
        State("crashed", "crashed", "bad"),
        State("powered-off", "no power", "bad"),
        State("hung", "hung", "bad"),
    )
}
# The states in which a machine runs nothing.
DOWN: Final = frozenset(("silent", "crashed", "powered-off", "hung"))


class Pod(NamedTuple):
    """A pod; ``machine`` is "" until it is scheduled."""

    key: str
    name: str
    # That of the IP version which is viewed comes first.
    addresses: tuple[str, ...]
    machine: str
    state: State
    is_system: bool


class Service(NamedTuple):
    """A Service or a Gateway; ``endpoints`` has the readiness of its pods and backends, by key."""

    key: str
    name: str
    # The cluster IPs with the ports, and then the external addresses; or a Gateway's routes.
    addresses: tuple[str, ...]
    endpoints: Mapping[str, bool]
    is_system: bool
    kind: str = "Service"


class LinkFault(NamedTuple):
    """What happens to the packets between two sets of machines; ``near`` is the smaller."""

    near: frozenset[str]
    far: frozenset[str]
    effect: str
    is_cut: bool

    @property
    def tone(self) -> str:
        """One of ``TONES``."""
        return "bad" if self.is_cut else "busy"


@dataclass(frozen=True)
class Inventory:
    """What there is to draw; pods and Services are by key, and the system's come last."""

    states: Mapping[str, State]
    pods: Mapping[str, Pod]
    pods_on: Mapping[str, list[Pod]]
    services: Mapping[str, Service]
    link_faults: list[LinkFault]
    is_dual_stack: bool


def inventory_of(snapshot: Snapshot, view: View) -> Inventory:
    """List the machines, the namespace's objects, and those that its pods fail to reach."""
    evidence, namespace, wanted = snapshot.evidence, view.namespace, {*view.pinned, view.selected}
    for flow in snapshot.flows:
        if flow.has_failed and flow.client.startswith(key("pod", namespace) + "/"):
            wanted.update(flow[:3])

    def shown(kind: str, prefix: str = "") -> Iterable[tuple[str, list[Object]]]:
        """Return each object as each IP version sees it."""
        found: dict[str, list[Object]] = {}
        for each in (obj for seen in views_of(evidence) for obj in seen.all(kind)):
            name = object_key(prefix or kind.lower(), each)
            if namespace in ("", each["metadata"].get("namespace")) or name in wanted:
                found.setdefault(name, []).append(each)
        return found.items()

    nodes = {each["metadata"]["name"]: each for each in evidence.all("Node")}
    machines = {name: machine_of(name, evidence) for name in nodes}
    faults = list(_link_faults(evidence))
    ready = {machines[name]: is_marked_ready(node) for name, node in nodes.items()}
    states = {
        each.name: _STATES[_machine_state(each, evidence, faults, ready)]
        for each in evidence.topology.machines
    }
    active = evidence.topology.faults
    hangs = (e for e in active if isinstance(e.fault, ProcessFault) and e.fault.kind == HANG)
    hung = {key("pod", name) for each in hangs for name, _ in each.pods}
    pods = [_pod(name, each, machines, states) for name, each in shown("Pod")]
    pods = [each._replace(state=_STATES["hung"]) if each.key in hung else each for each in pods]
    pods.sort(key=lambda each: (each.is_system, each.key))
    pods_on: dict[str, list[Pod]] = {}
    for pod in pods:
        pods_on.setdefault(pod.machine, []).append(pod)
    endpoints = _endpoints(evidence.origin or evidence)
    services = [_service(name, each, endpoints.get(name, {})) for name, each in shown("Service")]
    if gateways := dict(shown(f"Gateway.{GATEWAY_GROUP}", "gateway")):
        services += (_gateway(name, each[0], evidence) for name, each in gateways.items())
    services.sort(key=lambda each: (each.is_system, each.key))
    by_key = {each.key: each for each in services}
    is_dual = len(evidence.versions) > 1
    return Inventory(states, {each.key: each for each in pods}, pods_on, by_key, faults, is_dual)


def views_of(evidence: Evidence) -> list[Evidence]:
    """Return the evidence itself, and in a dual-stack cluster that of the other IP version."""
    others = (each for each in evidence.versions if each != evidence.version)
    return [evidence, *map(evidence.of_version, others)]


def is_marked_ready(obj: Object) -> bool:
    """Whether the Ready condition of a Node or pod is true."""
    return condition(obj, "Ready").get("status") == "True"


def _link_faults(evidence: Evidence) -> Iterator[LinkFault]:
    known = evidence.topology.by_name
    pairs: dict[tuple[str, bool], list[tuple[str, str]]] = {}
    responding = known.keys() - evidence.silent.keys()
    for name, node in evidence.nodes.items():
        if name not in known:
            continue
        for link in node["links"]:
            alike = pairs.setdefault((link["effect"], link["loss"] == 100), [])
            alike += [(name, peer) for peer in link["peers"] if peer in responding and peer != name]
    for (effect, is_cut), found in pairs.items():
        for both in sides(found):
            near, far = sorted(both, key=lambda side: (len(side), min(side)))
            yield LinkFault(near, far, effect, is_cut)


def _machine_state(
    machine: Machine, evidence: Evidence, faults: list[LinkFault], ready: Mapping[str, bool]
) -> str:
    name = machine.name
    if machine.state != "running":
        return machine.state
    if name in evidence.slow:
        return "slow"
    if name in evidence.silent:
        return "silent"
    if name in evidence.nodes and machine.interfaces:
        devices = evidence.nodes[name]["namespaces"][0]["devices"]
        down = {each["name"] for each in devices if not each["up"]}
        if all(each.name in down for each in machine.interfaces):
            return "nic-down"
    detours = evidence.nodes[name]["detours"] if name in evidence.nodes else {}
    for near, far, _, is_cut in faults:
        if is_cut and name in near and len(far) > 1 and not far <= detours.keys():
            is_alone = len(near) == 1 and evidence.nodes.keys() <= near | far
            return "cut-off" if is_alone else "partitioned"
    if name not in ready:
        return "running"
    return "ready" if ready[name] else "not-ready"


def _pod(
    name: str, views: list[Object], machines: Mapping[str, str], states: Mapping[str, State]
) -> Pod:
    pod = views[0]
    meta, status = pod["metadata"], pod.get("status", {})
    node = pod["spec"].get("nodeName", "")
    machine = machines.get(node, node)
    if is_finished(pod):
        word = status["phase"]
        state = State("finished", word, "bad" if word == "Failed" else "idle")
    elif machine in states and states[machine].name in DOWN:
        state = State("unreachable", "unreachable", "bad")
    elif meta.get("deletionTimestamp"):
        state = State("terminating", "terminating", "idle")
    elif is_ready(pod):
        state = _STATES["ready"]
    else:
        state = State("not-ready", "not ready" if node else "Pending", "busy")
    is_system = meta.get("namespace") == "kube-system"
    machine = machine if machine in states else ""
    addresses = dict.fromkeys(each.get("status", {}).get("podIP") for each in views)
    return Pod(name, meta["name"], tuple(filter(None, addresses)), machine, state, is_system)


def _endpoints(evidence: Evidence) -> dict[str, dict[str, bool]]:
    found: dict[str, dict[str, bool]] = {}
    for piece in evidence.all("EndpointSlice"):
        namespace = piece["metadata"].get("namespace", "")
        service = (piece["metadata"].get("labels") or {}).get("kubernetes.io/service-name", "")
        pods = found.setdefault(key("service", service, namespace), {})
        for each in piece.get("endpoints") or ():
            target = each.get("targetRef") or {}
            if target.get("kind") == "Pod":
                is_up = (each.get("conditions") or {}).get("ready") is not False
                pods[key("pod", target.get("name", ""), namespace)] = is_up
    return found


def _cluster_address(service: Object) -> str:
    spec = service.get("spec", {})
    address = spec.get("externalName") or spec.get("clusterIP", "")
    ports = ",".join(dict.fromkeys(str(each["port"]) for each in spec.get("ports") or ()))
    host = "headless" if address == "None" else address
    return join_host_port(host, ports) if host and ports else host


def _service(name: str, views: list[Object], endpoints: Mapping[str, bool]) -> Service:
    meta, addresses = views[0]["metadata"], [*filter(None, map(_cluster_address, views))]
    external = ", ".join(dict.fromkeys(ip for each in views for ip in external_addresses(each)))
    if views[0].get("spec", {}).get("type") == "LoadBalancer":
        addresses.append(f"LB {external or 'pending'}")
    elif external:
        addresses.append(f"external {external}")
    is_system = meta.get("namespace") in ("kube-system", PROXY_NAMESPACE)
    is_system |= name == "service/default/kubernetes"
    return Service(name, meta["name"], tuple(dict.fromkeys(addresses)), endpoints, is_system)


def _gateway(name: str, gateway: Object, evidence: Evidence) -> Service:
    world = evidence.derived(world_of)
    table, pods = table_of(world, gateway), evidence.pods_by_address
    proxies = sorted(proxies_of(world, gateway) & pods.keys())
    ends = {object_key("pod", pods[each]): True for each in proxies}
    routes: dict[str, dict[str, None]] = {label(each.route): {} for each in table.parents}
    for route, each in backends_of(table):
        routes[label(route)][each.name] = None
        ends[key("service", each.name, each.namespace)] = bool(each.endpoints)
    accepted = {label(each.route) for each in table.parents if each.hostnames}
    lines = [
        f"{route} → {', '.join(own) or ('no backend' if route in accepted else 'not accepted')}"
        for route, own in routes.items()
    ]
    if lines[MAX_ROUTE_LINES:]:
        lines[MAX_ROUTE_LINES - 1 :] = [f"+{len(lines) - MAX_ROUTE_LINES + 1} routes"]
    ports = ",".join(dict.fromkeys(str(each.port) for each in table.listeners))
    own = only(published(gateway), evidence.version) or published(gateway)
    address = join_host_port(own[0], ports) if own else "pending"
    return Service(name, f"Gateway {name_of(gateway)}", (address, *lines), ends, False, "Gateway")
