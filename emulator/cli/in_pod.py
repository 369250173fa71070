"""Lets ``podwire exec``, ``logs`` and ``shell`` reach a pod, through the built-in kubectl."""

from __future__ import annotations

import argparse

from podwire.emulator.cli.running_cluster import fetch_status, run_async

POD_HELP = "a pod, as pod/NAME, KIND/NAME (such as deployment/web) or a label selector"


def names_pod(name: str) -> bool:
    """Return whether a name has a form that no machine's has."""
    return any(each in name for each in "/=!(")


def run_kubectl(args: argparse.Namespace, name: str, verb: str, *words: str) -> int:
    """Run a kubectl subcommand on the pod that a name means; raises UsageError without one."""
    # Commands on nodes need none of this, and are to start quickly.
    from podwire.emulator.cli import kubectl
    from podwire.emulator.cluster.client.pod_names import locate_pod
    from podwire.emulator.cluster.client.status import check_api_server
    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.emulator.kube.client.rest import RestClient

    async def locate() -> tuple[str, str]:
        status = await fetch_status(args)
        check_api_server(status)
        async with RestClient(KubeConfig.from_file(status["kubeconfig"])) as client:
            return await locate_pod(client, name, "default")

    namespace, pod = run_async(locate())
    at = words.index("--") if "--" in words else len(words)
    argv = [verb, "--namespace", namespace, *words[:at], pod, *words[at:]]
    return kubectl.run(argparse.Namespace(name=args.name, builtin=True, argv=argv))
