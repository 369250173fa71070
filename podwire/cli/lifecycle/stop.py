"""podwire stop: stop every process of a cluster and keep its files."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.cli.lifecycle.down import end_cluster
from podwire.cli.lifecycle.other_machines import OtherMachines
from podwire.cli.running_cluster import add_name_option
from podwire.cli.selection import note_selection
from podwire.cluster.spec.names import check_cluster_name
from podwire.cluster.state.directory import ClusterDirectory
from podwire.cluster.state.stored import has_state, how_to_go_on

if TYPE_CHECKING:
    import argparse


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_name_option(parser)


def run(args: argparse.Namespace) -> int:
    check_cluster_name(args.name)
    directory = ClusterDirectory(args.name)
    if directory.is_running():
        directory.keep()
    machines = OtherMachines.of(directory.path)
    was_running = end_cluster(directory, keep=True)
    result = f"is stopped{machines.where}" if was_running else "is not running"
    hint = f": {how_to_go_on(directory.path)}" if has_state(directory.path) else ""
    print(f"cluster {args.name!r} {result}{hint}")
    if not was_running and not hint:
        note_selection(args)
    if was_running and (note := machines.after_stop()):
        print(note)
    return 0
