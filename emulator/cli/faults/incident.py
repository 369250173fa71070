"""podwire incident: give nodes a well-known kernel bug until ``podwire heal``."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from podwire.emulator.base.commands import suggest
from podwire.emulator.cli.faults.inject import warn_about_lost
from podwire.emulator.cli.running_cluster import add_name_option, fetch_status, run_async
from podwire.emulator.cluster.client.faults import injector_of
from podwire.emulator.net.faults import INCIDENTS

if TYPE_CHECKING:
    import argparse


def percentage(text: str) -> float:
    """Parse ``30`` or ``30%``."""
    return float(text.removesuffix("%"))


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_name_option(parser)
    parser.add_argument(
        "--probability",
        type=percentage,
        default=100,
        metavar="PERCENT",
        help="percentage of the susceptible packets that trigger the bug (default: 100)",
    )
    parser.add_argument(
        "incident",
        metavar="INCIDENT",
        help="; ".join(f"{name}: a node loses {lost}" for name, lost in INCIDENTS.items()),
    )
    parser.add_argument(
        "nodes", metavar="NODE", nargs="*", help="affected nodes (default: all, also later ones)"
    )


def run(args: argparse.Namespace) -> int:
    return run_async(_run(args))


async def _run(args: argparse.Namespace) -> int:
    status = await fetch_status(args)
    injector = injector_of(status)
    nodes = ",".join(args.nodes) if args.nodes else None
    faults = injector.plan_incident(args.incident, nodes, args.probability)
    await injector.add(faults, replace=True)
    for fault in faults:
        print(fault)
    name = args.incident
    print(f"a node can now lose {INCIDENTS[name]}; '{suggest('heal', name)}' ends the incident")
    for warning in await injector.incident_warnings(faults):
        print(f"warning: {warning}", file=sys.stderr)
    await warn_about_lost(args, status)
    return 0
