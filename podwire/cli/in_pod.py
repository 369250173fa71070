"""Lets ``podwire exec``, ``logs`` and ``shell`` reach a pod, through the built-in kubectl."""

from __future__ import annotations

import argparse
import contextlib
import sys

from podwire.cli.running_cluster import fetch_status, run_async

HINT_TIMEOUT_S = 2.0
POD_HELP = "a pod, as pod/NAME, KIND/NAME (such as deployment/web) or a label selector"


def add_namespace_option(parser: argparse.ArgumentParser) -> None:
    """Add ``--namespace``, with which a bare name means a pod too."""
    parser.add_argument(
        "-n",
        "--namespace",
        default="",
        help="namespace of a pod whose name does not start with NAMESPACE/ (default: default)",
    )


def names_pod(name: str) -> bool:
    """Return whether a name has a form that no machine's has."""
    return any(each in name for each in "/=!(")


def kubectl_arguments(namespace: str, pod: str, verb: str, *words: str) -> list[str]:
    """Return kubectl's arguments for a subcommand on a pod."""
    at = words.index("--") if "--" in words else len(words)
    return [verb, "--namespace", namespace, *words[:at], pod, *words[at:]]


def run_kubectl(args: argparse.Namespace, name: str, verb: str, *words: str) -> int:
    """Run a kubectl subcommand on the pod that a name means; raises UsageError without one."""
    # Commands on nodes need none of this, and are to start quickly.
    import asyncio

    from podwire.cli import kubectl
    from podwire.cluster.client.pod_node import node_of
    from podwire.cluster.client.status import check_api_server, lost_machines
    from podwire.emulator.base.commands import suggest
    from podwire.emulator.base.errors import PodwireError
    from podwire.emulator.host.control.program_annotations import HOST_PROGRAM
    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
    from podwire.emulator.kube.client.pod_references import locate_pod
    from podwire.emulator.kube.client.resource import PODS
    from podwire.emulator.kube.client.rest import RestClient

    async def locate() -> tuple[str, str]:
        status = await fetch_status(args)
        check_api_server(status)
        async with RestClient(KubeConfig.from_file(status["kubeconfig"])) as client:
            found = await locate_pod(client, name, args.namespace or "default")
        if lost_machines(status) and (node := await node_of(status, *found)) and "lost" in node:
            raise PodwireError(f"pod {found[1]} is unreachable: {node['lost']}")
        return found

    async def runs_host_program(namespace: str, pod: str) -> bool:
        config = KubeConfig.from_file((await fetch_status(args))["kubeconfig"])
        async with asyncio.timeout(HINT_TIMEOUT_S), RestClient(config) as client:
            found = await client.get(PODS, namespace, pod)
        return HOST_PROGRAM in (found["metadata"].get("annotations") or {})

    namespace, pod = run_async(locate())
    argv = kubectl_arguments(namespace, pod, verb, *words)
    code = kubectl.run(argparse.Namespace(name=args.name, is_named=True, builtin=True, argv=argv))
    if code and verb == "exec":
        with contextlib.suppress(ApiError, ApiUnreachableError, PodwireError, OSError):
            if run_async(runs_host_program(namespace, pod)):
                hint = suggest("join", "-n", namespace, pod, "--", "COMMAND")
                print(f"pod {pod} runs a host program; use '{hint}'", file=sys.stderr)
    return code
