"""podwire cut: partition nodes or pods, or drop some of their packets, until ``podwire heal``."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.errors import UsageError
from podwire.emulator.cli.faults.inject import add_sides, inject
from podwire.emulator.cli.running_cluster import run_async
from podwire.emulator.net.fault_settings import parse_setting
from podwire.emulator.net.faults import Impairment

if TYPE_CHECKING:
    import argparse


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_sides(parser, "drop")
    parser.add_argument(
        "--loss",
        default=100,
        metavar="PERCENT",
        help="percentage of packets to drop, from 1 to 100 (default: 100)",
    )


def run(args: argparse.Namespace) -> int:
    loss = parse_setting("loss", args.loss, "--")
    if not 1 <= loss <= 100:
        raise UsageError(f"--loss must be between 1 and 100 percent, got {loss:g}")
    return run_async(inject(args, Impairment(loss=int(loss) if loss == int(loss) else loss)))
