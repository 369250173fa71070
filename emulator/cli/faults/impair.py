"""podwire impair: make the link between machines or pods a bad one, until ``podwire heal``."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.cli.running_cluster import add_name_option, fetch_status, run_async
from podwire.emulator.cluster.client.links import impair_link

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
    add_name_option(parser)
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
        "--port",
        type=int,
        default=0,
        help="affect only packets of this port; for pods only (default: all packets)",
    )
    parser.add_argument(
        "--one-way",
        action="store_true",
        help="affect only packets from the first side to the second (default: both directions)",
    )
    parser.add_argument(
        "machines",
        metavar="NAME[,NAME…]",
        help="one side of the link: nodes, 'controlplane', 'etcd' or pods",
    )
    parser.add_argument(
        "others",
        metavar="NAME[,NAME…]",
        nargs="?",
        help="the other side of the link (default: everything else)",
    )


def run(args: argparse.Namespace) -> int:
    return run_async(_run(args))


async def _run(args: argparse.Namespace) -> int:
    made = await impair_link(
        await fetch_status(args),
        args.machines,
        args.others,
        one_way=args.one_way,
        **_impairment(args),
    )
    print(f"{made}; 'podwire heal' restores the link")
    return 0


def _impairment(args: argparse.Namespace) -> dict[str, Any]:
    """The fields of a Cut; raises UsageError."""
    found: dict[str, Any] = {name: getattr(args, name) for name in _PERCENTAGES}
    for name, percent in found.items():
        if not 0 <= percent <= 100:
            raise UsageError(f"--{name} must be between 0 and 100 percent, got {percent:g}")
    for name in ("delay", "jitter"):
        found[f"{name}_s"] = _quantity(
            f"--{name}", getattr(args, name), _TIME, {"ms": 1e-3, "s": 1}
        )
    if args.rate is not None:
        found["rate"] = int(_quantity("--rate", args.rate, _RATE, _BITS))
        if not found["rate"]:
            raise UsageError(
                "--rate must be at least 1 bit per second; use 'podwire cut' to drop all packets"
            )
    if not any(found.values()):
        raise UsageError(
            "impair needs at least one of --loss, --delay, --jitter, --rate, --duplicate, "
            "--reorder or --corrupt"
        )
    if not 0 <= args.port < 65536:
        raise UsageError(f"--port must be between 1 and 65535, got {args.port}")
    return {**found, "port": args.port}


def _quantity(name: str, text: str, form: re.Pattern[str], units: dict[str, float]) -> float:
    match = form.fullmatch(text)
    if match is None:
        raise UsageError(f"{name} must be a number with a unit ({', '.join(units)}), got {text!r}")
    return float(match[1]) * units[match[2]]
