"""Runs subcommands that are defined by a pod network or by another package."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.cli.running_cluster import add_name_option, fetch_status, run_async

if TYPE_CHECKING:
    import argparse

    from podwire.agents.pod_network import Verb


class PluginSubcommand:
    """Adds the option ``--name`` to a subcommand, and passes it the cluster of that name."""

    def __init__(self, subcommand: Verb) -> None:
        self._subcommand = subcommand

    def add_arguments(self, parser: argparse.ArgumentParser) -> None:
        add_name_option(parser)
        self._subcommand.add_arguments(parser)

    def run(self, args: argparse.Namespace) -> int:
        return run_async(self._subcommand.run(args, _Cluster(args)))


class _Cluster:
    """See ``podwire.agents.pod_network.Cluster``."""

    def __init__(self, args: argparse.Namespace) -> None:
        self._args = args
        self.name: str = args.name

    async def status(self) -> dict[str, Any]:
        return dict(await fetch_status(self._args))
