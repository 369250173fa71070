"""podwire machines: list the machines of a cluster, join it, show its token, remove a machine."""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Final, cast

from podwire.cli.running_cluster import add_name_option
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    import argparse

    from podwire.cli.main import Subcommand

# Each action is a module of this package.
ACTIONS: Final[dict[str, str]] = {
    "join": "add this machine to a cluster that was started with --listen",
    "token": "print the token with which machines join",
    "remove": "drain and delete a machine's nodes, and reject its certificate from now on",
}


def _module(name: str) -> Subcommand:
    return cast("Subcommand", importlib.import_module(f"{__package__}.{name}"))


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_name_option(parser)
    parser.add_argument(
        "-o",
        "--output",
        choices=("table", "json"),
        help="format of the list of machines, which is printed without an action (default: table)",
    )
    actions = parser.add_subparsers(dest="action", metavar="ACTION")
    for name, text in ACTIONS.items():
        description = f"{text[0].upper()}{text[1:]}."
        _module(name).add_arguments(actions.add_parser(name, help=text, description=description))


def run(args: argparse.Namespace) -> int:
    if args.action is not None and args.output is not None:
        raise UsageError(f"--output applies to the list of machines, not to '{args.action}'")
    return _module(args.action or "listing").run(args)
