"""podwire nodes: add nodes to a running cluster, or remove them."""

from __future__ import annotations

import argparse
import asyncio
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.cli.lifecycle.health import write_fault
from podwire.emulator.cli.running_cluster import add_name_option, fetch_status, run_async
from podwire.emulator.cluster.client.faults import failed_servers, injector_of
from podwire.emulator.cluster.client.status import check_api_server, supervisor_of
from podwire.emulator.cluster.faults.planner import host_of
from podwire.emulator.cluster.supervisor.watched_process import is_suspended
from podwire.emulator.net.addr import format_ip, parse_ip
from podwire.emulator.net.faults import ProcessFault, machine, machine_links

if TYPE_CHECKING:
    from podwire.emulator.host.control.supervisor import SupervisorClient
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient

# A node starts within a second or two, many on a busy host take longer.
START_TIMEOUT_S: Final = 60.0
# Evicted pods have their own grace period, 30 s by default.
DRAIN_TIMEOUT_S: Final = 120.0
POLL_S: Final = 0.2
# How often a command that waits checks for a new fault; a large cluster's status is costly.
FAULT_POLL_S: Final = 1.0


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_name_option(parser)
    actions = parser.add_subparsers(dest="action", metavar="ACTION", required=True)
    add = actions.add_parser(
        "add", help="add nodes to the cluster", description="Add nodes to the cluster."
    )
    add.add_argument(
        "nodes",
        metavar="NODE",
        nargs="*",
        help="names of the new nodes (default: one node with the next free name)",
    )
    add.add_argument(
        "--ip",
        default="",
        help="emulated address of the new node; for a single node only (default: a free address)",
    )
    text = "drain nodes and remove them from the cluster"
    remove = actions.add_parser("remove", help=text, description=f"{text.capitalize()}.")
    remove.add_argument("nodes", metavar="NODE", nargs="+", help="names of the nodes to remove")
    remove.add_argument(
        "--force", action="store_true", help="remove the nodes without evicting their pods first"
    )
    for action in (add, remove):
        # Also after the action, where people put it; the parser above has the default.
        action.add_argument(
            "--name", default=argparse.SUPPRESS, help="name of the cluster (default: podwire)"
        )


def run(args: argparse.Namespace) -> int:
    for index, name in enumerate(args.nodes):
        if name and name in args.nodes[:index]:
            raise UsageError(f"nodes {args.action}: {name!r} is listed more than once")
    if args.action == "remove":
        return run_async(_remove(args))
    if args.ip:
        if len(args.nodes) > 1:
            raise UsageError("--ip applies to a single node")
        args.ip = format_ip(parse_ip(args.ip))
    return run_async(_add(args))


async def _add(args: argparse.Namespace) -> int:
    status = await fetch_status(args)
    async with supervisor_of(status) as supervisor:
        names = args.nodes or [""]
        if fault := await write_fault(status):
            raise PodwireError(f"{fault}; no node was added")
        for index, wanted in enumerate(names):
            following = names[index + 1 :]
            try:
                name = await _join(supervisor, status, wanted, args.ip, following)
            except PodwireError as error:
                if isinstance(error, UsageError) and not index:
                    raise UsageError(f"{error}; no node was added") from None
                # A node that was rejected is not this command's, even if one has its name.
                after = status if isinstance(error, UsageError) else await fetch_status(args)
                outcome = _describe_failed_addition(status, after, wanted, following)
                raise PodwireError(f"{error}; {outcome}") from None
            status = await fetch_status(args)
            if away := failed_servers(status):
                print(f"{name} has started, and joins when {away} can be reached")
            else:
                print(f"{name} joined")
    return 0


async def _join(
    supervisor: SupervisorClient, status: ClusterStatus, name: str, ip: str, following: list[str]
) -> str:
    """Add a node and return its name; raises PodwireError as soon as it cannot become ready."""
    call = asyncio.create_task(supervisor.add_node(name, ip, following), name="nodes.add")
    try:
        async with asyncio.timeout(START_TIMEOUT_S):
            while True:
                await asyncio.wait((call,), timeout=FAULT_POLL_S)
                if call.done():
                    return str(call.result())
                if (fault := await write_fault(status)) and not call.done():
                    raise PodwireError(fault)
    except TimeoutError:
        raise PodwireError(
            f"the node was not ready within {START_TIMEOUT_S:.0f} s; see 'podwire logs'"
        ) from None
    finally:
        call.cancel()


def _describe_failed_addition(
    before: ClusterStatus, after: ClusterStatus, wanted: str, following: list[str]
) -> str:
    """Report whether the node that failed to join remains, and which nodes were not added."""
    known = {node["name"] for node in before["nodes"]}
    new = [node["name"] for node in after["nodes"] if node["name"] not in known]
    name = next((each for each in new if wanted in ("", each)), None)
    if name is None:
        return f"not added: {', '.join([wanted or 'the new node', *following])}"
    skipped = f"; not added: {', '.join(following)}" if following else ""
    return (
        f"{name} remains in the cluster and joins when it can ('podwire nodes remove {name}' "
        f"removes it){skipped}"
    )


async def _remove(args: argparse.Namespace) -> int:
    from podwire.emulator.cluster.client.node_volumes import describe_volume, mark_volumes
    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.emulator.kube.client.errors import ApiError
    from podwire.emulator.kube.client.resource import NODES
    from podwire.emulator.kube.client.rest import RestClient

    status = await fetch_status(args)
    known = [node["name"] for node in status["nodes"]]
    for name in args.nodes:
        if any(client["name"] == name for client in status["clients"]):
            raise UsageError(
                f"{name} is a client, not a node; to change the number of clients, run 'podwire "
                "stop', then repeat your 'podwire up' command with another --clients"
            )
        if name not in known:
            raise UsageError(f"unknown node {name!r} (available: {', '.join(known)})")
    # A machine that is no Kubernetes node has no name there.
    if all(node["name"] in args.nodes for node in status["nodes"] if node.get("node_name", True)):
        raise UsageError("nodes remove: a cluster needs at least one node")
    check_api_server(status, writes=True)
    config = KubeConfig.from_file(status["kubeconfig"])
    async with RestClient(config) as client, supervisor_of(status) as supervisor:
        # Kubernetes may call a node by its address, or not know it.
        node_names = {node["name"]: node.get("node_name", node["name"]) for node in status["nodes"]}
        drained = [] if args.force else [name for name in args.nodes if node_names[name]]
        if drained and (fault := await write_fault(status)):
            raise PodwireError(f"{fault}; no node was removed")
        for name in drained:
            if (fault := _why_unreachable(status, name)) and await _pods(client, node_names[name]):
                raise PodwireError(f"{_cannot_drain(name, fault)}; no node was removed")
        for name in args.nodes:
            in_kubernetes = node_names[name]
            unconfirmed = []
            if name in drained:
                unconfirmed = await _drain(client, supervisor, name, in_kubernetes)
            root = Path(status["directory"], "nodes", name)
            volumes = await mark_volumes(client, in_kubernetes, root) if in_kubernetes else []
            paths = [volume.path for volume in volumes]
            if warning := await supervisor.remove_node(name, paths):
                print(f"warning: {warning}", file=sys.stderr)
            for volume in volumes:
                print(f"warning: {describe_volume(volume, name, root)}", file=sys.stderr)
            for pod in unconfirmed:
                await _delete_stopped(client, pod)
            try:
                if in_kubernetes:
                    await client.delete(NODES, "", in_kubernetes)
            except ApiError as error:
                if not error.is_not_found:
                    raise
            print(f"{name} left")
    return 0


def _is_dead(status: ClusterStatus, name: str) -> bool:
    """Whether a node has crashed or is powered off: its pods will never run again."""
    faults = [node["fault"] for node in status["nodes"] if node["name"] == name]
    return any(fault and not ProcessFault(fault).keeps_state for fault in faults)


def _why_unreachable(status: ClusterStatus, name: str) -> str:
    """Why a node whose pods may still run cannot report to the API server; "" if it can."""
    node = next((each for each in status["nodes"] if each["name"] == name), None)
    if node is None or _is_dead(status, name):
        return ""
    if node["fault"]:
        return ProcessFault(node["fault"], name).with_remedy()
    # 'podwire slow' suspends a process too, but resumes it.
    if (pid := node["pid"]) and not node["pause_s"] and is_suspended(pid):
        return f"its process is suspended; 'kill -CONT {pid}' resumes it"
    node_end, server = machine(name), machine(host_of(status, "controlplane"))
    for link in machine_links(injector_of(status).faults()) if server != node_end else ():
        is_crossed = link.affects(node_end, server) or link.affects(server, node_end)
        if is_crossed and link.impairment.loss == 100:
            return f"{link}; 'podwire heal {link.near[0]}' restores it"
    return ""


def _cannot_drain(name: str, fault: str) -> str:
    return (
        f"{name} cannot confirm the eviction of its pods: {fault}, or use --force to remove the "
        "node with its pods"
    )


async def _drain(
    client: RestClient, supervisor: SupervisorClient, name: str, node: str
) -> list[Object]:
    """Cordon the Kubernetes node ``node`` and evict its pods, as ``kubectl drain`` does.

    Returns the evicted pods that remain because the node is dead and cannot confirm their end.
    """
    from podwire.emulator.kube.client.errors import ApiError
    from podwire.emulator.kube.client.resource import NODES

    try:
        await client.patch(NODES, "", node, {"spec": {"unschedulable": True}})
    except ApiError as error:
        if not error.is_not_found:
            raise
        return []  # it never registered, or 'kubectl delete node' came first
    pods = await _pods(client, node)
    remains = f"{name} remains in the cluster, cordoned"
    clock = asyncio.get_running_loop().time
    try:
        async with asyncio.timeout(DRAIN_TIMEOUT_S):
            for pod in pods:
                await _evict(client, pod)
            uids = {pod["metadata"]["uid"] for pod in pods}
            check_at = clock()
            while left := [p for p in await _pods(client, node) if p["metadata"]["uid"] in uids]:
                if clock() >= check_at:
                    check_at = clock() + FAULT_POLL_S
                    status = await supervisor.status()
                    if _is_dead(status, name):
                        return left
                    if fault := _why_unreachable(status, name):
                        raise PodwireError(f"{_cannot_drain(name, fault)}; {remains}")
                await asyncio.sleep(POLL_S)
    except TimeoutError:
        raise PodwireError(
            f"{name}: its pods were not evicted within {DRAIN_TIMEOUT_S:.0f} s; use --force to "
            f"remove the node with its pods; {remains}"
        ) from None
    return []


async def _delete_stopped(client: RestClient, pod: Object) -> None:
    """Finish the deletion of a pod whose node has stopped, so that a StatefulSet replaces it."""
    from podwire.emulator.kube.client.errors import ApiError
    from podwire.emulator.kube.client.resource import PODS

    meta = pod["metadata"]
    try:
        await client.delete(
            PODS, meta["namespace"], meta["name"], grace_period_s=0, uid=meta["uid"]
        )
    except ApiError as error:
        if error.status not in (404, 409):  # gone, or already replaced
            raise


async def _pods(client: RestClient, node: str) -> list[Object]:
    """The pods that a drain evicts."""
    from podwire.emulator.kube.client.resource import PODS

    pods = (await client.list(PODS, field_selector=f"spec.nodeName={node}")).items
    return [pod for pod in pods if not _is_of_daemon_set(pod)]


def _is_of_daemon_set(pod: Object) -> bool:
    owners = pod["metadata"].get("ownerReferences") or ()
    return any(owner["kind"] == "DaemonSet" for owner in owners)


async def _evict(client: RestClient, pod: Object) -> None:
    """Ask again while a disruption budget forbids it."""
    from podwire.emulator.kube.client.errors import ApiError
    from podwire.emulator.kube.client.resource import PODS

    meta = {"name": pod["metadata"]["name"], "namespace": pod["metadata"]["namespace"]}
    print(f"evicting pod {meta['namespace']}/{meta['name']}", flush=True)
    reported = False
    while True:
        try:
            eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": meta}
            await client.create(PODS, eviction, subresource="eviction")
        except ApiError as error:
            if error.status == 429:
                if not reported:
                    reported = True
                    print(f"waiting: {error} (--force does not wait)", file=sys.stderr)
                await asyncio.sleep(POLL_S)
                continue
            if not error.is_not_found:
                raise
        return
