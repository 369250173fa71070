"""podwire list: list the clusters from their files, so that one that hangs causes no delay."""

from __future__ import annotations

import json
import sys
from typing import TYPE_CHECKING, Any, Final

from podwire.cluster.state.contents import RECORD, ROSTER
from podwire.cluster.state.directory import ClusterDirectory
from podwire.cluster.state.inventory import cluster_names
from podwire.cluster.state.stored import read_record
from podwire.cluster.state.summary import read_summary
from podwire.emulator.base.commands import selected_cluster
from podwire.emulator.base.real_time import NO_REAL_TIME, has_real_time
from podwire.emulator.base.text.tables import aligned

if TYPE_CHECKING:
    import argparse
    from pathlib import Path

_COLUMNS: Final = ("name", "state", "nodes", "network", "selected")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "-o", "--output", choices=("table", "json"), help="output format (default: table)"
    )


def run(args: argparse.Namespace) -> int:
    clusters = [_describe(ClusterDirectory(name)) for name in cluster_names()]
    if args.output == "json":
        print(json.dumps(clusters, indent=2))
    elif clusters:
        rows = ([_cell(each[key]) for key in _COLUMNS] for each in clusters)
        print("\n".join(aligned([[*map(str.upper, _COLUMNS)], *rows])))
    else:
        advice = "start one with 'podwire up'" if has_real_time() else NO_REAL_TIME
        print(f"there are no clusters; {advice}", file=sys.stderr)
    for each in clusters:
        if each["problem"]:
            print(f"podwire: warning: {each['directory']}: {each['problem']}", file=sys.stderr)
    return 0


def _cell(value: object) -> str:
    if isinstance(value, bool):
        return "*" if value else ""
    return "-" if value is None else str(value)


def _describe(directory: ClusterDirectory) -> dict[str, Any]:
    found: dict[str, Any] = {"name": directory.name, "state": "unknown"}
    found |= {"nodes": None, "network": None, "selected": directory.name == selected_cluster()}
    found |= {"directory": str(directory.path), "problem": None}
    try:
        found["state"] = "running" if directory.is_running() else "stopped"
        found |= _stored_fields(directory.path)
    # A damaged record can have values of any type, and must not hide the other clusters.
    except Exception as error:
        found["problem"] = str(error)
    return found


def _stored_fields(path: Path) -> dict[str, Any]:
    """Return the node count and the network; separately started components store neither."""
    if (record := read_record(path)) is None:
        return {"problem": f"{RECORD} is damaged"} if (path / RECORD).exists() else {}
    nodes, network = read_summary(path, record.request)
    if (path / ROSTER).exists():
        from podwire.cluster.state.roster_file import read_roster

        if roster := read_roster(path):
            nodes = sum(len(member.nodes) for member in roster.members)
    return {"nodes": nodes, "network": network}
