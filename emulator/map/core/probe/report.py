"""A trace in the words and tables that the Probe tab and the files show; plain data."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, TypedDict

from podwire.emulator.diagnosis.core.journey import destination_of, source_of
from podwire.emulator.diagnosis.core.path import TUNNELS, route_text, rule_text

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.path import Stage
    from podwire.emulator.diagnosis.trace_result import Traced
    from podwire.emulator.net.steps import Header

# These stages follow another packet than the stage before them.
_OTHER_PACKETS: Final = ("reply", "error")


class Field(TypedDict):
    """A field of a header, and whether the stage changed it."""

    label: str
    value: str
    changed: bool


class Table(TypedDict):
    """One header."""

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
    path = traced.path
    ending = [
        ("Result", traced.outcome + traced.measurements),
        ("Cause", traced.cause),
        ("Remedy", traced.remedy),
        *(("Note", note) for note in traced.notes),
    ]
    return {
        "heading": traced.heading,
        "delivered": traced.delivered,
        "stages": [_entry(*pair) for pair in zip(path, [None, *path], strict=False)],
        "ending": [(label, text) for label, text in ending if text],
    }


def _entry(stage: Stage, previous: Stage | None) -> Entry:
    rule, route = stage["rule"], stage["route"]
    facts = [("Rule", rule_text(rule))] if rule else []
    facts += [("Route", route_text(route))] if route else []
    is_between = stage["kind"] == "wire" and not stage["dropped"]
    if previous is not None and previous["direction"] != stage["direction"]:
        previous = None
    return {
        "kind": stage["kind"],
        "place": "" if is_between else "/".join(filter(None, (stage["node"], stage["pod"]))),
        "summary": stage["summary"],
        "dropped": stage["dropped"],
        "facts": facts,
        "packets": _packets(stage, None if stage["kind"] in _OTHER_PACKETS else previous),
        "steps": [f"{each['node']} {each['stage']}: {each['detail']}" for each in stage["steps"]],
    }


def _packets(stage: Stage, previous: Stage | None) -> list[Packet]:
    before, after = (previous and previous["after"]) or stage["before"], stage["after"]
    if stage["before"] is None or before is None or after is None:
        return []
    first = _packet("Before", before, previous["outer"] if previous else None, before)
    last = _packet("After", after, stage["outer"], before)
    if (first["inner"], first["outer"]) == (last["inner"], last["outer"]):
        return [{**last, "title": "Packet"}]
    return [first, last]


def _packet(title: str, header: Header, outer: Header | None, earlier: Header) -> Packet:
    flags = f" [{header['flags']}]" if header["protocol"] == "tcp" else f" {header['flags']}"
    inner = _table((header["protocol"].upper() + flags).strip(), header, earlier)
    if outer is None:
        return {"title": title, "inner": inner, "outer": None}
    name = TUNNELS[outer["tunnel"]] + (f", VNI {outer['vni']}" if outer["vni"] else "")
    return {"title": title, "inner": inner, "outer": _table(name, outer, outer)}


def _table(title: str, header: Header, earlier: Header) -> Table:
    old = _values(earlier)
    fields: list[Field] = [
        {"label": label, "value": value, "changed": value != old[label]}
        for label, value in _values(header).items()
        if not (header["tunnel"] and label == "TTL")
    ]
    return {"title": title, "fields": fields}


def _values(header: Header) -> dict[str, str]:
    return {"From": source_of(header), "To": destination_of(header), "TTL": str(header["ttl"])}
