"""Builds what a machine remembers: commands, dropped flows and lapses, each by its age."""

from __future__ import annotations

from typing import Any

from tests.support.diagnosis.evidence import node_history
from tests.support.diagnosis.journal import NOW
from tests.support.diagnosis.packets import CLIENT_IP, WEB_IP

Fields = dict[str, Any]


def effect(kind: str, subject: str, before: str = "", after: str = "") -> Fields:
    """Return a ``KernelEffect``."""
    values = {"before": before, "after": after}
    return {"kind": kind, "version": 0, "subject": subject, "device": "", "netns": "", **values}


def command(line: str, age_s: float, *effects: Fields, **fields: Any) -> Fields:
    """Return a ``NodeChange`` that is still in effect; its undo is ``undo LINE``."""
    return {
        "time": NOW - age_s,
        "kind": "kernel",
        "netns": "root",
        "pod": "",
        "daemon": "",
        "command": line.split(),
        "pid": 0,
        "is_job_running": None,
        "effects": [*effects],
        "is_in_effect": True,
        "undo": [["undo", *line.split()]],
        **fields,
    }


def removed(
    kind: str, subject: str, value: str, after: str = "", lifetime_s: float = 500, **fields: Any
) -> list[Fields]:
    """Return the command ``build``, and ``remove``, which took its value away 10 s ago."""
    return [
        command("build", 10 + lifetime_s, effect(kind, subject, after=value), is_in_effect=False),
        command("remove", 10, effect(kind, subject, value, after), **fields),
    ]


def dropped_flow(*ages_s: float, **fields: Any) -> Fields:
    """Return a flow of the pod ``client`` that lost two packets in the second from each age."""
    return {
        "reason": "no_route",
        "detail": "",
        "protocol": "tcp",
        "source": CLIENT_IP,
        "dialed": WEB_IP,
        "dialed_port": 80,
        "destination": WEB_IP,
        "port": 80,
        "arrived_at": "",
        "outages": [{"first": NOW - age, "last": NOW - age + 1, "packets": 2} for age in ages_s],
        **fields,
    }


def lapse(kind: str, subject: str, *ages_s: float, detail: str = "") -> Fields:
    """Return a ``LapseRecord`` of something that was down for the second from each age."""
    ages = [(age, age - 1) for age in ages_s]
    return {"kind": kind, "subject": subject, "detail": detail, "ages": ages}


def history(node: str, *changes: Fields, **fields: Any) -> tuple[str, Fields]:
    """Return the change for ``scene`` that gives a node this history."""
    in_order = sorted(changes, key=lambda change: change["time"])
    return node, {"history": node_history(NOW, changes=in_order, **fields)}


def job(line: str, *effects: Fields, **fields: Any) -> list[Fields]:
    """Return a command that the running job 7 has repeated 35, 20 and 5 s ago."""
    defaults = {"pid": 7, "is_job_running": True}
    return [command(line, age_s, *effects, **defaults | fields) for age_s in (35, 20, 5)]
