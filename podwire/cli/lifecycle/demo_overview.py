"""The steps of ``podwire demo --overview``: one request on flannel, Calico and gossip.

They use the same API as users' tests.  All three clusters have the same two pods, so that only the
network differs.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import shlex
import shutil
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import urlsplit

from podwire.agents.flannel.tools.demo import read_leases
from podwire.cli.lifecycle.demo_output import show, show_headers
from podwire.cluster.client.status import fetch_status
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.text.tables import aligned
from podwire.emulator.host.sockets.socket_tables import sockets_of
from podwire.emulator.net.addr import format_ip, unpack_ip
from podwire.testing.cluster import Cluster

if TYPE_CHECKING:
    from podwire.cli.lifecycle.demo import Demo
    from podwire.emulator.host.control.routing_state import NodeEvent, Route
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, ComponentStatus
    from podwire.testing.captured_packet import CapturedPacket

CLIENT_NODE: Final = "node-0"
RELAY_NODE: Final = "node-1"
WEB_NODE: Final = "node-2"

_NEXT_COMMANDS: Final = (
    ("up --detach", "start a cluster of your own"),
    ("ui", "watch it on the live map"),
    ("down", "remove it"),
    ("learn", "repair broken clusters in lessons"),
    ("demo", "a longer tour, with kubectl and Services"),
)


def demonstrate(demo: Demo) -> None:
    """Run all steps; raises DemoError at the first that fails."""
    print("How does a packet reach a pod on another node? Three clusters show three ways.")
    for title, steps in (
        ("flannel: leases in etcd, and a VXLAN tunnel", _flannel),
        ("Calico: routes from BGP", _calico),
        ("gossip: no central store, and detours around broken links", _gossip),
    ):
        print("\n" + f"── {title} ".ljust(80, "─"), flush=True)
        with demo.failing_on(PodwireError, TimeoutError):
            asyncio.run(steps(demo))


def print_next_commands() -> None:
    """Suggest commands that work as printed, also if the virtual environment is not activated."""
    script = Path(sys.executable).with_name("podwire")
    if shutil.which("podwire") or not script.exists():
        program = "podwire"
    else:
        program = shlex.quote(os.path.join(os.path.relpath(script.parent), script.name))
    print("\nTry next:")
    rows = [(f"  {program} {words}", f"# {what}") for words, what in _NEXT_COMMANDS]
    print("\n".join(aligned(rows)))


# -- flannel --------------------------------------------------------------------------------------


async def _flannel(demo: Demo) -> None:
    demo.step("Start 3 nodes: each is a process with its own network stack, and real UDP sockets")
    async with Cluster(name=demo.name, network="flannel", nodes=3, dns=False) as cluster:
        status = await fetch_status(demo.name)
        _show_processes(demo, status)

        demo.step("Each node leases a subnet in etcd, and the others add a route to it")
        await _show_leases(demo, cluster, status)
        await _show_route(demo, cluster, via=WEB_NODE)

        demo.step("Two pods get addresses from these subnets, and one sends a request to the other")
        client_ip, web_ip = await _start_pods(cluster)
        await asyncio.to_thread(demo.kubectl, "get", "pods", "-o", "wide", print_output=True)
        request = await _fetch_page(demo, cluster, web_ip)

        demo.step(f"That request, captured as it left {CLIENT_NODE}: a frame inside a UDP datagram")
        _show_tunnel(demo, cluster, request, client_ip, web_ip)
        demo.require(request.vni == 1, "the request is not in flannel's VXLAN")


def _show_processes(demo: Demo, status: ClusterStatus) -> None:
    """List the sockets as the host's kernel reports them, not as the cluster has planned them."""
    etcd, api = status["etcd"], status["controlplane"]
    rows = [
        ("PROCESS", "PID", "EMULATED IP", "LISTENS ON THIS HOST"),
        _process_row(demo, etcd, "tcp", urlsplit(etcd["endpoints"][0]).port),
        _process_row(demo, api, "tcp", urlsplit(api["server"]).port),
    ]
    for node in status["nodes"]:
        rows.append(_process_row(demo, node, "udp", node["vxlan_port"], node["carrier_port"]))
    show(aligned(rows))


def _process_row(
    demo: Demo, process: ComponentStatus, protocol: str, *ports: int | None
) -> tuple[str, str, str, str]:
    name, pid = process["name"], process["pid"] or 0
    listening = [each.local for each in sockets_of(pid, protocol) if not each.remote[1]]
    # Wildcard sockets only reserve their ports.
    bound = {port: unpack_ip(ip) for ip, port in listening if any(ip) and port in ports}
    demo.require(len(bound) == len(ports), f"{name} does not listen on {protocol} ports {ports}")
    sockets = ", ".join(f"{format_ip(ip)}:{port}" for port, ip in sorted(bound.items()))
    return name, str(pid), process["ip"], f"{protocol} {sockets}"


async def _show_leases(demo: Demo, cluster: Cluster, status: ClusterStatus) -> None:
    leases = await read_leases(status["etcd"]["endpoints"])
    rows = [(key, json.loads(value)["PublicIP"], f"{ttl_s} s") for key, value, ttl_s in leases]
    show(aligned([("KEY", "HOLDER", "EXPIRES IN"), *sorted(rows, key=lambda row: row[1])]))
    keys = {holder: key for key, holder, _ in rows}
    for node in map(cluster.node, cluster.nodes):
        subnet = await _subnet_of(cluster, node.name)
        is_leased = keys.get(node.address, "").endswith(subnet.replace("/", "-"))
        demo.require(is_leased, f"{node.name} uses {subnet} without a lease in etcd")


# -- Calico ---------------------------------------------------------------------------------------


async def _calico(demo: Demo) -> None:
    demo.step(f"Start 2 nodes, and add {WEB_NODE}: it claims a /26, and announces it by BGP")
    async with Cluster(
        name=demo.name, network="calico", nodes=2, dns=False, control_traffic="emulated"
    ) as cluster:
        async with cluster.capture(CLIENT_NODE) as packets:
            await cluster.add_node(WEB_NODE)
            await _wait_for_routes(cluster)
        block = await _subnet_of(cluster, WEB_NODE)
        _show_announcement(demo, packets, cluster.node(WEB_NODE).address, block)

        demo.step(f"{CLIENT_NODE} has a session with each peer, and turns the UPDATE into a route")
        await _show_sessions(cluster)
        await _show_route(demo, cluster, via=WEB_NODE)

        demo.step("The same request follows that route, as IP in IP")
        client_ip, web_ip = await _start_pods(cluster)
        request = await _fetch_page(demo, cluster, web_ip)
        _show_tunnel(demo, cluster, request, client_ip, web_ip)
        demo.require(request.protocol == "IPIP", "the request is not in IP in IP")


def _show_announcement(demo: Demo, packets: list[CapturedPacket], sender: str, block: str) -> None:
    """Print the sender's BGP messages up to the UPDATE that announces its block."""
    messages = [each for packet in packets if packet.src == sender for each in packet.messages]
    updates = [each for each in messages if block in each.fields.get("announced", ())]
    demo.require(bool(updates), f"no captured UPDATE announces {block}")
    demo.require(block.endswith("/26"), f"the block {block} is not a /26")
    # If both peers connect at once, there is an OPEN on each connection.
    distinct = dict.fromkeys(map(str, messages[: messages.index(updates[0]) + 1]))
    show([f"Captured on {CLIENT_NODE}, from {WEB_NODE} ({sender}):", *distinct])


# -- gossip ---------------------------------------------------------------------------------------


async def _gossip(demo: Demo) -> None:
    demo.step("Start 3 nodes: they probe each other, and spread their subnets by gossip")
    async with Cluster(name=demo.name, network="gossip", nodes=3, dns=False) as cluster:
        _, web_ip = await _start_pods(cluster)
        await _show_sessions(cluster)
        await _show_route(demo, cluster, via=WEB_NODE)

        demo.step(
            f"Cut the link between {CLIENT_NODE} and {WEB_NODE}: probes fail, and routes change"
        )
        async with contextlib.AsyncExitStack() as faults:
            async with (
                cluster.node(CLIENT_NODE).events() as near,
                cluster.node(WEB_NODE).events() as far,
            ):
                cut_at = time.time()
                await faults.enter_async_context(cluster.cut(CLIENT_NODE, WEB_NODE, may_miss=True))
                await _wait_for_routes(cluster, relay=RELAY_NODE)
            _show_events({CLIENT_NODE: near, WEB_NODE: far}, cut_at)
            await _show_route(demo, cluster, via=RELAY_NODE)

            demo.step(f"The link is still cut, but the request arrives: {RELAY_NODE} relays it")
            await _fetch_page(demo, cluster, web_ip)
            trace = await cluster.trace("client", "web:80")
            show([f"$ podwire trace --name {demo.name} client web:80"])
            show(line for line in trace.text.splitlines() if line)
            is_relayed = trace.delivered and any(hop.node == RELAY_NODE for hop in trace.hops)
            demo.require(is_relayed, f"the trace does not pass {RELAY_NODE}")


def _show_events(events: dict[str, list[NodeEvent]], since: float) -> None:
    """Print the reports and new routes of both ends of a link, since either may notice it first."""
    timeline = []
    for node, recorded in events.items():
        for event in recorded:
            if event.kind == "note":
                timeline.append((event.at, event.text))
            elif (event.kind, event.state) == ("route", "added"):
                timeline.append((event.at, f"{node} now routes {event.prefix} via {event.via}"))
    show(f"{at - since:4.1f} s  {text}" for at, text in sorted(timeline))


# -- all networks ---------------------------------------------------------------------------------


async def _start_pods(cluster: Cluster) -> tuple[str, str]:
    """Return the addresses of the client and the web server, once they can reach each other."""
    client = _pod("client", CLIENT_NODE, image="curlimages/curl", command=["sleep", "infinity"])
    await cluster.apply([client, _pod("web", WEB_NODE, image="nginx")])
    await _wait_for_routes(cluster)
    return await _address_of(cluster, "pod/client"), await _address_of(cluster, "pod/web")


def _pod(name: str, node: str, **container: object) -> dict[str, Any]:
    spec = {"nodeName": node, "containers": [{"name": name, **container}]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}


async def _address_of(cluster: Cluster, pod: str) -> str:
    await cluster.wait(pod)
    return str((await cluster.get(pod))["status"]["podIP"])


async def _subnet_of(cluster: Cluster, node: str) -> str:
    return (await cluster.until(cluster.node(node).subnets))[0].prefix


async def _wait_for_routes(cluster: Cluster, relay: str | None = None) -> None:
    """Wait for the routes of the request and the response: direct ones, or through a relay."""
    await _wait_for_route(cluster, CLIENT_NODE, WEB_NODE, via=relay or WEB_NODE)
    await _wait_for_route(cluster, WEB_NODE, CLIENT_NODE, via=relay or CLIENT_NODE)


async def _wait_for_route(cluster: Cluster, source: str, target: str, via: str) -> Route:
    subnet = await _subnet_of(cluster, target)
    routes = await cluster.until(
        lambda: cluster.node(source).routes(subnet),
        lambda routes: [route.via for route in routes] == [via],
    )
    return routes[0]


async def _show_route(demo: Demo, cluster: Cluster, via: str) -> None:
    """Print the route that the request takes."""
    route = await _wait_for_route(cluster, CLIENT_NODE, WEB_NODE, via)
    out = await _run(cluster, CLIENT_NODE, "ip", "route", "show", route.prefix)
    show(out.splitlines())
    demo.require(f" via {route.gateway} " in out, f"the route does not lead to {via}")


async def _show_sessions(cluster: Cluster) -> None:
    sessions = await cluster.until(
        cluster.node(CLIENT_NODE).sessions,
        lambda sessions: {each.peer for each in sessions if each.up} == {RELAY_NODE, WEB_NODE},
    )
    rows = sorted((each.peer, each.address, each.protocol, each.state) for each in sessions)
    show(aligned([(f"PEER OF {CLIENT_NODE}", "ADDRESS", "PROTOCOL", "STATE"), *rows]))


async def _fetch_page(demo: Demo, cluster: Cluster, web_ip: str) -> CapturedPacket:
    """Run curl in the client, and return the packet in which its request left the node."""
    async with cluster.capture(CLIENT_NODE) as packets:
        page = await _run(cluster, "client", "curl", "-sS", "-m", "30", f"http://{web_ip}")
    demo.show_page(page, "the client")
    requests = [packet for packet in packets if b"GET / HTTP/1.1" in packet.data]
    demo.require(bool(requests), f"the request was not captured on {CLIENT_NODE}")
    return requests[0]


def _show_tunnel(
    demo: Demo, cluster: Cluster, packet: CapturedPacket, client_ip: str, web_ip: str
) -> None:
    """Print each header below the one that carries it, and say whose addresses it has."""
    nodes = cluster.node(CLIENT_NODE).address, cluster.node(WEB_NODE).address
    pods = client_ip, web_ip
    notes: dict[object, str] = {
        nodes: f"# the nodes: {CLIENT_NODE} to {WEB_NODE}",
        pods: "# the pods: client to web",
    }
    show_headers(packet.data, notes)
    demo.require((packet.src, packet.dst) == nodes, "the outer addresses are not the nodes'")
    inner = packet.inner and (packet.inner.src, packet.inner.dst)
    demo.require(inner == pods, "the inner addresses are not the pods'")


async def _run(cluster: Cluster, where: str, *argv: str) -> str:
    show([f"{where}$ {shlex.join(argv)}"])
    return (await cluster.exec(where, *argv, check=True)).stdout
