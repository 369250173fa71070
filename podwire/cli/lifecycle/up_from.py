"""podwire up --from: start a cluster with the workloads and policies of manifests or a dump."""

from __future__ import annotations

import asyncio
import contextlib
import json
import sys
import threading
from typing import TYPE_CHECKING, Any, Final

from podwire.apps.reach.blueprint.install import install, why_not_ready
from podwire.apps.reach.blueprint.plan import plan
from podwire.apps.reach.inputs.gaps import warnings_of
from podwire.apps.reach.inputs.reader import read
from podwire.apps.reach.notes import notes_of
from podwire.cli.lifecycle.down import end_cluster
from podwire.cli.lifecycle.launcher import run_cluster
from podwire.cluster.spec.cluster_file import parse_cluster_file
from podwire.cluster.spec.options import DEFAULTS
from podwire.cluster.state.directory import ClusterDirectory
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.text.phrases import counted
from podwire.emulator.base.text.printable import printable
from podwire.emulator.host.control.supervisor import SupervisorClient
from podwire.emulator.kube.apimachinery.objects import is_true
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.meta import key_of
from podwire.emulator.kube.client.resource import PODS
from podwire.emulator.kube.client.rest import RestClient

if TYPE_CHECKING:
    import argparse
    from pathlib import Path

    from podwire.apps.reach.blueprint.plan import Blueprint
    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.cluster.spec.request import Request
    from podwire.cluster.supervisor.stop_signals import StopSignals

# The options that the plan depends on, with their fields in the cluster file.
_FIELDS: Final = {
    "nodes": "nodes",
    "racks": "racks",
    "topology": "topology",
    "zones": "zones",
    "ip_family": "ipFamily",
    "dns": "dns",
    "install_network": "installNetwork",
}
_NETWORK_FIELDS: Final = {"network": "type", "pod_cidr": "podCIDR"}


def run_from(request: Request, args: argparse.Namespace, started_at: float) -> int:
    """Start a new cluster for ``args.sources``; a cluster that rejects them is removed."""
    inputs = read(args.sources, build=args.build)
    file = _with_options(parse_cluster_file(request.text), request)
    blueprint = plan(inputs, file, is_interactive=True)
    for warning in (*warnings_of(inputs), *blueprint.warnings):
        print(f"Warning: {warning}", flush=True)
    for note in notes_of(inputs, blueprint):
        print(printable(note), flush=True)
    applied = {option: DEFAULTS[option] for option in (*_FIELDS, *_NETWORK_FIELDS)}
    request = request._replace(text=json.dumps(blueprint.cluster), **applied)
    failures: list[UsageError] = []

    def load(cluster: ClusterPlan) -> None:
        try:
            asyncio.run(_load(blueprint, cluster.kubeconfig))
        except UsageError as error:
            failures.append(error)
            asyncio.run(_take_down(cluster))
        except (PodwireError, OSError) as error:  # also if the user stops the cluster meanwhile
            print(f"podwire: --from: the input is not loaded completely: {error}", file=sys.stderr)

    def load_in_background(cluster: ClusterPlan) -> None:
        threading.Thread(target=load, args=(cluster,), daemon=True, name="up.from").start()

    def load_detached(signals: StopSignals) -> None:
        directory = ClusterDirectory(spec.name)
        try:
            signals.run(_load(blueprint, directory.path / "kubeconfig"))
        except BaseException as error:
            end_cluster(directory, keep=not isinstance(error, UsageError))
            raise

    spec = request.spec()
    code = run_cluster(
        request,
        spec,
        args,
        started_at,
        fresh=args.fresh,
        detach=args.detach,
        only_new=args.only_new or not args.fresh,
        after_up=load_in_background,
        after_detach=load_detached,
    )
    if failures:
        raise failures[0]
    return code


def _with_options(file: dict[str, Any], request: Request) -> dict[str, Any]:
    given = {name: value for name, value in request._asdict().items() if value != DEFAULTS[name]}
    file = file | {field: given[option] for option, field in _FIELDS.items() if option in given}
    file.pop("kubernetes", None)  # the request has it as an option
    if fields := {field: given[each] for each, field in _NETWORK_FIELDS.items() if each in given}:
        network = file.get("network", {})
        file["network"] = (network if isinstance(network, dict) else {"type": network}) | fields
    return file


async def _take_down(cluster: ClusterPlan) -> None:
    with contextlib.suppress(PodwireError, OSError):  # it is stopping already
        async with SupervisorClient(cluster.socket("supervisor")) as supervisor:
            await supervisor.down()


async def _load(blueprint: Blueprint, kubeconfig: Path) -> None:
    print(f"Creating {counted(len(blueprint.objects), 'object')} …", flush=True)
    async with RestClient(KubeConfig.from_file(kubeconfig), user_agent="podwire-up") as api:
        await install(blueprint, api, lambda _: None)
        pods = (await api.list(PODS)).items
    for pod in (each for each in pods if not is_true(each, "Ready")):
        print(printable(f"Pod {key_of(pod)} is not ready: {why_not_ready(pod)}"))
    print(f"Loaded {counted(len(blueprint.workloads), 'workload')} as stand-ins.", flush=True)
