"""podwire changes: list what users and their programs have changed, oldest first."""

from __future__ import annotations

import datetime
import json
import sys
import time
from typing import TYPE_CHECKING

from podwire.cli.running_cluster import RunningCluster, add_name_option, run_async
from podwire.cluster.client.status import check_api_server
from podwire.diagnosis.all_changes import all_changes
from podwire.diagnosis.core.journal import change_list
from podwire.diagnosis.core.journal.change_list import ChangeList, Name
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.durations import parse_duration_s
from podwire.emulator.base.text.printable import printable

if TYPE_CHECKING:
    import argparse

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.kube.client.rest import RestClient


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_name_option(parser)
    parser.add_argument(
        "target",
        metavar="[KIND/]NAME",
        nargs="?",
        default="",
        help="list only the changes of this object, pod or machine; KIND/ selects a whole kind",
    )
    parser.add_argument(
        "-n", "--namespace", default="", help="list only the changes in this namespace"
    )
    parser.add_argument(
        "--since",
        metavar="TIME",
        default="",
        help="list only newer changes: a duration such as 10m, or a time such as 2026-03-01T14:30",
    )
    parser.add_argument(
        "-v",
        "--verbose",
        action="store_true",
        help="also print the user, every changed field, and the command that undoes the change",
    )
    parser.add_argument(
        "-o",
        "--output",
        choices=("text", "json"),
        default="text",
        help="output format (default: text)",
    )


def run(args: argparse.Namespace) -> int:
    return run_async(execute(args, RunningCluster(args.name)))


async def execute(args: argparse.Namespace, cluster: RunningCluster) -> int:
    earliest_time(args.since, now=0.0)  # reject a mistake before reading anything
    status = await cluster.status()
    async with cluster.client(status, "podwire-changes") as api:
        listed = await all_changes(api, status, cluster.transport)
        kind, _, name = args.target.rpartition("/")
        wanted = Name(await _kind_named(kind, listed, api, status), args.namespace, name)
    since = earliest_time(args.since, listed.now or time.time())
    changes = listed.select(wanted, since, args.output)
    if args.output == "json":
        print(json.dumps(change_list.as_json(changes, listed), indent=2))
        return 0
    notes = listed.notes()
    if changes:
        print(change_list.as_text(changes, verbose=args.verbose))
    elif listed.entries:
        print("No changes match.")
    elif notes:
        print("No changes were found, but the list is incomplete.")
    else:
        print("No changes were recorded.")
    for note in notes:
        print(printable(note), file=sys.stderr)
    return 0


def earliest_time(text: str, now: float) -> float:
    """Return the Unix time that ``--since`` selects; a time without a zone is a local one."""
    if not text:
        return 0.0
    seconds = parse_duration_s(text)
    if seconds is not None and seconds >= 0:
        return now - seconds
    try:
        return datetime.datetime.fromisoformat(text).timestamp()
    except ValueError, OverflowError:
        raise UsageError(
            f"--since: expected a duration such as 10m or a time such as 2026-03-01T14:30, got "
            f"{text!r}"
        ) from None


async def _kind_named(text: str, listed: ChangeList, api: RestClient, status: ClusterStatus) -> str:
    """Return the kind that kubectl calls so; the journal also knows those no longer served."""
    if not text:
        return ""
    for entry in listed.entries:
        for name in entry.names:
            if name.kind.lower() == text.lower():
                return name.kind
    check_api_server(status)
    from podwire.testing.objects import Objects

    return (await Objects(api).kind(text)).resource.kind
