"""Describes the selected machine, pod, Service, entrance, link, segment or group in tables.

``details`` chooses one of the ``_describe_*`` functions by the kind in the selected key.  It adds
the findings and the traffic of that key to their tables, and leaves out the tables without rows.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.diffs.layout import remedy_text
from podwire.diagnosis.core.model.obstacle import in_natural_order
from podwire.diagnosis.core.routing.detours import relays_between, with_reason
from podwire.diagnosis.core.services.gateways import gateway_snapshot
from podwire.diagnosis.core.views import objects
from podwire.emulator.kube.apimachinery.labels import service_selects
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.client.addon_kinds import GATEWAY_GROUP
from podwire.emulator.kube.client.meta import pod_ips
from podwire.emulator.kube.gateway.entrances import published
from podwire.emulator.kube.gateway.tables import table_of
from podwire.emulator.kube.gateway.tracing import describe_match
from podwire.emulator.net.addr import format_ip, join_host_port
from podwire.emulator.net.topology import MANAGEMENT
from podwire.map.core import actions
from podwire.map.core.keys import INGRESS_CONTROLLER, finding_key, title_of
from podwire.map.core.link_facts import device_state, nic_state, properties
from podwire.map.core.packets.points import capture_points
from podwire.map.core.scene.entrances import Entrance, backend_key, entrances
from podwire.map.core.scene.states import is_marked_ready
from podwire.map.core.snapshot import root_namespace
from podwire.map.core.wording import byte_rate, join_present, route_destination

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.host.control.node_state import NamespaceState, Session
    from podwire.emulator.kube.gateway.attachment import Parent
    from podwire.emulator.kube.gateway.mirrors import Mirror
    from podwire.emulator.kube.gateway.references import Backend
    from podwire.emulator.net.topology import Machine
    from podwire.map.core.actions import Json
    from podwire.map.core.snapshot import Snapshot

# The title of a longer table says how many rows it would have.
MAX_ROWS: Final = 40


class _Description(NamedTuple):
    """The title, tables and buttons of a selection; the first table is its overview."""

    title: str
    tables: list[Json]
    actions: Sequence[Json] = ()


def details(snapshot: Snapshot, selected: str, members: Collection[str] = ()) -> Json | None:
    """Return the details of a key, or None if it does not exist.

    ``members`` are the names of the machines in a selected group.
    """
    description = _describe(snapshot, selected, members)
    if description is None:
        return None
    overview, *others = description.tables
    tables = [_findings(snapshot, selected), overview, _traffic(snapshot, selected), *others]
    return {
        "key": selected,
        "title": description.title,
        "tables": [table for table in tables if table["rows"]],
        "actions": list(description.actions),
        "capture_points": capture_points(snapshot.evidence, selected),
    }


def _describe(snapshot: Snapshot, selected: str, members: Collection[str]) -> _Description | None:
    evidence = snapshot.evidence
    topology = evidence.topology
    kind, _, name = selected.partition("/")
    # An object's key continues with its namespace and name, and a link's with two machines.
    first, _, second = name.partition("/")
    if kind == "machine" and name in topology.by_name:
        return _describe_machine(topology.by_name[name], evidence)
    if kind == "pod" and (pod := evidence.get("Pod", second, first)):
        return _describe_pod(pod, evidence)
    if kind == "service" and (service := evidence.get("Service", second, first)):
        return _describe_service(service, evidence)
    if kind == "gateway" and (gateway := evidence.get(f"Gateway.{GATEWAY_GROUP}", second, first)):
        return _describe_gateway(gateway, evidence)
    if kind == "ingress" and (entrance := evidence.derived(entrances).get(selected)):
        return _describe_ingress_controller(entrance, name)
    if kind == "link" and first != second and {first, second} <= topology.by_name.keys():
        return _describe_link(first, second, snapshot)
    if kind == "segment":
        return _describe_segment(name, snapshot)
    if kind == "group" and members:
        machines = [machine for machine in topology.machines if machine.name in members]
        return _Description(f"Group {name}", [_machines_table(machines)])
    return None


def _table(title: str, columns: Sequence[str], rows: Sequence[Sequence[object]]) -> Json:
    """Return a table of at most ``MAX_ROWS`` rows, with each cell as a string."""
    if len(rows) > MAX_ROWS:
        title = f"{title} (first {MAX_ROWS} of {len(rows)})"
    cells = [list(map(str, row)) for row in rows[:MAX_ROWS]]
    return {"title": title, "columns": list(columns), "rows": cells}


def _facts_table(facts: Mapping[str, object], title: str = "Overview") -> Json:
    """Return a table of the facts that have a value."""
    rows = [(name, value) for name, value in facts.items() if value]
    return _table(title, ("Property", "Value"), rows)


def _findings(snapshot: Snapshot, selected: str) -> Json:
    rows = []
    for finding in snapshot.findings:
        if finding_key(finding) == selected:
            rows.append((finding.cause, remedy_text(finding.remedy)))
    return _table("Findings", ("Cause", "Remedy"), rows)


def _traffic(snapshot: Snapshot, selected: str) -> Json:
    rows = []
    for flow in snapshot.flows:
        if selected not in flow.involved_keys:
            continue
        client = title_of(flow.client)
        server = title_of(flow.server)
        if flow.port:
            server = join_host_port(server, flow.port)
        if len(snapshot.evidence.versions) > 1:
            server += f" (IPv{flow.version})"
        rows.append((client, server, f"{flow.packets_per_s:g}", f"{flow.drops_per_s:g}"))
    return _table("Traffic", ("From", "To", "Packets/s", "Drops/s"), rows)


def _describe_machine(machine: Machine, evidence: Evidence) -> _Description:
    name = machine.name
    node = evidence.nodes.get(name)
    state = "waiting for its response" if name in evidence.waiting else machine.state
    facts: dict[str, object] = {
        "Kind": machine.kind,
        "State": evidence.silent.get(name, state),
        "Address": _addresses(machine),
        "Runs on": machine.runs_on,
        "Machine": evidence.hosts.get(name, ""),
        "Zone": machine.zone,
        "Rack": machine.rack,
        "AS": machine.asn if machine.kind == "router" else None,
        "Loopback": format_ip(machine.loopback) if machine.loopback else None,
        "Gateway": ", ".join(map(format_ip, machine.gateways)),
        "Pod range": ", ".join(node["subnets"]) if node else None,
    }
    tables = [_facts_table(facts), _pods_table(name, evidence)]
    if node is not None:
        sessions = [
            (session["peer"] or session["address"], session) for session in node["sessions"]
        ]
        tables += _namespace_tables(root_namespace(node))
        tables.append(_sessions_table(sessions))
        tables.append(_detours_table(name, evidence))
        tables.append(_table("Daemons", ("Name", "State"), list(node["daemons"].items())))
    return _Description(name, tables, actions.machine_actions(name, evidence.topology))


def _addresses(machine: Machine) -> str:
    addresses: list[str] = []
    for nic in machine.interfaces:
        addresses += map(str, nic.addresses)
    return ", ".join(addresses)


def _machines_table(machines: Iterable[Machine]) -> Json:
    """List machines; those that are not running come first."""
    ordered = sorted(machines, key=lambda machine: machine.state == "running")
    rows = [(machine.name, _addresses(machine), machine.state) for machine in ordered]
    return _table("Machines", ("Name", "Address", "State"), rows)


def _pods_table(machine: str, evidence: Evidence) -> Json:
    """List the pods of the Node that a machine has registered, whose name may differ from its."""
    node_names = set()
    for node in evidence.all("Node"):
        name = node["metadata"]["name"]
        if objects.machine_of(name, evidence) == machine:
            node_names.add(name)
    rows = []
    for pod in evidence.all("Pod"):
        if pod["spec"].get("nodeName") in node_names:
            address = pod.get("status", {}).get("podIP", "")
            rows.append((objects.label(pod), address, _pod_state(pod)))
    return _table("Pods", ("Name", "Address", "State"), rows)


def _detours_table(machine: str, evidence: Evidence) -> Json:
    peers = in_natural_order(evidence.nodes[machine]["detours"])
    rows = [(peer, _relays(machine, peer, evidence)) for peer in peers]
    return _table("Detours", ("To", "Relays"), rows)


def _relays(source: str, target: str, evidence: Evidence) -> str:
    """Name every relay of a detour, or only the first one while the path has a loop."""
    relays = relays_between(evidence, source, target)
    text = " → ".join(relays) or evidence.nodes[source]["detours"][target]
    return with_reason(text, evidence, source, target)


def _namespace_tables(namespace: NamespaceState) -> list[Json]:
    """Return the devices, the routes and the most frequent drops of a network namespace."""
    devices = []
    for device in namespace["devices"]:
        if device["name"] != "lo":
            addresses = ", ".join(device["addresses"])
            devices.append((device["name"], addresses, device["mtu"], device_state(device)))
    routes = []
    for route in namespace["routes"]:
        routes.append((route_destination(route), route["via"], route["device"] or route["type"]))
    counts = namespace["drops"]
    reasons = sorted(counts, key=lambda reason: -counts[reason])
    drops = [(reason, counts[reason]) for reason in reasons if counts[reason]]
    return [
        _table("Devices", ("Name", "Address", "MTU", "State"), devices),
        _table("Routes", ("Destination", "Via", "Device"), routes),
        _table("Dropped packets", ("Reason", "Count"), drops),
    ]


def _sessions_table(sessions: Iterable[tuple[str, Session]]) -> Json:
    """List sessions, each with the name for its peer; those that are down come first."""
    up: list[tuple[str, str, str]] = []
    down: list[tuple[str, str, str]] = []
    for peer, session in sessions:
        row = (session["protocol"], peer, join_present(": ", session["state"], session["error"]))
        if session["up"]:
            up.append(row)
        else:
            down.append(row)
    return _table("Sessions", ("Protocol", "Peer", "State"), down + up)


def _describe_pod(pod: Object, evidence: Evidence) -> _Description:
    facts = {
        "State": _pod_state(pod),
        "Address": ", ".join(pod_ips(pod)),
        "Node": pod["spec"].get("nodeName"),
        "Images": ", ".join(container["image"] for container in pod["spec"]["containers"]),
        "Labels": _format_labels(pod["metadata"].get("labels")),
        "Services": ", ".join(_services_selecting(pod, evidence)),
    }
    tables = [_facts_table(facts)]
    address = pod.get("status", {}).get("podIP", "")
    # A pod in the host's network has no namespace of its own to show.
    if address in evidence.pods_by_address and (owner := evidence.owners.get(address)):
        listeners = []
        for listener in owner.namespace["listeners"]:
            listeners.append((listener["protocol"], listener["address"], listener["port"]))
        tables.append(_table("Listening", ("Protocol", "Address", "Port"), listeners))
        tables += _namespace_tables(owner.namespace)
    return _Description(f"Pod {objects.label(pod)}", tables)


def _pod_state(pod: Object) -> str:
    """Return a pod's state in a word or two; a waiting container gives its reason."""
    if pod["metadata"].get("deletionTimestamp"):
        return "Terminating"
    if is_marked_ready(pod):
        return "Ready"
    status = pod.get("status", {})
    phase = status.get("phase", "Pending")
    if phase == "Running":
        phase = "Not ready"
    for container in status.get("containerStatuses", ()):
        if waiting := container.get("state", {}).get("waiting"):
            return str(waiting.get("reason", phase))
    return str(phase)


def _services_selecting(pod: Object, evidence: Evidence) -> list[str]:
    """Return the names of the Services whose selectors match a pod."""
    metadata = pod["metadata"]
    names = []
    for service in evidence.all("Service"):
        if service["metadata"]["namespace"] != metadata["namespace"]:
            continue
        if service_selects(service["spec"].get("selector"), metadata.get("labels")):
            names.append(service["metadata"]["name"])
    return names


def _format_labels(labels: Object | None) -> str:
    return ", ".join(f"{name}={value}" for name, value in (labels or {}).items())


def _describe_service(service: Object, evidence: Evidence) -> _Description:
    spec = service["spec"]
    facts = {
        "Type": spec.get("type"),
        "Cluster IP": ", ".join(spec.get("clusterIPs") or ()) or spec.get("clusterIP"),
        "External": ", ".join(objects.external_addresses(service)) or spec.get("externalName"),
        "Selector": _format_labels(spec.get("selector")),
    }
    ports = []
    for port in objects.ports_of(service):
        number = f"{port['port']}/{objects.protocol_of(port)}"
        ports.append((number, port.get("targetPort", ""), port.get("nodePort", "")))
    endpoints = []
    for endpoint in objects.endpoints_of(service, None, evidence):
        pod = evidence.pods_by_address.get(endpoint.ip)
        name = objects.label(pod) if pod else ""
        state = "Ready" if endpoint.ready else "Not ready"
        endpoints.append((name, join_host_port(endpoint.ip, endpoint.port), state))
    tables = [
        _facts_table(facts),
        _table("Ports", ("Port", "Target", "Node port"), ports),
        _table("Endpoints", ("Pod", "Address", "State"), endpoints),
    ]
    return _Description(f"Service {objects.label(service)}", tables)


def _describe_gateway(gateway: Object, evidence: Evidence) -> _Description:
    routing = table_of(evidence.derived(gateway_snapshot), gateway)
    facts = {
        "Class": dig(gateway, "spec", "gatewayClassName"),
        "Address": ", ".join(published(gateway)),
    }
    listeners = []
    for listener in routing.listeners:
        port = f"{listener.port}/{listener.protocol}"
        problem = listener.problem.reason if listener.problem else ""
        listeners.append((listener.name, port, listener.hostname, problem))
    rules = []
    for parent in routing.parents:
        rules += _rule_rows(parent)
    tables = [
        _facts_table(facts),
        _table("Listeners", ("Name", "Port", "Host", "Problem"), listeners),
        _table("Routes", ("Route", "Hosts", "Match", "Backends"), rules),
    ]
    return _Description(f"Gateway {objects.label(gateway)}", tables)


def _describe_ingress_controller(entrance: Entrance, namespace: str) -> _Description:
    addresses = [each for front in entrance.fronts for each in objects.external_addresses(front)]
    rows = []
    for route in entrance.routes:
        service = title_of(backend_key(route))
        backend = f"{service}:{route.port}" if service else ""
        rows.append((objects.label(route.ingress), route.host or "*", route.match, backend))
    tables = [
        _facts_table({"Namespace": namespace, "Address": ", ".join(addresses)}),
        _table("Routes", ("Ingress", "Host", "Match", "Backend"), rows),
    ]
    return _Description(INGRESS_CONTROLLER, tables)


def _rule_rows(parent: Parent) -> list[tuple[str, str, str, str]]:
    """Return a row for each rule of a route; a rejected route has the reason in place of hosts."""
    if parent.problem:
        hosts = parent.problem.reason
    else:
        hostnames: list[str] = []
        for of_listener in parent.hostnames.values():
            hostnames += of_listener
        hosts = ", ".join(dict.fromkeys(hostnames))
    rows = []
    for index, rule in enumerate(items(parent.route, "spec", "rules")):
        backends = _format_backends(parent.backends[index], parent.mirrors[index])
        matches = "; ".join(map(describe_match, items(rule, "matches") or [{}]))
        rows.append((objects.label(parent.route), hosts, matches, backends))
    return rows


def _format_backends(backends: Sequence[Backend], mirrors: Sequence[Mirror]) -> str:
    texts = []
    for backend in backends:
        text = f"{backend.name}:{backend.port}"
        if len(backends) > 1:
            text += f" weight {backend.weight}"
        if backend.problem:
            text += f" ({backend.problem.reason})"
        texts.append(text)
    for mirror in mirrors:
        text = f"mirror {mirror.backend.name}:{mirror.backend.port}"
        if mirror.share < 1:
            text += f" {mirror.share * 100:.3g} %"
        if mirror.backend.problem:
            text += f" ({mirror.backend.problem.reason})"
        texts.append(text)
    return ", ".join(texts)


def _describe_link(one: str, other: str, snapshot: Snapshot) -> _Description:
    evidence = snapshot.evidence
    topology = evidence.topology
    facts: dict[str, object] = {}
    if delay_s := topology.delay_s(one, other):
        facts["Latency"] = f"{delay_s * 1000:g} ms"
    sessions = []
    for near, far in ((one, other), (other, one)):
        node = evidence.nodes.get(near)
        if node is None:
            facts[near] = evidence.silent.get(near)
            continue
        direction = f"{near} to {far}"
        facts[direction] = "; ".join(_link_notes(near, far, evidence))
        sessions += [(direction, session) for session in node["sessions"] if session["peer"] == far]
    tables = [_facts_table(facts), _sessions_table(sessions)]
    if topology.is_routed:
        segments_of_one = {nic.segment for nic in topology.by_name[one].interfaces}
        for nic in topology.by_name[other].interfaces:
            if nic.segment in segments_of_one:
                tables += _routed_segment_tables(nic.segment, snapshot, only=(one, other))
    offered = actions.link_actions(one, other, topology)
    return _Description(f"Link between {one} and {other}", tables, offered)


def _link_notes(near: str, far: str, evidence: Evidence) -> list[str]:
    """Return what one machine reports about its path to another: tunnels, a detour and faults."""
    node = evidence.nodes[near]
    notes = []
    for tunnel in node["tunnels"]:
        if far in tunnel["peers"]:
            notes.append(f"{tunnel['kind']} {tunnel['device']}".strip())
    if graph := evidence.topology.graph:
        notes += [each.reason for each in graph.impairments_between(near, far)]
    if far in node["detours"]:
        notes.append(f"through {_relays(near, far, evidence)}")
    if problem := node["link_problems"].get(far):
        notes.append(f"{near} reports the link as {problem}")
    for link in node["links"]:
        if far in link["peers"]:
            notes.append(f"the link {link['effect']}")
    return notes


def _describe_segment(name: str, snapshot: Snapshot) -> _Description | None:
    topology = snapshot.evidence.topology
    if topology.is_routed and name in topology.ports:
        title = "Management network" if name == MANAGEMENT else f"Segment {name}"
        tables = _routed_segment_tables(name, snapshot)
        return _Description(title, tables, actions.segment_actions(name, topology))
    for segment in topology.segments:
        if segment.name == name:
            overview = _facts_table({"Ranges": ", ".join(map(str, segment.prefixes))})
            attached = [port.machine for port in topology.ports[name]]
            return _Description(f"Segment {name}", [overview, _machines_table(attached)])
    return None


def _routed_segment_tables(name: str, snapshot: Snapshot, only: Collection[str] = ()) -> list[Json]:
    """Describe a routed cluster's segment and its interfaces; ``only`` selects their machines."""
    topology = snapshot.evidence.topology
    segments = {segment.name: segment for segment in topology.segments}
    facts = {
        "Subnet": ", ".join(map(str, segments[name].prefixes)),
        "Properties": ", ".join(properties(segments[name], topology)),
    }
    rates = {}
    for load in snapshot.nic_loads:
        rates[load.machine, load.interface] = byte_rate(load.bytes_per_s)
    rows = []
    for port in topology.ports[name]:
        machine, nic = port.machine.name, port.interface.name
        if only and machine not in only:
            continue
        state = nic_state(port, snapshot.evidence) or port.machine.state
        rows.append((f"{machine} {nic}", format_ip(port.ip), state, rates.get((machine, nic), "")))
    return [
        _facts_table(facts, title="Link"),
        _table("Interfaces", ("Name", "Address", "State", "Load"), rows),
    ]
