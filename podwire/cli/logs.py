"""podwire logs: print the logs of a cluster's processes."""

from __future__ import annotations

import sys
import time
from typing import TYPE_CHECKING, Final

from podwire.cli.in_pod import POD_HELP, add_namespace_option, names_pod, run_kubectl
from podwire.cli.running_cluster import add_name_option
from podwire.cluster.client.status import directory_of
from podwire.cluster.state.contents import RECORD, ROSTER
from podwire.cluster.state.log_lines import LogLines
from podwire.cluster.state.start_records import compose_command
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    import argparse

FOLLOW_POLL_S: Final = 0.1


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "component",
        nargs="?",
        metavar="COMPONENT",
        help=f"supervisor, etcd, controlplane, a node, a router, or {POD_HELP} "
        "(default: all logs, merged by time)",
    )
    parser.add_argument(
        "-f", "--follow", action="store_true", help="keep printing new lines until Ctrl-C"
    )
    parser.add_argument(
        "--machine",
        metavar="NAME",
        help="in a cluster on many machines, print only the logs of this machine (default: all; "
        "this one for the supervisor, the gateway and the hub)",
    )
    add_name_option(parser)
    add_namespace_option(parser)


def run(args: argparse.Namespace) -> int:
    if args.namespace and args.component is None:
        raise UsageError("--namespace applies only to a pod: name one, such as pod/web")
    if args.component is not None and (args.namespace or names_pod(args.component)):
        if args.machine is not None:
            raise UsageError("--machine does not apply to a pod")
        return run_kubectl(args, args.component, "logs", *["--follow"] * args.follow)
    folder = directory_of(args.name) / "logs"
    if (folder.parent / ROSTER).exists():
        from podwire.cli.machines.logs import print_remote_logs

        if (code := print_remote_logs(args, folder)) is not None:
            return code
    elif args.machine is not None:
        raise UsageError("--machine: this cluster was started without --listen")
    known = sorted(file.stem for file in folder.glob("*.log"))
    if not known and (folder.parent / RECORD).exists():
        raise UsageError(
            f"cluster {args.name!r} has no log files: {folder} was removed; it is recreated when "
            "a process restarts"
        )
    if not known:
        compose = compose_command(folder.parent, "logs")
        hint = f"; see '{compose}'" if compose else ""
        raise UsageError(
            f"cluster {args.name!r} has no log files: its components were started separately, and "
            f"each one logs to its terminal or container{hint}"
        )
    if args.component is not None and args.component not in known:
        raise UsageError(
            f"unknown component {args.component!r} (available: {', '.join(known)}); "
            f"for a pod, use pod/{args.component}"
        )
    logs = LogLines(folder, component=args.component)
    while True:
        found = False
        for line in logs.read():
            found = True
            print(line)
        if found:
            sys.stdout.flush()
        elif not args.follow or not folder.exists():
            return 0
        else:
            time.sleep(FOLLOW_POLL_S)
