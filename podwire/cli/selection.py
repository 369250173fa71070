"""Chooses a subcommand's cluster: the one that its option names, or else the shell's."""

from __future__ import annotations

import argparse
import sys
from typing import Final

from podwire.cluster.spec.names import check_cluster_name
from podwire.emulator.base.commands import CLUSTER_VARIABLE, DEFAULT_CLUSTER, selected_cluster
from podwire.emulator.base.errors import UsageError

DEFAULTS: Final = f"${CLUSTER_VARIABLE}, or {DEFAULT_CLUSTER}"
_HELP: Final = f"name of the cluster (default: {DEFAULTS})"


def add_name_option(parser: argparse.ArgumentParser, option: str = "name") -> None:
    """Add ``--name``, or another option that selects the cluster; ``main`` supplies the default."""
    parser.add_argument(f"--{option}", help=_HELP)
    parser.set_defaults(cluster_option=option)


def repeat_name_option(parser: argparse.ArgumentParser) -> None:
    """Accept ``--name`` after a subcommand's action, too."""
    parser.add_argument("--name", default=argparse.SUPPRESS, help=_HELP)


def note_selection(args: argparse.Namespace) -> None:
    """Explain why a subcommand looked for a cluster that does not exist, if the shell chose it."""
    if not args.is_named and args.name != DEFAULT_CLUSTER:
        print(
            f"podwire: {CLUSTER_VARIABLE} selects {args.name!r}; 'podwire list' shows the "
            "clusters, and --name selects another",
            file=sys.stderr,
        )


def shell_cluster() -> str:
    """Return the shell's cluster; raises UsageError if its name is invalid."""
    name = selected_cluster()
    try:
        check_cluster_name(name)
    except UsageError as error:
        problem = str(error).removeprefix("name: ")
        raise UsageError(f"{CLUSTER_VARIABLE}: {problem}; change or unset the variable") from None
    return name
