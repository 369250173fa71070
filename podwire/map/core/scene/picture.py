"""Draws the layers of the picture, stacks them, and highlights the selection.

Two different orders matter here.  Lines and labels take room from the layout as they are drawn, so
they are drawn in the order of their importance: a fault gets the shortest line and the best place
for its label.  They are then stacked in the order of visibility, with labels above all lines.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.map.core.element import Element, element
from podwire.map.core.scene import traffic, tunnels, wire
from podwire.map.core.scene.arrangement import flat_layout
from podwire.map.core.scene.cards import cards, strip
from podwire.map.core.scene.control import control
from podwire.map.core.scene.detours import lay_detours
from podwire.map.core.scene.fabric.arrangement import fabric_layout
from podwire.map.core.scene.fabric.links import links
from podwire.map.core.scene.fabric.places import FabricLayout
from podwire.map.core.scene.fabric.sessions import sessions as fabric_sessions
from podwire.map.core.scene.graph.panel import panel, panel_height
from podwire.map.core.scene.marks import marks
from podwire.map.core.scene.space import Drawing
from podwire.map.core.snapshot import key

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.map.core.scene.places import Layout
    from podwire.map.core.snapshot import Snapshot, View

# The place in an overlay where the picture's labels are repeated, above the overlay's lines.
LABELS: Final = element("g", class_="labels", aria_hidden="true")
_LABEL_STYLES: Final = frozenset(("pill", "mark", "broken"))
# Selecting one of these dims what is not connected to it.
_DIMMING_KINDS: Final = ("machine", "pod", "service", "gateway", "ingress")
# A selection never dims elements with these styles.
_ALWAYS_BRIGHT: Final = frozenset(("segment", "link", "bad"))


def layout(snapshot: Snapshot, view: View) -> Layout:
    """Place the machines, pods and Services of a snapshot."""
    if snapshot.evidence.topology.is_routed:
        return fabric_layout(snapshot, view)
    if graph := snapshot.evidence.topology.graph:
        rest = max(view.size.height - panel_height(graph), 0)
        view = replace(view, size=view.size._replace(height=rest))
    return flat_layout(snapshot, view)


def draw(
    snapshot: Snapshot, view: View, overlay: Callable[[Layout], Element | None] | None = None
) -> Element:
    """Return the ``svg`` element of a snapshot, with the result of ``overlay`` on top."""
    places = layout(snapshot, view)
    if overlay is None:
        chosen = _chosen_keys(places, view.selected)
        layers = _layers(snapshot, view, places, chosen, _bright_keys(snapshot, places, chosen))
    else:
        # A probe takes the place of the selection.  As no flow has its key, it dims all flows, but
        # no card.  It also hides the rates of NICs.
        snapshot = replace(snapshot, loads=(), nic_loads=())
        layers = _layers(snapshot, view, places, chosen={"probe"}, bright=set())
        if on_top := overlay(places):
            layers.append(_with_labels(on_top, tuple(_labels(layers))))

    style = f"scene {tunnels.tunnel_kind(snapshot.evidence)}"
    if isinstance(places, FabricLayout):
        style += " fabric"
    graph = snapshot.evidence.topology.graph
    full_height = places.height + (panel_height(graph) if graph else 0)
    return element(
        "svg",
        *layers,
        class_=style,
        viewBox=f"0 0 {places.width} {full_height}",
        role="group",
        aria_label="Map of the cluster",
    )


def _layers(
    snapshot: Snapshot, view: View, places: Layout, chosen: set[str], bright: set[str]
) -> list[Element]:
    """Return the groups of the picture from the bottom to the top."""
    evidence = snapshot.evidence

    def group(children: Iterable[Element | None], layer: str | None = None) -> Element:
        # The group of a hidden layer stays, so that the page's elements keep their positions.  Its
        # children are not drawn, so they take no room.
        drawn = []
        if layer is None or layer in view.layers:
            drawn = [_highlight(child, view.selected, bright) for child in children if child]
        return element("g", *drawn, data_layer=layer)

    # First the lines, starting with the most important ones.
    fault_lines = wire.lay_fault_lines(places) if "wire" in view.layers else []
    detours = lay_detours(evidence, places, view.selected) if "tunnels" in view.layers else []
    arrows = traffic.lay_arrows(snapshot.flows, places, chosen) if "traffic" in view.layers else []
    endpoints = group(traffic.endpoints(places, chosen, arrows))

    # Then everything that has labels, again starting with the most important ones.
    link_faults = group(wire.fault_labels(places, fault_lines), "wire")
    tunnel_faults = group(tunnels.faults(evidence, places), "tunnels")
    routed_links = Drawing()
    if "wire" in view.layers and isinstance(places, FabricLayout):
        routed_links = links(snapshot, places)
    finding_numbers = group(marks(snapshot, places))
    detour_labels = [detour.label(places.space) for detour in detours]
    sessions = _sessions(evidence, places) if "control" in view.layers else Drawing()
    pipes = tunnels.tunnels(evidence, places) if "tunnels" in view.layers else Drawing()
    flows = traffic.flows(arrows, places, chosen)

    detour_lines = [detour.lines for detour in detours]
    graph = evidence.topology.graph
    return [
        group(wire.areas(places)),
        group([*wire.cables(snapshot, places), *routed_links.lines], "wire"),
        group(wire.selected_link(places, view.selected)),
        group(sessions.lines, "control"),
        group(pipes.lines, "tunnels"),
        group(wire.segment(snapshot, places)),
        group(cards(evidence, places, view.opened)),
        endpoints,
        group(flows.lines, "traffic"),
        group(strip(places)),
        group([line.draw() for line in fault_lines], "wire"),
        group([*detour_lines, *pipes.labels, *detour_labels], "tunnels"),
        group(flows.labels, "traffic"),
        group(routed_links.labels, "wire"),
        group(wire.loads(snapshot, places), "wire"),
        group(sessions.labels, "control"),
        link_faults,
        tunnel_faults,
        finding_numbers,
        *([group(panel(graph, places))] if graph else []),
    ]


def _sessions(evidence: Evidence, places: Layout) -> Drawing:
    if isinstance(places, FabricLayout):
        return fabric_sessions(evidence, places)
    return control(evidence, places)


def _labels(nodes: Iterable[Element | str]) -> Iterator[Element]:
    """Yield the labels and marks among elements and their descendants."""
    for node in nodes:
        if isinstance(node, str):
            continue
        styles = node.attributes.get("class", "").split()
        if not _LABEL_STYLES.isdisjoint(styles):
            yield node
        elif "segment" in styles:
            caption = node.children[-1]
            yield element("g", caption, class_="wire-label")
        else:
            yield from _labels(node.children)


def _with_labels(overlay: Element, labels: tuple[Element, ...]) -> Element:
    """Return an overlay with the labels in each place where it has ``LABELS``."""
    if overlay == LABELS:
        return overlay._replace(children=labels)
    children: list[Element | str] = []
    for child in overlay.children:
        if isinstance(child, str):
            children.append(child)
        else:
            children.append(_with_labels(child, labels))
    return overlay._replace(children=tuple(children))


def _chosen_keys(places: Layout, selected: str) -> set[str]:
    """Return the keys that a selection includes; none if it dims nothing."""
    kind, _, name = selected.partition("/")
    if kind == "link":
        return {key("machine", end) for end in name.split("/")}
    if kind not in _DIMMING_KINDS or not places.shown(selected):
        return set()
    chosen = {selected}
    if kind == "machine":
        chosen |= {pod.key for pod in places.inventory.pods_on.get(name, ())}
    return chosen


def _bright_keys(snapshot: Snapshot, places: Layout, chosen: set[str]) -> set[str]:
    """Return the keys that stay bright: the chosen ones, and those that are connected to them."""
    inventory = places.inventory
    bright = set(chosen)
    for service in inventory.services.values():
        if service.key in chosen:
            bright.update(service.endpoints)
        elif not chosen.isdisjoint(service.endpoints):
            bright.add(service.key)
    chosen_machines = {name.removeprefix("machine/") for name in chosen}
    topology = snapshot.evidence.topology
    if topology.graph is not None:
        for name in chosen_machines & topology.graph.numbers.keys():
            bright.update(key("machine", each.name) for each in topology.neighbors(name))
    for fault in inventory.link_faults:
        for own_side, other_side in ((fault.near, fault.far), (fault.far, fault.near)):
            if len(other_side) == 1 and chosen_machines & own_side:
                (peer,) = other_side
                bright.add(key("machine", peer))
    for flow in snapshot.flows:
        if not chosen.isdisjoint(flow.involved_keys):
            bright.update(flow.involved_keys)
    # A bright pod's card stays bright too, and so does whatever counts a key without a box.
    for pod_key in bright & inventory.pods.keys():
        bright.add(places.card(inventory.pods[pod_key].machine))
    return bright | set(map(places.shown, bright))


def _highlight(drawn: Element, selected: str, bright: set[str]) -> Element:
    """Mark a selectable element as selected or dimmed; without ``bright`` keys, none is dimmed."""
    own_key = drawn.attributes.get("data-key")
    if own_key is None:
        return drawn
    style = drawn.attributes["class"]
    pressed = "false"
    if own_key == selected:
        style += " selected"
        pressed = "true"
    elif bright and own_key not in bright and _ALWAYS_BRIGHT.isdisjoint(style.split()):
        style += " dim"
    return drawn._replace(attributes={**drawn.attributes, "class": style, "aria-pressed": pressed})
