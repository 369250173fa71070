"""Builds a frame: everything that one viewer's page shows."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final

from podwire.agents import networks
from podwire.emulator.base.text.phrases import counted
from podwire.emulator.diagnosis.core import objects
from podwire.emulator.map.core import actions
from podwire.emulator.map.core.details import details
from podwire.emulator.map.core.keys import finding_key, object_key
from podwire.emulator.map.core.scene import draw, layout, legend
from podwire.emulator.map.core.snapshot import key

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.map.core.actions import Json
    from podwire.emulator.map.core.element import Element
    from podwire.emulator.map.core.events import Event
    from podwire.emulator.map.core.snapshot import Flow, Snapshot, View
    from podwire.emulator.map.core.timers import Timer

    Overlay = Callable[..., Element]

MAX_FINDINGS: Final = 50
MAX_EFFECTS: Final = 5
# Of each kind: pods, Services and machines.
MAX_ENDPOINTS: Final = 500
_TUNNELS: Final = {"vxlan": "VXLAN", "ipip": "IP in IP", "direct": "direct routes"}


@dataclass(frozen=True)
class Observation:
    """The result of one poll; ``stale`` says which part of it is out of date, if any."""

    cluster: str
    snapshot: Snapshot
    events: tuple[Event, ...] = ()
    timers: tuple[Timer, ...] = ()
    interval_s: float = 0.0
    stale: str = ""


def frame_of(seen: Observation, view: View, overlay: Overlay | None = None) -> Json:
    """Return the frame of a view, without what depends on the time or the server."""
    snapshot = replace(seen.snapshot, evidence=seen.snapshot.evidence.of_version(view.version))
    members: Sequence[str] = ()
    if view.selected.startswith("group/"):
        members = layout(snapshot, view).groups.get(view.selected, ())
    evidence = snapshot.evidence
    nodes = len(evidence.topology.of_kind("node"))
    protocol = networks.find(evidence.network).protocol_view if evidence.network else None
    frame = {
        "cluster": seen.cluster,
        "network": evidence.network,
        "protocol": protocol[0] if protocol else "",
        "versions": list(evidence.versions),
        "heading": _heading(evidence),
        "summary": f"{_how_many(nodes, 'node')}, {_how_many(len(snapshot.findings), 'finding')}",
        "scene": draw(snapshot, view, overlay).to_json(),
        "legend": [
            {"sample": sample.to_json(), "text": text} for sample, text in legend(snapshot, view)
        ],
        "findings": [
            {
                "kind": each.kind,
                "cause": each.cause,
                "remedy": each.remedy,
                "effects": list(each.effects[:MAX_EFFECTS]),
                "key": finding_key(each),
            }
            for each in snapshot.findings[:MAX_FINDINGS]
        ],
        "events": [each._asdict() for each in seen.events],
        "timers": [each._asdict() for each in seen.timers],
        "flows": [each._asdict() for each in snapshot.flows if _concerns(each, view.namespace)],
        "endpoints": _endpoints(evidence, view.namespace),
        "namespaces": [each["metadata"]["name"] for each in evidence.all("Namespace")],
        "details": details(snapshot, view.selected, members),
        "faults": actions.faults(evidence.topology),
        "interval_s": seen.interval_s,
        "stale": seen.stale,
    }
    actions.add_commands(frame, seen.cluster)
    return frame


def _concerns(flow: Flow, namespace: str) -> bool:
    keys = (flow.client, flow.server, flow.service)
    return not namespace or any(f"/{namespace}/" in each for each in keys)


def _how_many(count: int, noun: str) -> str:
    return counted(count, noun) if count else f"no {noun}s"


def _heading(evidence: Evidence) -> str:
    routers = {each.name for each in evidence.topology.of_kind("router")}
    nodes = (node for name, node in evidence.nodes.items() if name not in routers)
    kinds = {each["kind"] for node in nodes for each in node["tunnels"]}
    tunnels = " and ".join(sorted(_TUNNELS.get(each, each) for each in kinds))
    return " · ".join(filter(None, (evidence.network, tunnels)))


def _endpoints(evidence: Evidence, namespace: str) -> Json:
    """Return what a probe can start from and go to, labelled as ``podwire trace`` names them."""

    def shown(kind: str) -> list[Object]:
        found = (e for e in evidence.all(kind) if namespace in ("", e["metadata"]["namespace"]))
        return sorted(found, key=lambda each: each["metadata"]["namespace"] != "default")

    running = (each for each in shown("Pod") if each.get("status", {}).get("phase") == "Running")
    pods = [{"key": object_key("pod", each), "label": objects.label(each)} for each in running]
    machines = [
        {"key": key("machine", each.name), "label": each.name}
        for each in evidence.topology.of_kind("node", "machine", "client", "router")
    ]
    services = [
        {"key": object_key("service", each), "label": label}
        for each in shown("Service")
        for label in _service_labels(each)
    ]
    sources = pods[:MAX_ENDPOINTS] + machines[:MAX_ENDPOINTS]
    return {"sources": sources, "targets": services[:MAX_ENDPOINTS] + sources}


def _service_labels(service: Object) -> list[str]:
    meta = service["metadata"]
    name = meta["name"] + ("" if meta["namespace"] == "default" else f".{meta['namespace']}")
    ports = dict.fromkeys(each["port"] for each in objects.ports_of(service))
    return [f"{name}:{port}" for port in ports]
