"""Responds to a shell's request for completions.  It only reads files, and contacts no cluster."""

from __future__ import annotations

import glob
import os
from typing import TYPE_CHECKING, Final

import argcomplete

from podwire.agents import networks
from podwire.cluster.spec.names import CONTROL_SUFFIX, ROLES, RUN, SPANNING_ROLES
from podwire.cluster.state.home import cluster_directory
from podwire.cluster.state.inventory import cluster_names
from podwire.emulator.base.commands import selected_cluster
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.fault_kinds import names_of

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterable

# The metavars of arguments, by what they name.
_NODES: Final = ("NODE", "POD|NODE", "FROM", "TO[:PORT]", "NAME[,NAME…]", "COMPONENT")
# Every other argument completes paths, as it does in a shell without this completion.  So a new
# argument that takes a path needs no entry here, whatever its metavar.
_NEVER_PATHS: Final = (*_NODES, "NAME", "NAME,…", "POD", "INCIDENT", "N", "TIME", "PERCENT", "BOOL")
_NAME_DESTINATIONS: Final = ("name", "cluster", "namespace", "nodes")
# Their --name is that of a pod, a node or an etcd member.
_OTHER_NAME: Final = ("run", "node", "etcd")
# These accept etcd and the control plane in the place of a node.
_WITH_SERVERS: Final = ("status", "logs", "heal", *names_of("link", "process"))


def typed_words() -> list[str]:
    """Return the complete words in front of the cursor, starting with the program."""
    return argcomplete.split_line(os.environ["COMP_LINE"], int(os.environ["COMP_POINT"]))[3]


def respond(parser: argparse.ArgumentParser) -> None:
    """Send the completions to the shell, and exit."""
    argcomplete.autocomplete(parser, always_complete_options=False, default_completer=_Values())


class _Values(argcomplete.completers.BaseCompleter):
    """Completes the arguments that have no ``choices``."""

    def __call__(
        self,
        *,
        prefix: str,
        action: argparse.Action,
        parser: argparse.ArgumentParser,
        parsed_args: argparse.Namespace,
    ) -> Iterable[str]:
        paths = _files(prefix) if _may_be_path(action) else []
        try:
            values = _values(action, parser.prog.removeprefix("podwire "), parsed_args)
        except UsageError, OSError:  # a message would garble the line that is being edited
            return paths
        # Only the last item of a comma-separated list is incomplete.
        head = prefix[: prefix.rfind(",") + 1]
        return [*(head + value for value in values), *paths]


def _may_be_path(action: argparse.Action) -> bool:
    if action.type in (int, float):
        return False
    if action.metavar is None:
        return action.dest not in _NAME_DESTINATIONS
    return action.metavar not in _NEVER_PATHS


def _values(action: argparse.Action, command: str, args: argparse.Namespace) -> Iterable[str]:
    is_kind = command.startswith("kind ")
    if action.dest == "cluster" or (
        action.dest in ("name", "names") and command not in _OTHER_NAME
    ):
        if not is_kind:
            return cluster_names()
        from podwire.cli.kind import kubeconfig, ownership

        return ownership.kind_clusters(kubeconfig.paths(None))
    is_node = action.metavar in _NODES and command != "nodes add"
    if is_node or (is_kind and action.dest == "nodes"):
        sockets = cluster_directory(getattr(args, "name", None) or selected_cluster()) / RUN
        names = {each.stem for each in sockets.glob(f"*{CONTROL_SUFFIX}")}
        servers = ("etcd", "controlplane") if names and command in _WITH_SERVERS else ()
        return [*sorted(names - {*ROLES, *SPANNING_ROLES}), *servers]
    if action.dest == "incident":
        from podwire.emulator.net.faults import INCIDENTS

        return INCIDENTS
    if command == "learn":
        from podwire.apps.learn.catalog import BUILT_IN
        from podwire.cli.learn import ACTIONS

        return (*BUILT_IN, *ACTIONS, "verify") if action.dest == "what" else tuple(BUILT_IN)
    if command == "images":
        from podwire.cli import images

        return () if args.image else images.ACTIONS
    known = {"network": networks.NAMES, "networks": networks.NAMES, "preset": networks.PRESETS}
    return known.get(action.dest, ())


def _files(prefix: str) -> list[str]:
    # Older versions of argcomplete's FilesCompleter pass the prefix to bash without quoting it.
    expanded = os.path.expanduser(prefix)
    paths = sorted(glob.glob(f"{glob.escape(expanded)}*"))
    return [prefix + path[len(expanded) :] + "/" * os.path.isdir(path) for path in paths]
