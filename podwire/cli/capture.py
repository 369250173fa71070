"""podwire capture: write an emulated interface's packets as pcapng, for tcpdump and Wireshark."""

from __future__ import annotations

import asyncio
import contextlib
import signal
import sys
from typing import TYPE_CHECKING, BinaryIO

from podwire.cli.running_cluster import (
    add_name_option,
    fetch_status,
    node_socket,
    run_async,
)
from podwire.cluster.client.status import check_api_server
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.output_file import open_private_file, protect_redirected
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.host.control.supervisor_messages import machines_of
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.pod_references import find_pod
from podwire.emulator.kube.client.resource import PODS
from podwire.emulator.kube.client.rest import RestClient
from podwire.emulator.net.wire.pcapng import wireshark_option

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterable, Sequence

    from podwire.emulator.host.control.node_messages import Namespace
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, ComponentStatus


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_name_option(parser)
    parser.add_argument("node", metavar="NODE", help="the node, client or router to capture on")
    parser.add_argument(
        "interface", metavar="IFACE", help="the interface, such as eth0, flannel.1 or cni0"
    )
    parser.add_argument(
        "-w",
        "--write",
        metavar="FILE",
        required=True,
        help="the pcapng file to write, or '-' for standard output",
    )
    parser.add_argument(
        "-c",
        "--count",
        type=int,
        default=0,
        help="stop after this many packets (default: 0, which captures until Ctrl-C)",
    )
    place = parser.add_mutually_exclusive_group()
    place.add_argument(
        "--pod",
        default="",
        help="capture in this pod on NODE (default: the node's root network namespace)",
    )
    place.add_argument(
        "--netns",
        default="",
        help="capture in this network namespace of NODE (default: the root network namespace)",
    )
    parser.add_argument(
        "-n", "--namespace", default="default", help="namespace of --pod (default: default)"
    )


def run(args: argparse.Namespace) -> int:
    if args.count < 0:
        raise UsageError(f"--count must not be negative, got {args.count}")
    return run_async(_run(args))


async def _run(args: argparse.Namespace) -> int:
    path = await node_socket(args, args.node)
    status = await fetch_status(args)
    ip = await _pod_ip(args, status) if args.pod else ""
    async with NodeClient(path) as client:
        netns = _netns(args, ip, await client.netns())
        with _open(args.write) as file:
            return await _capture(client, args, netns, file, machines_of(status))


async def _pod_ip(args: argparse.Namespace, status: ClusterStatus) -> str:
    """The address of ``--pod``.

    Raises UsageError unless the pod runs on the node and has a separate network namespace.
    """
    check_api_server(status)
    config = KubeConfig.from_file(status["kubeconfig"])
    async with RestClient(config, user_agent="podwire-capture") as client:
        args.pod = await find_pod(client, args.pod, args.namespace)
        try:
            pod = await client.get(PODS, args.namespace, args.pod)
        except ApiError as error:
            if error.status != 404:
                raise
            raise UsageError(
                f"--pod: no pod {args.pod!r} in namespace {args.namespace!r}"
            ) from None
    where = pod["spec"].get("nodeName", "no node yet")
    if where != args.node:
        raise UsageError(f"--pod: {args.pod!r} runs on {where}, not on {args.node}")
    if pod["spec"].get("hostNetwork"):
        raise UsageError(f"--pod: {args.pod!r} uses the network of {args.node}; omit --pod")
    ip = pod.get("status", {}).get("podIP", "")
    if not ip:
        raise UsageError(f"--pod: {args.pod!r} has no address yet")
    return str(ip)


def _netns(args: argparse.Namespace, pod_ip: str, spaces: list[Namespace]) -> str:
    """The name of the network namespace; raises UsageError if it or the interface is missing."""
    root = spaces[0]
    if pod_ip:
        found = [space for space in spaces[1:] if pod_ip in space["addresses"]]
        where = f"pod {args.pod}"
    else:
        found = [space for space in spaces if space["name"] == (args.netns or root["name"])]
        where = f"{args.node} netns {args.netns}" if args.netns else args.node
    if not found:
        if args.netns:
            names = ", ".join(space["name"] for space in spaces)
            raise UsageError(
                f"{args.node} has no network namespace {args.netns!r} (available: {names})"
            )
        raise UsageError(f"{where} has no network namespace on {args.node}")
    devices = found[0]["devices"]
    if args.interface not in devices:
        raise UsageError(
            f"{where} has no interface {args.interface!r} (available: {', '.join(devices)})"
        )
    return found[0]["name"]


def _open(name: str) -> contextlib.AbstractContextManager[BinaryIO]:
    if name == "-":
        protect_redirected(sys.stdout)
        return contextlib.nullcontext(sys.stdout.buffer)
    try:
        return open_private_file(name)
    except OSError as error:
        raise UsageError(f"{name}: {error.strerror}") from None


def wireshark_options(vxlan_ports: Iterable[int], machines: Sequence[ComponentStatus]) -> str:
    """Return the options with which Wireshark decodes the tunnels, whose ports it does not know.

    ``vxlan_ports`` are emulated ports.  The real ones can differ, and also carry bare IP packets.
    """
    protocols = dict.fromkeys(vxlan_ports, "vxlan")
    for machine in machines:
        protocols.setdefault(machine.get("vxlan_port", 0), "vxlan")
        protocols.setdefault(machine.get("carrier_port", 0), "ip")
    return " ".join(wireshark_option(port, protocols[port]) for port in sorted(protocols) if port)


async def _capture(
    client: NodeClient,
    args: argparse.Namespace,
    netns: str,
    file: BinaryIO,
    machines: Sequence[ComponentStatus],
) -> int:
    task = asyncio.current_task()
    assert task is not None
    loop = asyncio.get_running_loop()
    stopped = False

    def stop() -> None:
        nonlocal stopped
        stopped = True
        task.cancel()

    for number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(number, stop)
    packets = dropped = 0
    gone = False
    try:
        stream = client.capture(netns, args.interface, args.count)
        async with contextlib.aclosing(stream):
            async for item in stream:
                file.write(item["data"])
                file.flush()
                if "listening" in item:
                    where = item["listening"]
                    if args.pod:  # instead of the name of its network namespace
                        where = f"{args.interface} of pod {args.pod}, {args.node}"
                    print(f"capturing on {where}", file=sys.stderr, flush=True)
                    options = wireshark_options(item["vtep_ports"], machines)
                    if options and not args.pod:  # a pod sees no tunnel
                        print(
                            f"Wireshark and tshark decode the tunnels with: {options}",
                            file=sys.stderr,
                        )
                packets += item["packets"]
                dropped, gone = item["dropped"], item["gone"]
    except asyncio.CancelledError:
        if not stopped:
            raise
        task.uncancel()
    print(
        f"{packets} packets captured" + (f", {dropped} dropped" if dropped else ""), file=sys.stderr
    )
    if gone:
        print(f"podwire: {args.interface} of {args.pod or args.node} was removed", file=sys.stderr)
        return 1
    return 0
