"""podwire trace: probe a target as a client would, and show the path and the cause of a failure."""

from __future__ import annotations

import argparse
import json
import math
from dataclasses import asdict

from podwire.cli import picture_files
from podwire.cli.reports import print_report
from podwire.cli.running_cluster import RunningCluster, add_name_option, run_async
from podwire.diagnosis.matrix import trace_matrix
from podwire.diagnosis.phases.shared import DEFAULT_TIMEOUT_S, PATIENT_TIMEOUT_S
from podwire.diagnosis.tracer import trace
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.durations import parse_duration_s


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_name_option(parser)
    parser.add_argument(
        "--udp", action="store_true", help="send a UDP datagram instead of a TCP SYN"
    )
    versions = parser.add_mutually_exclusive_group()
    for version in (4, 6):
        versions.add_argument(
            f"-{version}",
            dest="version",
            action="store_const",
            const=version,
            default=0,
            help=f"use IPv{version} (default: the family that the client prefers)",
        )
    parser.add_argument(
        "-n",
        "--namespace",
        default="default",
        help="namespace of the pods and Services (default: default)",
    )
    parser.add_argument(
        "--timeout",
        type=_seconds,
        metavar="SECONDS",
        help=f"time to wait for a response, such as 2 or 500ms (default: {DEFAULT_TIMEOUT_S:g}, or "
        f"{PATIENT_TIMEOUT_S:g} for delayed packets and HTTP responses)",
    )
    parser.add_argument(
        "-k", "--insecure", action="store_true", help="accept any certificate of an https server"
    )
    parser.add_argument(
        "-o",
        "--output",
        choices=("text", "json"),
        default="text",
        help="output format (default: text)",
    )
    parser.add_argument(
        "-v", "--verbose", action="store_true", help="show every step, rule and packet field"
    )
    parser.add_argument(
        "--svg", metavar="FILE", help="also write the path on the map as an SVG image"
    )
    parser.add_argument(
        "--html",
        metavar="FILE",
        help="also write the path on the map as a web page with each stage's rule and headers",
    )
    parser.add_argument(
        "--matrix",
        action="store_true",
        help="probe the namespace's Services and pods from each of its pods; takes no FROM or TO",
    )
    parser.add_argument(
        "--nodes",
        action="store_true",
        help="with --matrix, probe between the nodes, clients and routers",
    )
    source = parser.add_argument(
        "source",
        metavar="FROM",
        help="the node, client, router, pod or deployment/NAME that sends the probe",
    )
    target = parser.add_argument(
        "target",
        metavar="TO[:PORT]",
        help="the destination: an IP address, a pod, SERVICE or SERVICE.NAMESPACE, another DNS "
        "name, deployment/NAME, ingress/NAME, gateway/NAME, httproute/NAME, an http or https URL, "
        "a node, client or router, or etcd; without a port, the probe is a ping",
    )
    # With nargs="?", argparse would reject an option between the two.
    source.required = target.required = False


def _seconds(text: str) -> float:
    try:
        return parse_duration_s(text) or float(text)
    except ValueError:
        raise argparse.ArgumentTypeError(
            f"must be a number of seconds or a duration such as 500ms, got {text!r}"
        ) from None


def run(args: argparse.Namespace) -> int:
    return run_async(execute(args, RunningCluster(args.name)))


def _check_form(args: argparse.Namespace) -> None:
    if not args.matrix:
        if args.nodes:
            raise UsageError("--nodes requires --matrix")
        if args.target is None:
            raise UsageError("FROM and TO are required, as in 'podwire trace client web:80'")
    elif args.source is not None or args.udp or args.insecure or args.verbose:
        raise UsageError("--matrix cannot be combined with FROM, TO, --udp, --insecure or -v")
    elif _files(args):
        raise UsageError("--matrix cannot be combined with --svg or --html, which show one path")


def _files(args: argparse.Namespace) -> dict[str, str]:
    named = {"--svg": args.svg, "--html": args.html}
    return {option: name for option, name in named.items() if name is not None}


async def execute(args: argparse.Namespace, cluster: RunningCluster) -> int:
    if args.timeout is not None and not 0 < args.timeout < math.inf:
        raise UsageError(f"--timeout must be a positive number of seconds, got {args.timeout:g}")
    _check_form(args)
    files = _files(args)
    picture_files.check(files)
    is_json = args.output == "json"
    status = await cluster.status()
    async with cluster.client(status, "podwire-trace") as api:
        if args.matrix:
            matrix = await trace_matrix(
                api,
                status,
                namespace=args.namespace,
                nodes=args.nodes,
                timeout_s=args.timeout,
                version=args.version,
                transport=cluster.transport,
            )
            document = {**asdict(matrix), "ok": matrix.ok}
            print(json.dumps(document, indent=2) if is_json else str(matrix))
            return 0 if matrix.ok else 1
        traced = await trace(
            api,
            status,
            await cluster.injector(status),
            args.source,
            args.target,
            namespace=args.namespace,
            udp=args.udp,
            timeout_s=args.timeout,
            insecure=args.insecure,
            version=args.version,
            transport=cluster.transport,
        )
        snapshot = None
        if files:
            from podwire.map import trace_files  # the map has fifty modules

            snapshot = await trace_files.snapshot_for(traced, api, status)
    try:
        if snapshot is not None:
            trace_files.write(files, traced, snapshot)
    finally:
        if is_json:
            print(json.dumps(traced.to_json(), indent=2))
        else:
            print_report(traced.text(verbose=args.verbose))
    return 0 if traced.delivered else 1
