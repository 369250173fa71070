"""podwire impair: degrade the link between machines or pods until ``podwire heal``."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.cli.faults.inject import add_sides, inject
from podwire.emulator.cli.running_cluster import run_async
from podwire.emulator.cluster.faults.checks import (
    MAX_MTU,
    MAX_PORT,
    MIN_MTU,
    check_impairment,
    ineffective_setting,
)
from podwire.emulator.net.fault_settings import impairment_of

if TYPE_CHECKING:
    import argparse

    from podwire.emulator.net.faults import Impairment

_PERCENTAGES: Final = {
    "loss": "percentage of packets to drop (default: 0)",
    "duplicate": "percentage of packets to deliver twice (default: 0)",
    "reorder": "percentage of packets that skip --delay and overtake others (default: 0)",
    "corrupt": "percentage of packets in which one bit is flipped (default: 0)",
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_sides(parser, "affect")
    for name, text in _PERCENTAGES.items():
        parser.add_argument(f"--{name}", default=0, metavar="PERCENT", help=text)
    parser.add_argument(
        "--delay",
        default="0s",
        metavar="TIME",
        help="latency to add to each packet, such as 100ms or 1.5s (default: 0s)",
    )
    parser.add_argument(
        "--jitter",
        default="0s",
        metavar="TIME",
        help="random variation of --delay, such as 20ms (default: 0s)",
    )
    parser.add_argument(
        "--rate",
        metavar="RATE",
        help="bandwidth limit per second, such as 500kbit, 10mbit or 1gbit (default: no limit)",
    )
    parser.add_argument(
        "--mtu",
        type=int,
        metavar="BYTES",
        help="silently drop IP packets longer than this; between nodes, tunnel headers count "
        "(default: no limit)",
    )
    parser.add_argument(
        "--port",
        type=int,
        help="affect only packets of this port; needs pods on one side (default: all packets)",
    )


def run(args: argparse.Namespace) -> int:
    return run_async(inject(args, _impairment(args)))


def _impairment(args: argparse.Namespace) -> Impairment:
    """Parse and validate the options; raises UsageError."""
    if args.mtu == 0:
        raise UsageError(f"--mtu must be between {MIN_MTU} and {MAX_MTU} bytes, got 0")
    if args.port == 0:
        raise UsageError(f"--port must be between 1 and {MAX_PORT}, got 0")
    names = ("delay", "jitter", "rate", "port", "mtu", *_PERCENTAGES)
    impairment = impairment_of(
        {name: getattr(args, name) for name in names if getattr(args, name) is not None}, "--"
    )
    check_impairment(impairment, "--")
    if warning := ineffective_setting(impairment, "--"):
        print(f"warning: {warning}", file=sys.stderr)
    return impairment
