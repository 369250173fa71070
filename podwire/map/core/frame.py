"""Builds a frame: everything that one viewer's page shows, as JSON."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Final

from podwire.agents import networks
from podwire.diagnosis.core.diffs.layout import remedy_parts
from podwire.diagnosis.core.stuck_pods import grouped
from podwire.diagnosis.core.views import objects
from podwire.emulator.base.commands import Command
from podwire.emulator.base.text.phrases import counted
from podwire.map.core import actions
from podwire.map.core.details import details
from podwire.map.core.keys import finding_key, object_key
from podwire.map.core.scene import draw, layout, legend
from podwire.map.core.scene.entrances import entrances_for
from podwire.map.core.snapshot import key
from podwire.map.core.symptoms import symptom_details, symptom_events, symptoms_of
from podwire.map.core.wording import join_present

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.emulator.net.faults import Fault
    from podwire.map.core.actions import Json
    from podwire.map.core.element import Element
    from podwire.map.core.events import Event
    from podwire.map.core.snapshot import Flow, Snapshot, View
    from podwire.map.core.timers import Timer

    # Receives the picture's layout, and returns what is drawn over the picture.
    Overlay = Callable[..., Element]

MAX_FINDINGS: Final = 50
MAX_EFFECTS: Final = 5
# The choices for the ends of a probe, of each kind: pods, Services and machines.
MAX_ENDPOINTS: Final = 500
_TUNNEL_NAMES: Final = {"vxlan": "VXLAN", "ipip": "IP in IP", "direct": "direct routes"}


@dataclass(frozen=True)
class Observation:
    """The result of one poll, which all viewers share."""

    cluster: str
    snapshot: Snapshot
    events: tuple[Event, ...] = ()
    timers: tuple[Timer, ...] = ()
    # The time between two updates of the traffic.
    interval_s: float = 0.0
    # A sentence that says which part is out of date, or "".
    stale: str = ""
    # What each link fault has matched, in words.
    fault_counts: Mapping[Fault, str] = field(default_factory=dict)


def frame_of(observation: Observation, view: View, overlay: Overlay | None = None) -> Json:
    """Return the frame of a view, without the fields that depend on the time or the server."""
    evidence = observation.snapshot.evidence.of_version(view.version)
    snapshot = replace(observation.snapshot, evidence=evidence)
    events = observation.events
    if view.hides_causes:
        snapshot, events = symptoms_of(snapshot), symptom_events(events)
        evidence = snapshot.evidence
    members: Sequence[str] = ()
    if view.selected.startswith("group/"):
        # Groups are not part of the cluster; the layout forms them.
        members = layout(snapshot, view).groups.get(view.selected, ())
    frame: Json = {
        "cluster": observation.cluster,
        "network": evidence.network,
        "protocol": _protocol_name(evidence),
        "versions": list(evidence.versions),
        "heading": _heading(evidence),
        "summary": _summary(snapshot),
        "scene": draw(snapshot, view, overlay).to_json(),
        "legend": _legend(snapshot, view),
        "findings": [_finding(finding) for finding in snapshot.findings[:MAX_FINDINGS]],
        "events": [event._asdict() for event in events],
        "timers": [timer._asdict() for timer in observation.timers],
        "flows": [flow._asdict() for flow in _flows_of(snapshot, view.namespace)],
        "endpoints": _probe_endpoints(evidence, view.namespace),
        "namespaces": [namespace["metadata"]["name"] for namespace in evidence.all("Namespace")],
        "details": details(snapshot, view.selected, members),
        "faults": actions.faults(evidence.topology, observation.fault_counts),
        "interval_s": observation.interval_s,
        "stale": observation.stale,
    }
    if snapshot.notes:
        frame["notes"] = [_finding(note) for note in snapshot.notes[:MAX_FINDINGS]]
    if snapshot.stuck_pods:
        groups = grouped(snapshot.stuck_pods)
        frame["stuck_pods"] = [_finding(note) for note in groups[:MAX_FINDINGS]]
    if snapshot.is_partly_checked:
        frame["full_check"] = str(Command("podwire diagnose", cluster=observation.cluster))
    if frame["protocol"] and networks.find(evidence.network).is_passive:
        frame["is_passive"] = True
    if view.hides_causes:
        frame["details"] = symptom_details(frame["details"])
        frame["hidden_findings"] = snapshot.hidden_findings
    actions.add_commands(frame, observation.cluster)
    return frame


def _protocol_name(evidence: Evidence) -> str:
    """Return the name of the pod network's protocol view, or "" if it has none."""
    if not evidence.network:
        return ""
    protocol_view = networks.find(evidence.network).protocol_view
    if protocol_view is None:
        return ""
    name, _ = protocol_view
    return name


def _heading(evidence: Evidence) -> str:
    """Name the pod network and its kinds of tunnels, as in "flannel · VXLAN"."""
    routers = {router.name for router in evidence.topology.of_kind("router")}
    kinds = set()
    for name, node in evidence.nodes.items():
        if name not in routers:
            kinds |= {tunnel["kind"] for tunnel in node["tunnels"]}
    names = sorted(_TUNNEL_NAMES.get(kind, kind) for kind in kinds)
    return join_present(" · ", evidence.network, " and ".join(names))


def _summary(snapshot: Snapshot) -> str:
    """Count the nodes and the findings, as in "3 nodes, no findings"."""
    nodes = snapshot.evidence.topology.of_kind("node")
    finding_count = len(snapshot.findings) + snapshot.hidden_findings
    return f"{_how_many(len(nodes), 'node')}, {_how_many(finding_count, 'finding')}"


def _how_many(count: int, noun: str) -> str:
    return counted(count, noun) if count else f"no {noun}s"


def _legend(snapshot: Snapshot, view: View) -> list[Json]:
    return [{"sample": sample.to_json(), "text": text} for sample, text in legend(snapshot, view)]


def _finding(finding: Finding) -> Json:
    kind, name, namespace = finding.subject
    return {
        "kind": finding.kind,
        "cause": finding.cause,
        "remedy": finding.remedy,
        "remedy_parts": [part._asdict() for part in remedy_parts(finding.remedy, finding.diff)],
        "diff": list(finding.diff),
        "effects": list(finding.effects[:MAX_EFFECTS]),
        "key": finding_key(finding),
        # The dashboard also has pages for objects that the map does not draw, such as Deployments.
        "subject": key(kind.lower(), name, namespace),
    }


def _flows_of(snapshot: Snapshot, namespace: str) -> list[Flow]:
    """Return the flows of a namespace's pods, Services and entrances; for "", all flows."""
    own_entrances = entrances_for(snapshot.evidence, namespace)

    def is_own(involved: str) -> bool:
        return not namespace or f"/{namespace}/" in involved or involved in own_entrances

    return [flow for flow in snapshot.flows if any(map(is_own, flow.involved_keys))]


def _probe_endpoints(evidence: Evidence, namespace: str) -> Json:
    """Return what a probe can start from and go to, labelled as ``podwire trace`` names them."""
    pods = []
    for pod in _objects_in(namespace, "Pod", evidence):
        if pod.get("status", {}).get("phase") == "Running":
            pods.append({"key": object_key("pod", pod), "label": objects.label(pod)})
    machines = []
    for machine in evidence.topology.of_kind("node", "machine", "client", "router"):
        machines.append({"key": key("machine", machine.name), "label": machine.name})
    services = []
    for service in _objects_in(namespace, "Service", evidence):
        for label in _service_labels(service):
            services.append({"key": object_key("service", service), "label": label})
    sources = pods[:MAX_ENDPOINTS] + machines[:MAX_ENDPOINTS]
    return {"sources": sources, "targets": services[:MAX_ENDPOINTS] + sources}


def _objects_in(namespace: str, kind: str, evidence: Evidence) -> list[Object]:
    """Return the objects of a namespace, or for "" all of them, starting with the default one's."""
    if namespace:
        return [obj for obj in evidence.all(kind) if obj["metadata"]["namespace"] == namespace]
    return sorted(evidence.all(kind), key=lambda obj: obj["metadata"]["namespace"] != "default")


def _service_labels(service: Object) -> list[str]:
    """Return a target such as "web.shop:80" for each port of a Service."""
    name = service["metadata"]["name"]
    namespace = service["metadata"]["namespace"]
    if namespace != "default":
        name += f".{namespace}"
    labels = [f"{name}:{port['port']}" for port in objects.ports_of(service)]
    # TCP and UDP may use the same port.
    return list(dict.fromkeys(labels))
