"""Finds machines, interfaces and daemons that are down or slow."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents import networks
from podwire.emulator.base.commands import Command, log_of, suggest
from podwire.emulator.diagnosis.core.finding import Depth, FindingKind, about_machine, with_effect
from podwire.emulator.diagnosis.core.obstacle import (
    API_SERVER,
    ETCD,
    MAX_REPAIRED,
    Breaks,
    Obstacle,
    listed,
    on_node,
    reported,
)
from podwire.emulator.diagnosis.core.places import is_router
from podwire.emulator.diagnosis.core.reasons import with_commands
from podwire.emulator.diagnosis.core.routing.deviations import key_of, sentence
from podwire.emulator.host.control.reasons import Reason
from podwire.emulator.net.topology import MANAGEMENT

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.base.tls.failures import TlsFailure
    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.host.control.node_state import Device, SystemPodState
    from podwire.emulator.net.topology import Interface, Machine

_STATES: Final = {"crashed": "has crashed", "powered-off": "has no power", "hung": "hangs"}
_SERVERS: Final = {
    API_SERVER: ("The API server", "pods, Services and their rules on nodes are not updated"),
    ETCD: ("etcd", "no change of an object, a subnet or a route can be stored"),
}
_DAEMON_STATES: Final = {
    "stopped": "is stopped",
    "crashed": "is down",
    "hung": "hangs",
    "no-pod": "has no running pod",
}
_DAEMONS: Final = {
    "kube-proxy": (Breaks.SERVICES, "the node's rules do not follow Services and their endpoints"),
    "kubelet": (Breaks.KUBELET, "no pod starts there and the node becomes NotReady"),
    "speaker": (Breaks.ROUTES, "the node announces no Service addresses by BGP"),
}
_NETWORK_DAEMON: Final = (Breaks.ROUTES, "the node's pod network is not kept up to date")
_ROUTER_DAEMON: Final = (Breaks.ROUTES, "the router neither learns nor announces routes")


def failed_machines(evidence: Evidence) -> Iterator[Obstacle]:
    """Yield the nodes and servers that do not respond, or only slowly."""
    known = evidence.topology.by_name
    silent = dict(evidence.silent)
    silent |= {name: "" for name in _SERVERS if name in known and known[name].state in _STATES}
    if evidence.api_error and not silent.keys() & _SERVERS.keys():
        if evidence.api_tls_failure is None:
            silent[API_SERVER] = evidence.api_error
        else:
            yield _failed_tls(evidence.api_tls_failure)
    yield from _lost_hosts(evidence)
    for name, reason in silent.items():
        is_starting = name in evidence.starting and name not in _SERVERS
        if is_starting or name in evidence.slow or evidence.hosts.get(name) in evidence.lost:
            continue
        state = known[name].state if name in known else "running"
        label, consequence = _SERVERS.get(name, (name, "it and its pods are unreachable"))
        if is_router(evidence, name):
            label, consequence = f"Router {name}", "it forwards no packets"
        cause = f"{label} {_STATES.get(state, 'does not respond')}"
        remedy = f"Restore it: {suggest('heal', name)}"
        if state not in _STATES or name not in evidence.healable:
            remedy = _restart(evidence, name)
        kind = FindingKind.MACHINE_DOWN
        finding = about_machine(kind, Depth.MACHINE, name, cause, remedy, so=consequence)
        if state not in _STATES:
            finding = with_effect(finding, reason)
        yield Obstacle(finding, Breaks.EVERYTHING, frozenset([name]))
    for name, pause_s in evidence.slow.items():
        label = _SERVERS.get(name, (name,))[0]
        cause = f"{label} is slow: it pauses for {pause_s:g} s at a time, which delays its replies"
        remedy = f"Restore it: {suggest('heal', name)}"
        finding = about_machine(FindingKind.MACHINE_SLOW, Depth.MACHINE, name, cause, remedy)
        yield Obstacle(finding, Breaks.NOTHING, frozenset([name]))


def _failed_tls(failure: TlsFailure) -> Obstacle:
    """Return the obstacle of an API server that is running, but with which TLS fails."""
    cause = f"The API server is unavailable because {failure.problem}"
    kind, so = FindingKind.MACHINE_DOWN, "clients cannot connect to it"
    finding = about_machine(kind, Depth.MACHINE, API_SERVER, cause, failure.remedy, so=so)
    return Obstacle(finding, Breaks.EVERYTHING, frozenset([API_SERVER]))


def _restart(evidence: Evidence, name: str) -> str:
    """Return the remedy for a process that no injected fault has stopped."""
    log = log_of(name, is_supervised=evidence.is_supervised)
    if evidence.is_supervised:
        return f"Start or resume its process; its log may say why: {log}"
    remedy = f"Start or resume its process (Compose: docker compose up -d); for its log, {log}"
    if evidence.get("Node", name) is not None:
        delete = Command("kubectl delete node", (name,))
        remedy += f". If you removed it on purpose, delete its Node: {delete}"
    return remedy


def _lost_hosts(evidence: Evidence) -> Iterator[Obstacle]:
    """Yield the real machines that are lost, each with all that it runs."""
    for host, silence in evidence.lost.items():
        names = [name for name, each in evidence.hosts.items() if each == host]
        if not names:
            continue
        nodes = [name for name in names if name not in _SERVERS]
        parts = ["the API server"] if API_SERVER in names else []
        parts += [f"the pods of {listed(nodes)}"] if nodes else []
        cause, so = silence[:1].upper() + silence[1:], f"nothing reaches {' or '.join(parts)}"
        remedy = "Check that machine's network, and start Podwire there again"
        remove = suggest("machines remove", host)
        remedy += "." if API_SERVER in names else f", or remove it: {remove}"
        kind = FindingKind.MACHINE_LOST
        finding = about_machine(kind, Depth.MACHINE, names[0], cause, remedy, so=so)
        yield Obstacle(finding, Breaks.EVERYTHING, frozenset(names))


def failed_daemons(evidence: Evidence) -> Iterator[Obstacle]:
    """Yield the daemons that do not work; nodes with the same fault share a finding."""
    groups: dict[tuple[str, str, float, bool, str, str], list[str]] = {}
    for name, node in evidence.nodes.items():
        for each in () if name in evidence.starting else node["daemon_faults"]:
            daemon, state = each["daemon"], each["state"]
            why = _why_no_pod(evidence, name, daemon) if state == "no-pod" else ("", "")
            key = daemon, state, each["delay_s"], is_router(evidence, name), *why
            groups.setdefault(key, []).append(name)
    for (daemon, state, delay_s, of_router, setting, remedy), names in groups.items():
        breaks, consequence = _ROUTER_DAEMON if of_router else _DAEMONS.get(daemon, _NETWORK_DAEMON)
        if evidence.network and daemon == networks.find(evidence.network).policy_unit:
            consequence = "the node's rules do not follow policies and pods"
        predicate = _DAEMON_STATES.get(state, f"is slow by {delay_s:g} s")
        if state == "slow":
            breaks, consequence = Breaks.NOTHING, "changes take effect late"
        first = names[:MAX_REPAIRED]
        command = " && ".join(str(suggest("heal", f"{x}/{daemon}")) for x in first)
        if state == "stopped":
            command = " && ".join(on_node(x, [f"systemctl start {daemon}"]) for x in first)
        which = " on each node, as in" if names[MAX_REPAIRED:] else ""
        remedy = remedy or f"Restore it{which}: {command}"
        who = f"{daemon} on {listed(names)}" if names[1:] else f"{names[0]}'s {daemon}"
        cause = f"{who} {predicate}" + (f", because {setting}" if setting else "")
        kind = FindingKind.of(f"daemon-{state}")
        finding = about_machine(kind, Depth.DAEMON, names[0], cause, remedy, so=consequence)
        # Unless the cause is known here, that of the pod's failure is a separate finding.
        systems = (_system_pod(evidence, x, daemon) for x in names if setting or state != "no-pod")
        pods = frozenset((x["namespace"], x["pod"]) for x in systems if x)
        yield Obstacle(finding, breaks, frozenset(names), daemon=daemon, pods=pods)


def _system_pod(evidence: Evidence, node: str, daemon: str) -> SystemPodState | None:
    """Return the system pod that runs a daemon of a node, if there is one."""
    systems = evidence.nodes[node].get("system_pods", ())
    return next((each for each in systems if daemon in each["daemons"]), None)


def _why_no_pod(evidence: Evidence, name: str, daemon: str) -> tuple[str, str]:
    """Return the setting for which a daemon's pod does not run, if it is known, and the remedy."""
    from podwire.agents.controllers.daemonset.reasons import why_no_pod

    reason = None
    if (system := _system_pod(evidence, name, daemon)) and "failure" in system:
        reason = Reason(*system["failure"])
    elif system and (node := evidence.get("Node", system["node"])):
        if daemon_set := evidence.get("DaemonSet", system["name"], system["namespace"]):
            reason = why_no_pod(daemon_set, node)
        elif "create" in system:
            cause = f"DaemonSet {system['namespace']}/{system['name']} does not exist"
            reason = Reason("", cause, "Create it again", [system["create"]])
    if reason is None:
        return "", "Check its DaemonSet and pods: kubectl get daemonsets,pods -A -o wide"
    return reason.cause, with_commands(reason.remedy, reason.commands)


class _Nic:
    """An interface as the cluster file configures it, and its device."""

    def __init__(self, machine: Machine, nic: Interface, device: Device, ends: set[str]) -> None:
        self.node, self.nic, self.device, self.ends = machine.name, nic, device, ends
        self.is_only_link = machine.kind != "router" and len(_links(machine)) == 1
        self.label = f"{self.node}'s {nic.name}"
        if ends and not self.is_only_link:
            self.label += f" (to {listed(ends, 'machines')})"

    def failure(self, kind: FindingKind, cause: str, remedy: str) -> Obstacle:
        """Return an obstacle on this link."""
        nodes, peers, segment = frozenset([self.node]), frozenset(self.ends), self.nic.segment
        so, breaks = "no packet passes that link", Breaks.EVERYTHING if peers else Breaks.NOTHING
        if self.is_only_link:
            so, breaks = f"{self.node} reaches no other machine", Breaks.EVERYTHING
            peers, segment = frozenset(), ""
        peer = min(peers) if len(peers) == 1 else ""
        finding = about_machine(kind, Depth.LINK, self.node, cause, remedy, peer, so)
        return Obstacle(finding, breaks, nodes, peers, segment=segment)


def _links(machine: Machine) -> Sequence[Interface]:
    """Return a machine's interfaces; that of the management network only if it has no other."""
    return [e for e in machine.interfaces if e.segment != MANAGEMENT] or machine.interfaces


def _nics(evidence: Evidence) -> Iterator[_Nic]:
    topology = evidence.topology
    for machine in topology.machines:
        if (node := evidence.nodes.get(machine.name)) and machine.name not in evidence.starting:
            devices = {each["name"]: each for each in node["namespaces"][0]["devices"]}
            for nic in (each for each in _links(machine) if each.name in devices):
                ports = topology.ports[nic.segment] if topology.is_routed else ()
                ends = {each.machine.name for each in ports} - {machine.name}
                yield _Nic(machine, nic, devices[nic.name], ends)


def failed_interfaces(evidence: Evidence) -> Iterator[Obstacle]:
    """Yield the interfaces that are down or have lost their address."""
    for each in _nics(evidence):
        name, address = each.nic.name, str(next(iter(each.nic.addresses), ""))
        present = {held.partition("/")[0] for held in each.device["addresses"]}
        if not each.device["up"]:
            kind, key, cause = FindingKind.NIC_DOWN, "down", f"{each.label} is down"
            repair: Sequence[str] = f"ip link set {name} up"
        elif address and address.partition("/")[0] not in present:
            kind, key = FindingKind.NIC_ADDRESS, "address"
            cause = f"{each.label} has lost its address {address}"
            repair = f"ip addr add {address} dev {name}"
        else:
            continue
        root = evidence.nodes[each.node]["namespaces"][0]
        own = (e for e in root.get("deviations", ()) if e.get("device") in ("", name))
        # A sysctl or an MTU has a reason if it has disabled IPv6.
        lacks_ipv6 = key == "address" and evidence.version == 6
        deviations = [e for e in own if key_of(e) == key or (lacks_ipv6 and e["reason"])]
        # The node's own repair also restores the routes; nodes of earlier releases report none.
        action = "Restore it" if deviations else "Restore it, and then the routes that it had"
        for found in deviations:
            repair = reported(found["repair"])
            cause = sentence(each.node, found) if found["reason"] else cause
        obstacle = each.failure(kind, cause, f"{action}: {on_node(each.node, [repair])}")
        obstacle.deviations += deviations
        yield obstacle


def lost_carriers(evidence: Evidence, roots: Sequence[Obstacle]) -> list[Obstacle]:
    """Add the interfaces without a carrier to the effects of ``roots``, and return the rest."""
    found: list[Obstacle] = []
    for each in (e for e in _nics(evidence) if e.device["up"] and not e.device["carrier"]):
        physical = (e for e in (*roots, *found) if e.is_physical and Breaks.PODS in e.breaks)
        on_link = (e for e in physical if e.segment in ("", each.nic.segment))
        causes = (e for e in on_link for far in each.ends if e.adjoins(each.node, far))
        if root := next(causes, None):
            root.add_effects([f"{each.node}'s {each.nic.name} has no carrier."])
        else:
            cause = f"{each.label} has no carrier"
            remedy = f"Check that the other end of the link runs and is up: {suggest('status')}"
            found.append(each.failure(FindingKind.NO_CARRIER, cause, remedy))
    return found
