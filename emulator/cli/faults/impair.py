"""podwire impair: degrade the link between machines or pods until ``podwire heal``."""

from __future__ import annotations

import re
import sys
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.cli.faults.link import add_sides, inject
from podwire.emulator.cli.running_cluster import run_async
from podwire.emulator.cluster.faults.injector import (
    MAX_MTU,
    MAX_PORT,
    MIN_MTU,
    check_impairment,
    ineffective_setting,
)
from podwire.emulator.net.faults import Impairment

if TYPE_CHECKING:
    import argparse

_TIME: Final = re.compile(r"(\d+(?:\.\d+)?)(ms|s)")
_RATE: Final = re.compile(r"(\d+(?:\.\d+)?)(kbit|mbit|gbit)")
_SECONDS: Final = {"ms": 1e-3, "s": 1}
_BITS: Final = {"kbit": 1e3, "mbit": 1e6, "gbit": 1e9}
_PERCENTAGES: Final = {
    "loss": "percentage of packets to drop (default: 0)",
    "duplicate": "percentage of packets to deliver twice (default: 0)",
    "reorder": "percentage of packets that skip --delay and overtake others (default: 0)",
    "corrupt": "percentage of packets in which one bit is flipped (default: 0)",
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_sides(parser, "affect")
    for name, text in _PERCENTAGES.items():
        parser.add_argument(f"--{name}", type=float, default=0, metavar="PERCENT", help=text)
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
    rate = 0 if args.rate is None else int(_quantity("--rate", args.rate, _RATE, _BITS))
    if args.rate is not None and not rate:
        raise UsageError(
            "--rate must be at least 1 bit per second; use 'podwire cut' to drop all packets"
        )
    if args.mtu == 0:
        raise UsageError(f"--mtu must be between {MIN_MTU} and {MAX_MTU} bytes, got 0")
    if args.port == 0:
        raise UsageError(f"--port must be between 1 and {MAX_PORT}, got 0")
    impairment = Impairment(
        delay_s=_quantity("--delay", args.delay, _TIME, _SECONDS),
        jitter_s=_quantity("--jitter", args.jitter, _TIME, _SECONDS),
        rate=rate,
        port=args.port or 0,
        mtu=args.mtu or 0,
        **{name: getattr(args, name) for name in _PERCENTAGES},
    )
    check_impairment(impairment, "--")
    if warning := ineffective_setting(impairment, "--"):
        print(f"warning: {warning}", file=sys.stderr)
    return impairment


def _quantity(name: str, text: str, form: re.Pattern[str], units: dict[str, float]) -> float:
    match = form.fullmatch(text)
    if match is None:
        raise UsageError(f"{name} must be a number with a unit ({', '.join(units)}), got {text!r}")
    return float(match[1]) * units[match[2]]
