"""podwire run: create a pod that runs a host command."""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
from typing import TYPE_CHECKING, Final

from podwire.cli.selection import add_name_option
from podwire.cluster.client.program_keeper import Keeper
from podwire.cluster.client.program_pods import (
    CLIENT_VARIABLES,
    LABEL,
    Pod,
    host_program_pod,
    program_pod,
    service_for,
)
from podwire.cluster.client.status import check_api_server, fetch_status
from podwire.cluster.spec.roster import MACHINE_LABEL
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.resource import PODS, SERVICES
from podwire.emulator.kube.client.rest import RestClient

if TYPE_CHECKING:
    import argparse

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource

MAX_PORT: Final = 65535


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--name", required=True, metavar="POD", help="name of the pod and of its Service"
    )
    add_name_option(parser, "cluster")
    parser.add_argument(
        "-n", "--namespace", default="default", help="namespace of the pod (default: default)"
    )
    parser.add_argument(
        "--port",
        type=int,
        help="TCP port on which the program listens; the pod becomes ready when the port is open "
        "(default: no readiness probe)",
    )
    parser.add_argument("--service", action="store_true", help="create a Service for --port")
    parser.add_argument(
        *("-l", "--label"),
        action="append",
        default=[],
        metavar="KEY=VALUE",
        help="label for the pod, for example to match an existing Service's selector; repeatable "
        "(default: app=POD)",
    )
    parser.add_argument(
        "--restart",
        action="store_true",
        help="restart the command when it exits, except after SIGINT (Ctrl-C) or SIGTERM",
    )
    parser.add_argument(
        "--service-account",
        default="",
        metavar="NAME",
        help="service account whose token the command gets (default: default)",
    )
    parser.add_argument("argv", metavar="CMD", nargs="+", help="the command and its arguments")


def run(args: argparse.Namespace) -> int:
    """Make the pod, run the program, and delete the pod."""
    labels = _labels(args)
    if args.port is not None and not 0 < args.port <= MAX_PORT:
        raise UsageError(f"--port must be between 1 and {MAX_PORT}, got {args.port}")
    if args.service and args.port is None:
        raise UsageError("--service requires --port")
    config, uid = asyncio.run(_create(args, labels))
    try:
        pod = Pod(args.cluster, args.namespace, args.name, uid, owns=True)
        env = {name: text for name, text in os.environ.items() if name not in CLIENT_VARIABLES}
        keeper = Keeper(pod, args.argv, env, restarts=args.restart)
        service = f", Service http://{args.name}:{args.port}" if args.service else ""
        print(f"podwire run: pod {args.name} on {keeper.node}{service}", file=sys.stderr)
        return keeper.run()
    finally:
        with contextlib.suppress(ApiError, ApiUnreachableError):
            asyncio.run(_delete(config, args, uid))


def _labels(args: argparse.Namespace) -> dict[str, str]:
    for label in args.label:
        if label.find("=") < 1:
            raise UsageError(f"--label must have the form KEY=VALUE, got {label!r}")
    return dict(label.split("=", 1) for label in args.label) or {LABEL: args.name}


async def _create(args: argparse.Namespace, labels: dict[str, str]) -> tuple[KubeConfig, str]:
    """Create the pod, and its Service, which goes with it; also returns the pod's UID."""
    status = await fetch_status(args.cluster)
    check_api_server(status, writes=True)
    config = KubeConfig.from_file(status["kubeconfig"])
    pod = program_pod(args.name, args.namespace, labels, "")
    pod = host_program_pod(pod, None, args.service_account)
    if (machine := status.get("machine")) is not None:
        if not any(node["machine"] == machine and node["node_name"] for node in status["nodes"]):
            raise UsageError(
                f"machine {machine} has no nodes, and 'run' starts a program only on the machine "
                f"where it is typed; add one with '{suggest('nodes add', '--machine', machine)}'"
            )
        pod["spec"]["nodeSelector"] = {MACHINE_LABEL: machine}
    if args.port is not None:
        probe = {"tcpSocket": {"port": args.port}, "periodSeconds": 1}
        ports = [{"containerPort": args.port}]
        pod["spec"]["containers"][0] |= {"ports": ports, "readinessProbe": probe}
    async with RestClient(config, user_agent="podwire-run") as client:
        made = await _create_one(client, PODS, pod)
        if args.service:
            service = service_for(args.name, args.namespace, args.port)
            service["spec"]["selector"] = labels
            owner = {"apiVersion": "v1", "kind": "Pod", "name": args.name}
            service["metadata"]["ownerReferences"] = [{**owner, "uid": made["metadata"]["uid"]}]
            try:
                await _create_one(client, SERVICES, service)
            except PodwireError:
                await _delete(config, args, made["metadata"]["uid"])
                raise
    return config, made["metadata"]["uid"]


async def _create_one(client: RestClient, resource: Resource, obj: Object) -> Object:
    try:
        return await client.create(resource, obj)
    except ApiError as error:
        name, namespace = obj["metadata"]["name"], obj["metadata"]["namespace"]
        if error.is_already_exists:
            raise UsageError(
                f"{resource.kind} {name!r} already exists: choose another name, or delete it with "
                f"'kubectl delete {resource.kind.lower()} {name} -n {namespace}'"
            ) from None
        raise UsageError(str(error)) from None


async def _delete(config: KubeConfig, args: argparse.Namespace, uid: str) -> None:
    async with RestClient(config, user_agent="podwire-run") as client:
        await client.delete(PODS, args.namespace, args.name, grace_period_s=0, uid=uid)
