"""Describes a trace in the words and tables that the Probe tab and the files show.

The result is plain data: the page receives it as JSON, and ``document`` turns it into markup.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, TypedDict

from podwire.diagnosis.core.diffs.layout import remedy_text
from podwire.diagnosis.core.packets.journey import destination_of, source_of
from podwire.diagnosis.core.packets.step_texts import TUNNELS, route_text, rule_text
from podwire.map.core.wording import join_present

if TYPE_CHECKING:
    from podwire.diagnosis.core.output.stages import Stage
    from podwire.diagnosis.trace_result import Traced
    from podwire.emulator.net.steps import Header

# These stages follow another packet than the stage before them.
_OTHER_PACKETS: Final = ("reply", "error")


class Field(TypedDict):
    """A field of a header, and whether the stage changed it."""

    label: str
    value: str
    changed: bool


class Table(TypedDict):
    """One header of a packet."""

    title: str
    fields: list[Field]


class Packet(TypedDict):
    """The probe's header, and the tunnel's header around it if it has one."""

    title: str
    inner: Table
    outer: Table | None


class Entry(TypedDict):
    """One stage; ``packets`` are the packet before and after it, or one if nothing changes."""

    kind: str
    place: str
    summary: str
    dropped: bool
    # The rule and the route, each as a label and its text.
    facts: list[tuple[str, str]]
    packets: list[Packet]
    steps: list[str]


class Report(TypedDict):
    """The stages of a trace, and its result, notes, cause and remedy as labels and texts."""

    heading: str
    delivered: bool
    stages: list[Entry]
    ending: list[tuple[str, str]]


def report_of(traced: Traced) -> Report:
    """Describe a trace; its stages are those of ``path`` in its JSON."""
    stages = []
    previous = None
    for stage in traced.path:
        stages.append(_entry(stage, previous))
        previous = stage
    ending = [
        ("Result", traced.outcome + traced.measurements),
        ("Cause", traced.cause),
        ("Remedy", remedy_text(traced.remedy)),
        ("Diff", "\n".join(traced.diff)),
    ]
    for note in traced.notes:
        ending.append(("Note", note))
    return {
        "heading": traced.heading,
        "delivered": traced.delivered,
        "stages": stages,
        "ending": [(label, text) for label, text in ending if text],
    }


def _entry(stage: Stage, previous: Stage | None) -> Entry:
    facts = []
    if rule := stage["rule"]:
        facts.append(("Rule", rule_text(rule)))
    if route := stage["route"]:
        facts.append(("Route", route_text(route)))
    place = join_present("/", stage["node"], stage["pod"])
    if stage["kind"] == "wire" and not stage["dropped"]:
        # The packet is between two machines.
        place = ""
    if previous is not None and not _is_same_packet(previous, stage):
        previous = None
    return {
        "kind": stage["kind"],
        "place": place,
        "summary": stage["summary"],
        "dropped": stage["dropped"],
        "facts": facts,
        "packets": _packets(stage, previous),
        "steps": [f"{step['node']} {step['stage']}: {step['detail']}" for step in stage["steps"]],
    }


def _is_same_packet(previous: Stage, stage: Stage) -> bool:
    return previous["direction"] == stage["direction"] and stage["kind"] not in _OTHER_PACKETS


def _packets(stage: Stage, previous: Stage | None) -> list[Packet]:
    """Return the packet before and after a stage; ``previous`` is the same packet's last stage."""
    before, after = stage["before"], stage["after"]
    if before is None or after is None:
        return []
    outer_before = None
    if previous is not None:
        # This also shows what has changed between the two stages.
        before = previous["after"] or before
        outer_before = previous["outer"]
    first = _packet("Before", before, outer=outer_before, compared_with=before)
    last = _packet("After", after, outer=stage["outer"], compared_with=before)
    if first["inner"] == last["inner"] and first["outer"] == last["outer"]:
        return [{**last, "title": "Packet"}]
    return [first, last]


def _packet(title: str, header: Header, *, outer: Header | None, compared_with: Header) -> Packet:
    protocol, flags = header["protocol"], header["flags"]
    if protocol == "tcp":
        flags = f"[{flags}]"
    inner = _table(f"{protocol.upper()} {flags}".strip(), header, compared_with)
    if outer is None:
        return {"title": title, "inner": inner, "outer": None}
    tunnel = TUNNELS[outer["tunnel"]]
    if outer["vni"]:
        tunnel += f", VNI {outer['vni']}"
    return {"title": title, "inner": inner, "outer": _table(tunnel, outer, compared_with=outer)}


def _table(title: str, header: Header, compared_with: Header) -> Table:
    """Return the fields of a header, and mark those that differ from an earlier one."""
    earlier = _values(compared_with)
    fields: list[Field] = []
    for label, value in _values(header).items():
        if header["tunnel"] and label == "TTL":
            continue
        fields.append({"label": label, "value": value, "changed": value != earlier[label]})
    return {"title": title, "fields": fields}


def _values(header: Header) -> dict[str, str]:
    return {"From": source_of(header), "To": destination_of(header), "TTL": str(header["ttl"])}
