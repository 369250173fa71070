"""podwire crash, poweroff, hang and slow: let machines and programs fail until ``podwire heal``."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go_duration import parse_duration_s
from podwire.emulator.cli.faults.inject import add_namespace_option, warn_about_lost
from podwire.emulator.cli.running_cluster import add_name_option, fetch_status, run_async
from podwire.emulator.cluster.client.faults import injector_of
from podwire.emulator.cluster.faults.targets import split_names
from podwire.emulator.net.faults import SLOW

if TYPE_CHECKING:
    import argparse

DEFAULT_DELAY = "500ms"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_name_option(parser)
    add_namespace_option(parser)
    parser.add_argument(
        "--one",
        action="store_true",
        help="affect only one pod of a workload, Service or selector (default: all its pods)",
    )
    parser.add_argument(
        "--delay",
        metavar="TIME",
        help="maximum response latency, such as 500ms or 2s, up to 60s; only for 'podwire slow' "
        f"(default: {DEFAULT_DELAY})",
    )
    parser.add_argument(
        "nodes",
        metavar="NODE",
        nargs="+",
        help="nodes, clients, routers, racks, zones, 'controlplane' or 'etcd'; except for "
        "poweroff, also the programs "
        "'dns', 'kube-proxy' and 'NODE/DAEMON', where DAEMON is kube-proxy, kubelet, flanneld, "
        "felix, bird, weave, weave-npc, gossip or speaker, and pods, as POD, KIND/NAME (such as "
        "deployment/web or service/web) or a label selector (such as app=web)",
    )


def run(args: argparse.Namespace) -> int:
    return run_async(_run(args))


async def _run(args: argparse.Namespace) -> int:
    delay_s = 0.0
    if args.verb == SLOW:
        found = parse_duration_s(DEFAULT_DELAY if args.delay is None else args.delay)
        if found is None:
            raise UsageError(f"--delay must be a duration such as 500ms or 2s, got {args.delay!r}")
        delay_s = found
    elif args.delay is not None:
        raise UsageError(f"--delay does not apply to {args.verb}; use 'podwire slow'")
    status = await fetch_status(args)
    injector = injector_of(status)
    names = [name for text in args.nodes for name in split_names(text)]
    # All names are checked before the first one fails.
    plans = [
        await injector.plan_process(
            name, args.verb, delay_s, namespace=args.namespace, one=args.one
        )
        for name in names
    ]
    for faults in plans:
        await injector.add(faults, replace=True)
        for fault in faults:
            print(fault.with_remedy())
    if any(fault.program for faults in plans for fault in faults):
        await warn_about_lost(args, status)
    return 0
