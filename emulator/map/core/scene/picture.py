"""Puts the layers of the picture together, and highlights the selection."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.map.core.element import Element, element
from podwire.emulator.map.core.scene import traffic, tunnels, wire
from podwire.emulator.map.core.scene.arrangement import HEIGHT, WIDTH, flat_layout
from podwire.emulator.map.core.scene.cards import cards, strip
from podwire.emulator.map.core.scene.control import control
from podwire.emulator.map.core.scene.detours import lay_detours
from podwire.emulator.map.core.scene.fabric import links
from podwire.emulator.map.core.scene.fabric.arrangement import fabric_layout
from podwire.emulator.map.core.scene.fabric.places import FabricLayout
from podwire.emulator.map.core.scene.fabric.sessions import sessions as fabric_sessions
from podwire.emulator.map.core.scene.geometry import rounded
from podwire.emulator.map.core.scene.marks import marks
from podwire.emulator.map.core.scene.shapes import path
from podwire.emulator.map.core.snapshot import key

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.map.core.scene.arrangement import Layout
    from podwire.emulator.map.core.scene.space import Drawn
    from podwire.emulator.map.core.snapshot import Snapshot, View

# The place in an overlay where the picture's labels are repeated, above the overlay's lines.
LABELS: Final = element("g", class_="labels", aria_hidden="true")


def layout(snapshot: Snapshot, view: View) -> Layout:
    """Place the machines, pods and Services of a snapshot."""
    place = fabric_layout if snapshot.evidence.topology.is_routed else flat_layout
    return place(snapshot, view)


def draw(
    snapshot: Snapshot, view: View, overlay: Callable[[Layout], Element | None] | None = None
) -> Element:
    """Return the ``svg`` element of a snapshot, with the result of ``overlay`` on top."""
    evidence, places = snapshot.evidence, layout(snapshot, view)
    # A probe takes the place of the selection: it dims only the flows, and hides rates.
    snapshot = replace(snapshot, loads=(), nic_loads=()) if overlay else snapshot
    chosen = {"probe"} if overlay else _chosen(places, view.selected)
    near = set() if overlay else _neighbors(snapshot, places, chosen)

    def group(layer: str, children: Iterable[Element | None]) -> Element:
        """Keep the group of a hidden layer, so that the page's elements stay in their places."""
        shown = children if not layer or layer in view.layers else ()
        lit = (_highlight(each, view.selected, near) for each in shown if each)
        return element("g", *lit, data_layer=layer or None)

    # All lines are laid before the labels; of both, the more important ones choose first.
    faults = wire.fault_lines(places) if "wire" in view.layers else {}
    detours = lay_detours(evidence, places, view.selected) if "tunnels" in view.layers else []
    arrows = traffic.lay_arrows(snapshot.flows if "traffic" in view.layers else (), places, chosen)
    endpoints = group("", traffic.endpoints(places, chosen, arrows))
    fault_labels = group("wire", wire.faults(places, faults))
    tunnel_faults = group("tunnels", tunnels.faults(evidence, places))
    lines, link_labels = links.links(snapshot, places) if "wire" in view.layers else ([], [])
    numbers = group("", marks(snapshot, places))
    detour_labels = [each.label(places.space) for each in detours]
    sessions, session_labels = _control(evidence, places) if "control" in view.layers else ([], [])
    pipes = [*tunnels.tunnels(evidence, places)] if "tunnels" in view.layers else []
    flows, flow_labels = traffic.flows(arrows, places, chosen)
    layers = (
        group("", wire.areas(places)),
        group("wire", (*wire.cables(snapshot, places), *lines)),
        group("", wire.selected_link(places, view.selected)),
        group("control", sessions),
        group("tunnels", pipes[:1]),
        group("", wire.segment(snapshot, places)),
        group("", cards(evidence, places, view.opened)),
        endpoints,
        group("traffic", flows),
        group("", strip(places)),
        group("wire", (path(rounded(line), f"fault {e.tone}") for e, line in faults.values())),
        group("tunnels", (*(each.lines for each in detours), *pipes[1:], *detour_labels)),
        group("traffic", flow_labels),
        group("wire", link_labels),
        group("wire", wire.loads(snapshot, places)),
        group("control", session_labels),
        fault_labels,
        tunnel_faults,
        numbers,
    )
    above = overlay(places) if overlay else None
    is_large = places.width > WIDTH or places.height > HEIGHT
    size = " fabric" * isinstance(places, FabricLayout) + " oversized" * is_large
    return element(
        "svg",
        *layers,
        _with_labels(above, tuple(_labels(layers))) if above else None,
        class_=f"scene {tunnels.tunnel_kind(evidence)}{size}",
        width=places.width if is_large else None,
        height=places.height if is_large else None,
        viewBox=f"0 0 {places.width} {places.height}",
        role="group",
        aria_label="Map of the cluster",
    )


def _control(evidence: Evidence, places: Layout) -> tuple[Drawn, Drawn]:
    if isinstance(places, FabricLayout):
        return fabric_sessions(evidence, places)
    return control(evidence, places)


def _labels(drawn: Iterable[Element | str]) -> Iterator[Element]:
    """Yield copies of the labels that lie on wires and tunnels."""
    for each in drawn:
        if isinstance(each, str):
            continue
        styles = each.attributes.get("class", "").split()
        if not {"pill", "mark", "broken"}.isdisjoint(styles):
            yield each
        elif "segment" in styles:
            yield element("g", each.children[-1], class_="wire-label")
        else:
            yield from _labels(each.children)


def _with_labels(drawn: Element | str, labels: tuple[Element, ...]) -> Element | str:
    """Put the labels into an overlay, wherever it has ``LABELS``."""
    if isinstance(drawn, str):
        return drawn
    if drawn == LABELS:
        return drawn._replace(children=labels)
    return drawn._replace(children=tuple(_with_labels(each, labels) for each in drawn.children))


def _chosen(places: Layout, selected: str) -> set[str]:
    """Return the keys that a selection includes; none if it dims nothing."""
    kind, _, name = selected.partition("/")
    if kind == "link":
        return {key("machine", each) for each in name.split("/")}
    if kind not in ("machine", "pod", "service", "gateway") or not places.shown(selected):
        return set()
    pods = places.inventory.pods_on.get(name, ()) if kind == "machine" else ()
    return {selected, *(each.key for each in pods)}


def _neighbors(snapshot: Snapshot, places: Layout, own: set[str]) -> set[str]:
    """Return the keys that stay bright: the selection's, and those that are connected to them."""
    inventory, near = places.inventory, set(own)
    machines = {each.removeprefix("machine/") for each in own}
    for service in inventory.services.values():
        if service.key in own:
            near.update(service.endpoints)
        elif not own.isdisjoint(service.endpoints):
            near.add(service.key)
    for fault in inventory.link_faults:
        for side, other in ((fault.near, fault.far), (fault.far, fault.near)):
            if len(other) == 1 and machines & side:
                near.add(key("machine", min(other)))
    for flow in snapshot.flows:
        if not own.isdisjoint(flow[:3]):
            near.update((flow.client, flow.server, flow.service))
    near |= {places.card(inventory.pods[each].machine) for each in near if each in inventory.pods}
    return near | {places.shown(each) for each in near}


def _highlight(drawn: Element, selected: str, near: set[str]) -> Element:
    name = drawn.attributes.get("data-key")
    if name is None:
        return drawn
    style = drawn.attributes["class"]
    if name == selected:
        style += " selected"
    elif near and name not in near and {"segment", "link", "bad"}.isdisjoint(style.split()):
        style += " dim"
    pressed = str(name == selected).lower()
    return drawn._replace(attributes={**drawn.attributes, "class": style, "aria-pressed": pressed})
