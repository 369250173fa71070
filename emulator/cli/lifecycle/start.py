"""podwire start: resume a cluster that was stopped or exited by itself."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from podwire.emulator.base.commands import suggest
from podwire.emulator.base.errors import UsageError
from podwire.emulator.cli.lifecycle.launcher import add_lifetime_options, run_cluster
from podwire.emulator.cli.running_cluster import add_name_option
from podwire.emulator.cluster.spec.names import check_cluster_name
from podwire.emulator.cluster.state.directory import ClusterDirectory
from podwire.emulator.cluster.state.stored import has_state, how_to_go_on, read_record

if TYPE_CHECKING:
    import argparse

    from podwire.emulator.cluster.spec.request import Request


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_name_option(parser)
    add_lifetime_options(parser)


def run(args: argparse.Namespace) -> int:
    started_at = time.monotonic()
    check_cluster_name(args.name)
    directory = ClusterDirectory(args.name)
    if directory.is_running():
        print(f"cluster {args.name!r} is already running")
        return 0
    request = _stored_request(directory)
    return run_cluster(request, request.spec(), args, started_at, fresh=False, detach=True)


def _stored_request(directory: ClusterDirectory) -> Request:
    """What the stored cluster was asked for; raises UsageError if there is none."""
    name = directory.name
    if not has_state(directory.path):
        raise UsageError(
            f"there is no stored cluster {name!r}; start a new one with '{suggest('up')}'"
        )
    record = read_record(directory.path)
    if record is None:
        raise UsageError(
            f"{directory.path} has no record of how cluster {name!r} was created: "
            f"{how_to_go_on(directory.path)}"
        )
    return record.request
