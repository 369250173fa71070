"""podwire trace: send one real probe and show every hop it took, on every node."""

from __future__ import annotations

import json
import math
from typing import TYPE_CHECKING

from podwire.emulator.base.errors import UsageError
from podwire.emulator.cli.running_cluster import add_name_option, fetch_status, run_async
from podwire.emulator.cluster.client.faults import injector_of
from podwire.emulator.cluster.client.tracing import DEFAULT_TIMEOUT_S, trace
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.rest import RestClient

if TYPE_CHECKING:
    import argparse

    from podwire.emulator.cluster.client.tracing import Traced


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_name_option(parser)
    parser.add_argument(
        "--udp", action="store_true", help="send a UDP datagram instead of a TCP SYN"
    )
    parser.add_argument(
        "-n",
        "--namespace",
        default="default",
        help="namespace of the pods and Services (default: default)",
    )
    parser.add_argument(
        "--timeout",
        type=float,
        default=DEFAULT_TIMEOUT_S,
        metavar="SECONDS",
        help=f"seconds to wait for a response (default: {DEFAULT_TIMEOUT_S:g})",
    )
    parser.add_argument(
        "-o",
        "--output",
        choices=("text", "json"),
        default="text",
        help="output format (default: text)",
    )
    parser.add_argument(
        "-v", "--verbose", action="store_true", help="show every rule and all packet fields"
    )
    parser.add_argument(
        "source", metavar="FROM", help="the node, client or pod that sends the probe"
    )
    parser.add_argument(
        "target",
        metavar="TO[:PORT]",
        help="the destination: an IP address, a pod, SERVICE or SERVICE.NAMESPACE, a node, a "
        "client, or etcd; without a port, the probe is a ping",
    )


def run(args: argparse.Namespace) -> int:
    return run_async(_run(args))


async def _run(args: argparse.Namespace) -> int:
    if not 0 < args.timeout < math.inf:
        raise UsageError(f"--timeout must be a positive number of seconds, got {args.timeout:g}")
    status = await fetch_status(args)
    async with RestClient(
        KubeConfig.from_file(status["kubeconfig"]), user_agent="podwire-trace"
    ) as api:
        traced = await trace(
            api,
            status,
            injector_of(status),
            args.source,
            args.target,
            namespace=args.namespace,
            udp=args.udp,
            timeout_s=args.timeout,
        )
    print(_as_json(traced) if args.output == "json" else traced.text(verbose=args.verbose))
    return 0 if traced.answer["ok"] else 1


def _as_json(traced: Traced) -> str:
    """``{"probe", "steps", "answer"}``; each step also names its pod, "" outside of pods."""
    shown = {key: value for key, value in traced.probe.items() if key != "token"}
    steps = [{**step, "pod": traced.pods.get(step["netns"], "")} for step in traced.steps]
    result = {"probe": shown, "steps": steps, "answer": traced.answer}
    return json.dumps({**result, "cause": traced.cause, "remedy": traced.remedy}, indent=2)
