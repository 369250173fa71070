"""podwire machines: list the machines of a cluster."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Final

from podwire.cli.machines.common import machines_in
from podwire.cli.running_cluster import fetch_status, run_async
from podwire.emulator.base.text.phrases import counted
from podwire.emulator.base.text.tables import aligned

if TYPE_CHECKING:
    import argparse
    from collections.abc import Sequence

    from podwire.emulator.host.control.supervisor_messages import MachineStatus

HEADINGS: Final = ("NAME", "ADDRESS", "NODES READY", "VERSION", "ROUND TRIP", "LINK")


def run(args: argparse.Namespace) -> int:
    machines = machines_in(run_async(fetch_status(args)))
    print(json.dumps(machines, indent=2) if args.output == "json" else render(machines))
    return 0


def render(machines: Sequence[MachineStatus]) -> str:
    """Return the table, followed by a line for each lost machine and each kind of drop."""
    rows = [HEADINGS, *(_row(machine, machines[0]["name"]) for machine in machines)]
    lines = aligned(rows)
    notes = [machine["lost"] for machine in machines if machine["lost"]]
    notes += (
        f"{counted(count, 'datagram')} for machine {machine['name']} dropped: {reason}"
        for machine in machines
        for reason, count in machine["drops"].items()
        if count
    )
    return "\n".join([*lines, "", *notes] if notes else lines)


def _address(machine: MachineStatus, first: str) -> str:
    """Return a member's host without the port, which a NAT router would not forward."""
    host, _, port = machine["address"].rpartition(":")
    if machine["name"] != first:
        return host.strip("[]") or "-"
    return f"*:{port}" if host in ("0.0.0.0", "[::]") else machine["address"] or "-"


def _row(machine: MachineStatus, first: str) -> tuple[str, ...]:
    links = {"local": "this machine", "relayed": f"through {first}", "down": "lost"}
    round_trip_s = machine["round_trip_s"]
    return (
        machine["name"],
        _address(machine, first),
        f"{machine['nodes_ready']}/{machine['nodes']}",
        machine["release"],
        "-" if round_trip_s is None else f"{round_trip_s * 1000:.1f} ms",
        links.get(machine["route"], machine["route"]),
    )
