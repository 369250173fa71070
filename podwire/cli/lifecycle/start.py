"""podwire start: resume a cluster that was stopped or exited by itself."""

from __future__ import annotations

import os
import time
from typing import TYPE_CHECKING

from podwire.agents.networks import NetworkFile
from podwire.cli.lifecycle.launcher import add_lifetime_options, run_cluster
from podwire.cli.lifecycle.up import add_flag
from podwire.cli.running_cluster import add_name_option
from podwire.cluster.client.status import reject_other_version
from podwire.cluster.spec.names import check_cluster_name
from podwire.cluster.spec.real_control_plane import absolute_directory
from podwire.cluster.state.contents import SWITCHES
from podwire.cluster.state.directory import ClusterDirectory
from podwire.cluster.state.stored import has_state, how_to_go_on, read_record
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.server_programs import find_server_programs

if TYPE_CHECKING:
    import argparse

    from podwire.cluster.spec.request import Request


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_name_option(parser)
    parser.add_argument(
        "--kubernetes",
        metavar="DIR",
        help="the new directory of the cluster's real control plane, after a move or for an "
        "upgrade by one minor version (default: the directory that it last used)",
    )
    add_flag(parser, "images")
    add_lifetime_options(parser)


def run(args: argparse.Namespace) -> int:
    started_at = time.monotonic()
    check_cluster_name(args.name)
    directory = ClusterDirectory(args.name)
    if directory.is_running():
        reject_other_version(args.name)
        if args.kubernetes is not None or args.images is not None:
            flag = "--images" if args.kubernetes is None else "--kubernetes"
            raise UsageError(
                f"{flag}: cluster {args.name!r} is already running; stop it first with "
                f"'podwire stop --name {args.name}'"
            )
        print(f"cluster {args.name!r} is already running")
        if not directory.is_held_by_up():
            print(_separate_start())
        return 0
    request = _stored_request(directory)
    if args.images is not None:
        request = request._replace(images={**(request.images or {}), **args.images})
    if args.kubernetes is not None:
        request = request._replace(kubernetes=absolute_directory(args.kubernetes))
    elif request.kubernetes:
        _check_stored_programs(args.name, request.kubernetes)
    return run_cluster(request, request.spec(), args, started_at, fresh=False, detach=True)


def _check_stored_programs(name: str, directory: str) -> None:
    try:
        find_server_programs(directory)
    except UsageError as error:
        raise UsageError(
            f"{error}\nIf the programs have moved, run 'podwire start --name {name} --kubernetes "
            "DIR'."
        ) from None


def _separate_start() -> str:
    return f"its components were started separately; '{suggest('status')}' shows how to resume each"


def _stored_request(directory: ClusterDirectory) -> Request:
    """Return the request that created the stored cluster; raises UsageError if there is none."""
    name = directory.name
    if not has_state(directory.path):
        if (directory.path / SWITCHES).is_dir():
            raise UsageError(f"cannot start cluster {name!r}: {_separate_start()}")
        raise UsageError(
            f"there is no stored cluster {name!r}; start a new one with '{suggest('up')}'"
        )
    record = read_record(directory.path)
    if record is None:
        raise UsageError(
            f"{directory.path} has no record of how cluster {name!r} was created: "
            f"{how_to_go_on(directory.path)}"
        )
    network = record.request.network
    if isinstance(network, NetworkFile) and not os.path.exists(network):
        raise UsageError(
            f"cluster {name!r} runs the pod network in {network}, which no longer exists; move the "
            "file back or create a symbolic link there, or remove the cluster with "
            f"'podwire down --name {name}'"
        )
    return record.request
