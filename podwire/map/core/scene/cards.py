"""Draws everything that has a box: Services and pods here, and machines with ``machine_cards``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.phrases import counted
from podwire.map.core.scene.machine_cards import group_card, machine_card, word_style
from podwire.map.core.scene.places import LINE_HEIGHT, MORE_PODS, MORE_SERVICES
from podwire.map.core.scene.shapes import glyph, path, rect, selectable, text
from podwire.map.core.scene.typography import fit_address, fit_pod, width_of, workload_of
from podwire.map.core.wording import join_present

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.map.core.element import Element
    from podwire.map.core.scene.geometry import Box
    from podwire.map.core.scene.inventory import Pod
    from podwire.map.core.scene.places import Layout
    from podwire.map.core.scene.services import Service

# The first line of a pod has a glyph, the name and a note: "● web-…x2k4q   10.2.0.4".
_FIRST_LINE_HEIGHT: Final = 24
_GLYPH_X: Final = 12
_NAME_X: Final = 23
_RIGHT_PADDING: Final = 7
# The width of the first line that its texts cannot use, and the gap between them.
_FIRST_LINE_PADDING: Final = 28
_NOTE_GAP: Final = 8
# A note is left out unless the name keeps this width beside an address, or beside a problem.
_NAME_WIDTH_BESIDE_ADDRESS: Final = 110
_NAME_WIDTH_BESIDE_PROBLEM: Final = 60
# The middle of the second line, and the width of further lines that their text cannot use.
_SECOND_LINE_Y: Final = 27
_LINE_PADDING: Final = 16
# A Service is a hexagon; this is the width of its left and of its right tip.
_TIP_WIDTH: Final = 13


def cards(evidence: Evidence, layout: Layout, opened: str) -> Iterator[Element]:
    """Yield the Services, and each machine followed by its pods, in the order of reading."""
    inventory = layout.inventory
    for service in inventory.services.values():
        if service.key in layout.boxes:
            yield _service(service, layout.boxes[service.key])
    if box := layout.boxes.get(MORE_SERVICES):
        hidden = inventory.services.keys() - layout.boxes.keys()
        yield text(f"+{len(hidden)} Services", box.cx, box.cy, style="middle faint")
    workloads = _visible_workloads(layout)
    for card in layout.cards:
        if card in layout.groups:
            yield group_card(card, layout, is_open=card == opened)
            continue
        machine = evidence.topology.by_name[card.removeprefix("machine/")]
        yield machine_card(machine, evidence, layout)
        for pod in inventory.pods_on.get(machine.name, ()):
            if pod.key in layout.inside:
                yield _pod(pod, layout.boxes[pod.key], pod.addresses, workloads)


def strip(layout: Layout) -> Iterator[Element]:
    """Yield the pods that are named above the machines, and the count of the others."""
    workloads = _visible_workloads(layout)
    for pod in layout.strip:
        yield _pod(pod, layout.boxes[pod.key], [pod.machine or "no node"], workloads)
    if box := layout.boxes.get(MORE_PODS):
        yield text(layout.strip_rest, box.x + 4, box.cy, style="faint", width=box.w - 4)


def _visible_workloads(layout: Layout) -> frozenset[str]:
    """Return the workloads of the pods that have a box, whose short names must differ."""
    pods = layout.inventory.pods
    return frozenset(workload_of(pods[name].name) for name in layout.boxes.keys() & pods.keys())


def _pod(pod: Pod, box: Box, locations: Sequence[str], workloads: frozenset[str]) -> Element:
    """Draw a pod; ``locations`` are its addresses, or in the strip the name of its machine."""
    note = _note(pod, box, locations)
    name_width = box.w - _FIRST_LINE_PADDING
    if note:
        name_width -= width_of(note) + _NOTE_GAP
    y = box.y + _FIRST_LINE_HEIGHT / 2
    style = f"pod {pod.state.tone}"
    if pod.is_system:
        style += " system"
    title = pod.key.replace("/", " ", 1)
    return selectable(
        rect(box, "body"),
        glyph(pod.state.tone, box.x + _GLYPH_X, y),
        text(fit_pod(pod.name, name_width, workloads), box.x + _NAME_X, y, style="name"),
        text(note, box.right - _RIGHT_PADDING, y, style=f"end {word_style(pod.state)}"),
        *_further_lines([location for location in locations if location != note], box),
        key=pod.key,
        label=join_present(", ", title, pod.state.word, *pod.addresses, pod.machine),
        style=style,
        data_state=pod.state.name,
    )


def _note(pod: Pod, box: Box, locations: Sequence[str]) -> str:
    """Return the text beside a pod's name: its problem or first location, or "" without room."""
    if pod.state.tone == "good":
        note = locations[0] if locations else ""
        # The workload's name matters more than its address.
        name_width = min(width_of(workload_of(pod.name) + "…"), _NAME_WIDTH_BESIDE_ADDRESS)
    else:
        note = pod.state.word
        name_width = _NAME_WIDTH_BESIDE_PROBLEM
    name_width = min(name_width, width_of(pod.name))
    if width_of(note) + name_width + (_FIRST_LINE_PADDING + _NOTE_GAP) > box.w:
        return ""
    return note


def _further_lines(locations: Sequence[str], box: Box) -> Iterator[Element]:
    """Yield the locations that are not beside the name, as far as a tall box has lines for them."""
    line_count = int(box.h - _FIRST_LINE_HEIGHT) // LINE_HEIGHT
    width = box.w - _LINE_PADDING
    joined = " · ".join(locations)
    if len(locations) > line_count and width_of(joined) <= width:
        locations = [joined]
    for index, location in enumerate(locations[:line_count]):
        y = box.y + (_SECOND_LINE_Y + index * LINE_HEIGHT)
        yield text(fit_address(location, width), box.right - _RIGHT_PADDING, y, style="end faint")


def _service(service: Service, box: Box) -> Element:
    """Draw a Service or a Gateway, with its name and addresses centered in a hexagon."""
    first_y = box.cy - len(service.addresses) * LINE_HEIGHT / 2
    name = text(
        service.name,
        box.cx,
        first_y - 1,
        style="medium strong middle name",
        width=box.w - 2 * _TIP_WIDTH,
    )
    lines = []
    for number, address in enumerate(service.addresses, start=1):
        y = first_y + 1 + number * LINE_HEIGHT
        lines.append(text(address, box.cx, y, style="faint middle", width=box.w - 24))
    style = "service"
    if service.is_system:
        style += " system"
    if service.kind != "Service":
        style += " gateway"
    return selectable(
        path(_hexagon(box), "body"),
        name,
        *lines,
        key=service.key,
        label=_service_label(service),
        style=style,
    )


def _hexagon(box: Box) -> str:
    """Return the path data of a hexagon that fills a box, clockwise from its left tip."""
    tip, half = _TIP_WIDTH, box.h / 2
    upper_half = f"M{box.x:.1f} {box.cy}l{tip}-{half}H{box.right - tip:.1f}l{tip} {half}"
    return f"{upper_half}l-{tip} {half}H{box.x + tip:.1f}z"


def _service_label(service: Service) -> str:
    qualified_name = service.key.partition("/")[2]
    label = f"{service.kind} {qualified_name}, {', '.join(service.addresses)}"
    # Without pods, a Service may have other endpoints, as that of the API server has.
    if not service.endpoints:
        return label
    ready_pods = 0
    for endpoint, is_ready in service.endpoints.items():
        if is_ready and endpoint.startswith("pod/"):
            ready_pods += 1
    return f"{label}, {counted(ready_pods, 'ready pod')}"
