"""Describes the selected machine, pod, Service, Gateway, link, segment or group in tables."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core import objects
from podwire.emulator.diagnosis.core.obstacle import in_natural_order
from podwire.emulator.diagnosis.core.routing.detours import relays_between
from podwire.emulator.diagnosis.core.services.gateways import world_of
from podwire.emulator.kube.apimachinery.labels import service_selects
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.client.addon_kinds import GATEWAY_GROUP
from podwire.emulator.kube.client.meta import pod_ips
from podwire.emulator.kube.gateway.entrances import published
from podwire.emulator.kube.gateway.tables import table_of
from podwire.emulator.kube.gateway.tracing import describe_match
from podwire.emulator.map.core import actions
from podwire.emulator.map.core.keys import finding_key
from podwire.emulator.map.core.link_facts import device_state, nic_state, properties
from podwire.emulator.map.core.scene.inventory import is_marked_ready
from podwire.emulator.map.core.scene.traffic import byte_rate
from podwire.emulator.net.addr import format_ip, join_host_port
from podwire.emulator.net.topology import MANAGEMENT

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping, Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.host.control.node_state import NamespaceState, Session
    from podwire.emulator.map.core.actions import Json
    from podwire.emulator.map.core.snapshot import Flow, Snapshot
    from podwire.emulator.net.topology import Machine

MAX_ROWS: Final = 40


def details(snapshot: Snapshot, selected: str, members: Collection[str] = ()) -> Json | None:
    """Return the details of a key, or None if it does not exist; a group has ``members``."""
    evidence, offered = snapshot.evidence, []
    topology = evidence.topology
    kind, _, name = selected.partition("/")
    first, _, second = name.partition("/")
    if kind == "machine" and name in topology.by_name:
        title, tables = name, _machine(topology.by_name[name], evidence)
        offered = actions.machine_actions(name, topology)
    elif kind == "pod" and (pod := evidence.get("Pod", second, first)):
        title, tables = f"Pod {objects.label(pod)}", _pod(pod, evidence)
    elif kind == "service" and (service := evidence.get("Service", second, first)):
        title, tables = f"Service {objects.label(service)}", _service(service, evidence)
    elif kind == "gateway" and (gateway := evidence.get(f"Gateway.{GATEWAY_GROUP}", second, first)):
        title, tables = f"Gateway {objects.label(gateway)}", _gateway(gateway, evidence)
    elif kind == "link" and first != second and {first, second} <= topology.by_name.keys():
        title, tables = f"Link between {first} and {second}", _link(first, second, evidence)
        if topology.is_routed:
            own = {each.segment for each in topology.by_name[first].interfaces}
            for nic in topology.by_name[second].interfaces:
                if nic.segment in own:
                    tables += _routed_segment(nic.segment, snapshot, (first, second))
        offered = actions.link_actions(first, second, topology)
    elif kind == "segment" and topology.is_routed and name in topology.ports:
        title = "Management network" if name == MANAGEMENT else f"Segment {name}"
        tables, offered = _routed_segment(name, snapshot), actions.segment_actions(name, topology)
    elif kind == "segment" and (found := [s for s in topology.segments if s.name == name]):
        attached = [port.machine for port in topology.ports[name]]
        title = f"Segment {name}"
        tables = [_facts({"Ranges": ", ".join(map(str, found[0].prefixes))}), _machines(attached)]
    elif kind == "group" and members:
        title = f"Group {name}"
        tables = [_machines(each for each in topology.machines if each.name in members)]
    else:
        return None
    problems = ((f.cause, f.remedy) for f in snapshot.findings if finding_key(f) == selected)
    tables.insert(1, _traffic(snapshot, selected))
    tables.insert(0, _table("Findings", ("Cause", "Remedy"), problems))
    shown = [each for each in tables if each["rows"]]
    return {"key": selected, "title": title, "tables": shown, "actions": offered}


def _table(title: str, columns: Sequence[str], rows: Iterable[Sequence[object]]) -> Json:
    found = list(rows)
    if len(found) > MAX_ROWS:
        title = f"{title} (first {MAX_ROWS} of {len(found)})"
    cells = [[str(cell) for cell in row] for row in found[:MAX_ROWS]]
    return {"title": title, "columns": [*columns], "rows": cells}


def _facts(facts: Mapping[str, object], title: str = "Overview") -> Json:
    rows = ((name, value) for name, value in facts.items() if value)
    return _table(title, ("Property", "Value"), rows)


def _address(machine: Machine) -> str:
    return ", ".join(str(each) for nic in machine.interfaces for each in nic.addresses)


def _machines(machines: Iterable[Machine]) -> Json:
    ordered = sorted(machines, key=lambda each: each.state == "running")
    rows = ((each.name, _address(each), each.state) for each in ordered)
    return _table("Machines", ("Name", "Address", "State"), rows)


def _machine(machine: Machine, evidence: Evidence) -> list[Json]:
    name = machine.name
    state = evidence.nodes.get(name)
    facts: dict[str, object] = {
        "Kind": machine.kind,
        "State": evidence.silent.get(name, machine.state),
        "Address": _address(machine),
        "Runs on": machine.runs_on,
        "Machine": evidence.hosts.get(name, ""),
        "Zone": machine.zone,
        "Rack": machine.rack,
        "AS": machine.asn if machine.kind == "router" else 0,
        "Loopback": machine.loopback and format_ip(machine.loopback),
        "Gateway": ", ".join(map(format_ip, machine.gateways)),
        "Pod range": ", ".join(state["subnets"]) if state else "",
    }
    names = {each["metadata"]["name"] for each in evidence.all("Node")}
    own = {each for each in names if objects.machine_of(each, evidence) == name}
    pods = (each for each in evidence.all("Pod") if each["spec"].get("nodeName") in own)
    rows = ((objects.label(p), p.get("status", {}).get("podIP", ""), _phase(p)) for p in pods)
    tables = [_facts(facts), _table("Pods", ("Name", "Address", "State"), rows)]
    if state is not None:
        tables += _namespace(state["namespaces"][0])
        tables.append(
            _sessions((each["peer"] or each["address"], each) for each in state["sessions"])
        )
        detours = (
            (peer, _relays(name, peer, evidence)) for peer in in_natural_order(state["detours"])
        )
        tables.append(_table("Detours", ("To", "Relays"), detours))
        tables.append(_table("Daemons", ("Name", "State"), state["daemons"].items()))
    return tables


def _relays(source: str, target: str, evidence: Evidence) -> str:
    """Return every relay of a detour; only the first one while the path has a loop."""
    relays = relays_between(evidence, source, target)
    return " → ".join(relays) or evidence.nodes[source]["detours"][target]


def _namespace(ns: NamespaceState) -> list[Json]:
    devices = (
        (each["name"], ", ".join(each["addresses"]), each["mtu"], device_state(each))
        for each in ns["devices"]
        if each["name"] != "lo"
    )
    routes = ((r["dst"], r["via"], r["device"] or r["type"]) for r in ns["routes"])
    drops = sorted((each for each in ns["drops"].items() if each[1]), key=lambda each: -each[1])
    return [
        _table("Devices", ("Name", "Address", "MTU", "State"), devices),
        _table("Routes", ("Destination", "Via", "Device"), routes),
        _table("Dropped packets", ("Reason", "Count"), drops),
    ]


def _sessions(sessions: Iterable[tuple[str, Session]]) -> Json:
    rows = (
        (each["protocol"], peer, ": ".join(filter(None, (each["state"], each["error"]))))
        for peer, each in sorted(sessions, key=lambda pair: pair[1]["up"])
    )
    return _table("Sessions", ("Protocol", "Peer", "State"), rows)


def _phase(pod: Object) -> str:
    status = pod.get("status", {})
    if pod["metadata"].get("deletionTimestamp"):
        return "Terminating"
    if is_marked_ready(pod):
        return "Ready"
    phase = "Not ready" if status.get("phase") == "Running" else status.get("phase", "Pending")
    for container in status.get("containerStatuses", ()):
        if waiting := container.get("state", {}).get("waiting"):
            return str(waiting.get("reason", phase))
    return str(phase)


def _pairs(labels: Object | None) -> str:
    return ", ".join(f"{name}={value}" for name, value in (labels or {}).items())


def _pod(pod: Object, evidence: Evidence) -> list[Json]:
    meta, address = pod["metadata"], pod.get("status", {}).get("podIP", "")
    services = (
        each["metadata"]["name"]
        for each in evidence.all("Service")
        if each["metadata"]["namespace"] == meta["namespace"]
        and service_selects(each["spec"].get("selector"), meta.get("labels"))
    )
    facts = {
        "State": _phase(pod),
        "Address": ", ".join(pod_ips(pod)),
        "Node": pod["spec"].get("nodeName"),
        "Images": ", ".join(each["image"] for each in pod["spec"]["containers"]),
        "Labels": _pairs(meta.get("labels")),
        "Services": ", ".join(services),
    }
    tables = [_facts(facts)]
    if address in evidence.pods_by_address and (owner := evidence.owners.get(address)):
        ports = ((e["protocol"], e["address"], e["port"]) for e in owner.namespace["listeners"])
        tables.append(_table("Listening", ("Protocol", "Address", "Port"), ports))
        tables += _namespace(owner.namespace)
    return tables


def _service(service: Object, evidence: Evidence) -> list[Json]:
    spec = service["spec"]
    facts = {
        "Type": spec.get("type"),
        "Cluster IP": ", ".join(spec.get("clusterIPs") or ()) or spec.get("clusterIP"),
        "External": ", ".join(objects.external_addresses(service)) or spec.get("externalName"),
        "Selector": _pairs(spec.get("selector")),
    }
    ports = (
        (f"{p['port']}/{objects.protocol_of(p)}", p.get("targetPort", ""), p.get("nodePort", ""))
        for p in objects.ports_of(service)
    )
    endpoints = []
    for each in objects.endpoints_of(service, None, evidence):
        pod = evidence.pods_by_address.get(each.ip)
        name = objects.label(pod) if pod else ""
        state = "Ready" if each.ready else "Not ready"
        endpoints.append((name, join_host_port(each.ip, each.port), state))
    return [
        _facts(facts),
        _table("Ports", ("Port", "Target", "Node port"), ports),
        _table("Endpoints", ("Pod", "Address", "State"), endpoints),
    ]


def _gateway(gateway: Object, evidence: Evidence) -> list[Json]:
    table = table_of(evidence.derived(world_of), gateway)
    facts = {"Class": dig(gateway, "spec", "gatewayClassName")}
    facts["Address"] = ", ".join(published(gateway))
    listeners = (
        (e.name, f"{e.port}/{e.protocol}", e.hostname, e.problem.reason if e.problem else "")
        for e in table.listeners
    )
    rules = []
    for parent in table.parents:
        hosts = ", ".join(dict.fromkeys(name for own in parent.hostnames.values() for name in own))
        for rule, own in zip(items(parent.route, "spec", "rules"), parent.backends, strict=True):
            matches = "; ".join(map(describe_match, items(rule, "matches") or [{}]))
            backends = (
                f"{e.name}:{e.port}"
                + (f" weight {e.weight}" if own[1:] else "")
                + (f" ({e.problem.reason})" if e.problem else "")
                for e in own
            )
            served = parent.problem.reason if parent.problem else hosts
            rules.append((objects.label(parent.route), served, matches, ", ".join(backends)))
    return [
        _facts(facts),
        _table("Listeners", ("Name", "Port", "Host", "Problem"), listeners),
        _table("Routes", ("Route", "Hosts", "Match", "Backends"), rules),
    ]


def _link(one: str, other: str, evidence: Evidence) -> list[Json]:
    facts: dict[str, object] = {}
    sessions = []
    if delay_s := evidence.topology.delay_s(one, other):
        facts["Latency"] = f"{delay_s * 1000:g} ms"
    for near, far in ((one, other), (other, one)):
        if (state := evidence.nodes.get(near)) is None:
            facts[near] = evidence.silent.get(near)
            continue
        tunnels = (each for each in state["tunnels"] if far in each["peers"])
        notes = [f"{each['kind']} {each['device']}".strip() for each in tunnels]
        if far in state["detours"]:
            notes.append(f"through {_relays(near, far, evidence)}")
        if problem := state.get("link_problems", {}).get(far):
            notes.append(f"{near} reports the link as {problem}")
        notes += [f"the link {each['effect']}" for each in state["links"] if far in each["peers"]]
        facts[f"{near} to {far}"] = "; ".join(notes)
        sessions += [(f"{near} to {far}", s) for s in state["sessions"] if s["peer"] == far]
    return [_facts(facts), _sessions(sessions)]


def _routed_segment(name: str, snapshot: Snapshot, only: Collection[str] = ()) -> list[Json]:
    topology = snapshot.evidence.topology
    segment = next(each for each in topology.segments if each.name == name)
    rates = {each[:2]: byte_rate(each.bytes_per_s) for each in snapshot.nic_loads}
    facts = {
        "Subnet": ", ".join(map(str, segment.prefixes)),
        "Properties": ", ".join(properties(segment, topology)),
    }
    rows = (
        (
            f"{each.machine.name} {each.interface.name}",
            format_ip(each.ip),
            nic_state(each, snapshot.evidence) or each.machine.state,
            rates.get((each.machine.name, each.interface.name), ""),
        )
        for each in topology.ports[name]
        if not only or each.machine.name in only
    )
    return [_facts(facts, "Link"), _table("Interfaces", ("Name", "Address", "State", "Load"), rows)]


def _server(flow: Flow) -> str:
    name = flow.server.rpartition("/")[2]
    return join_host_port(name, flow.port) if flow.port else name


def _traffic(snapshot: Snapshot, selected: str) -> Json:
    rows = (
        (
            flow.client.rpartition("/")[2],
            _server(flow),
            f"{flow.packets_per_s:g}",
            f"{flow.drops_per_s:g}",
        )
        for flow in snapshot.flows
        if selected in (flow.client, flow.server, flow.service)
    )
    return _table("Traffic", ("From", "To", "Packets/s", "Drops/s"), rows)
