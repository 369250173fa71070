"""The ``welcome`` service of compose.yaml: how a packet travels, and the commands to type next.

    python3 -m podwire.cli.lifecycle.compose_welcome COMPOSE SERVER

COMPOSE is the start of the project's Compose commands, and SERVER the API server's URL on the host.
The tour reads the running cluster and sends a ping; it creates no objects and injects no faults.
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import os
import shlex
import sys
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import urlsplit

from podwire.cli.lifecycle.demo_output import show, show_headers
from podwire.cluster.client.status import check_api_server, fetch_status
from podwire.cluster.state.home import cluster_directory
from podwire.cluster.state.start_records import cluster_records
from podwire.emulator.base.commands import selected_cluster
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.text.phrases import abridged
from podwire.emulator.base.text.printable import printable
from podwire.emulator.base.text.tables import aligned
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.host.control.routing_state import Route, RoutingState
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.resource import DEPLOYMENTS, PODS
from podwire.emulator.kube.client.rest import RestClient
from podwire.testing.captures import capture
from podwire.testing.commands import run_on_node
from podwire.testing.polling import poll

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, ComponentStatus
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.testing.captured_packet import CapturedPacket

# The DNS pods are the last part of the nodes' start.
DNS_TIMEOUT_S: Final = 60.0
# If both have started on the first node, one of them moves to the second.
SPREAD_S: Final = 5.0
# For a route to be learned, and then for the reply to a ping.
CONVERGENCE_S: Final = 10
# For all steps after the wait for DNS, in case a node hangs.
STEPS_TIMEOUT_S: Final = 30.0
MAX_LISTED_NODES: Final = 5
MAX_LISTED_SUBNETS: Final = 2
DNS_NAMESPACE: Final = "kube-system"
DNS_LABEL: Final = "k8s-app=kube-dns"
# Starts the names of the variables that the printed "up" commands repeat; see compose.yaml.
KEEP: Final = "KEEP_"
# The nodes that have their own services; the others belong to the service "node".
FIXED_NODES: Final = ("kube-0", "kube-1")

# What a network calls a node's pod addresses.
_SUBNET_HEADINGS: Final = {
    "flannel": "SUBNET LEASED IN ETCD",
    "calico": "BLOCK CLAIMED IN ETCD",
    "gossip": "SUBNET SPREAD BY GOSSIP",
}
# Where a route comes from, by the network and the route's protocol.
_ROUTE_ORIGINS: Final = {
    ("flannel", "boot"): "has learned this route from a lease in etcd",
    ("calico", "bird"): "has learned this route by BGP",
    ("gossip", "gossip"): "has learned this route by gossip",
    ("weave", "kernel"): "needs one route, as all pods share one segment",
}


class _Path(NamedTuple):
    """From a node to a DNS pod on another node."""

    source: ComponentStatus
    target: ComponentStatus
    pod: str
    address: str


class Welcome:
    """Prints the tour, and then the commands, which use what the tour has found."""

    def __init__(self, compose: str, server: str, environment: Mapping[str, str]) -> None:
        self._compose = compose
        self._server = server
        self._environment = environment
        self._nodes: list[ComponentStatus] = []
        self._path: _Path | None = None

    def run(self) -> None:
        """Print the tour as far as the cluster allows, and the commands in any case."""
        try:
            asyncio.run(self._tour())
        except TimeoutError:
            self._report("The tour ends here: the cluster has not responded in time")
        except (PodwireError, OSError) as error:
            self._report(f"The tour ends here: {printable(str(error))}")
        finally:
            self._print_commands()

    def _report(self, problem: str) -> None:
        print(f"{problem}. To see why: {self._compose} exec ui podwire diagnose", flush=True)

    async def _tour(self) -> None:
        status = await fetch_status(selected_cluster())
        self._nodes = status["nodes"]
        check_api_server(status)
        pods = await self._wait_for_dns(status)
        async with asyncio.timeout(STEPS_TIMEOUT_S):
            await _show_containers(status)
            self._path = _choose_path(self._nodes, pods)
            if self._path is None:
                print("No packet is shown: that needs a DNS pod, and a second working node.")
                return
            async with NodeClient(self._path.source["control"]) as source:
                await _wait_for_route(source, self._path)
                packets, output = await _ping(source, self._path)
                # Only now, because the route may have changed before a request got through.
                await _show_route(source, self._path, status["network"])
            _show_packet(packets, output, self._path, self._nodes)

    async def _wait_for_dns(self, status: ClusterStatus) -> list[Object]:
        """Return the ready DNS pods, once they have started and none is about to move."""
        ready: list[Object] = []

        async def has_started() -> bool:
            deployments = await api.list(DEPLOYMENTS, DNS_NAMESPACE, label_selector=DNS_LABEL)
            pods = (await api.list(PODS, DNS_NAMESPACE, label_selector=DNS_LABEL)).items
            ready[:] = filter(_is_ready, pods)
            wanted: int = sum(each["spec"]["replicas"] for each in deployments.items)
            return len(pods) == len(ready) >= wanted

        async def is_spread() -> bool:
            return await has_started() and len({each["spec"]["nodeName"] for each in ready}) > 1

        async with RestClient(KubeConfig.from_file(status["kubeconfig"])) as api:
            try:
                await poll(has_started, bool, DNS_TIMEOUT_S)
            except TimeoutError:
                self._report("Cluster DNS is not ready")
                return ready
            if len(ready) > 1:
                with contextlib.suppress(TimeoutError):
                    await poll(is_spread, bool, SPREAD_S)
        return ready

    def _print_commands(self) -> None:
        """Print lines that can be pasted, so they are neither wrapped nor aligned."""
        compose, podwire = self._compose, f"{self._compose} exec ui podwire"
        kubeconfig = f"podwire kubeconfig --raw --server {shlex.quote(self._server)} > kubeconfig"
        # The container cannot set the mode of a file on the host.
        private_file = "install -m 600 /dev/null kubeconfig"
        nodes = {node["name"] for node in self._nodes} | _running_components()
        added = len(nodes - {"controlplane", *FIXED_NODES})
        sections = {
            "In another terminal, get the live map's URL, write a kubeconfig, and run the tests:": [
                f"{podwire} ui",
                f"{private_file} && {compose} exec -T controlplane {kubeconfig}",
                f"{compose} run --rm tests",
            ],
            "Open a node's shell, for ip route, tcpdump or iptables:": [
                f"{compose} exec kube-0 podwire shell kube-0",
            ],
            "Switch to Calico, and see the BGP UPDATEs that announce the nodes' blocks:": [
                self._up_command("calico", added),
                f"{compose} logs kube-0 | grep UPDATE",
            ],
            "Switch to gossip, cut a link, and see a third node relay the packets:": [
                self._up_command("gossip", max(added, 1)),
                *self._detour_commands(podwire),
            ],
        }
        print()
        for title, commands in sections.items():
            print("\n  ".join([title, *commands]), flush=True)

    def _up_command(self, network: str, added_nodes: int) -> str:
        """Return the command that changes the network, and keeps all other settings."""
        variables = [
            f"{name.removeprefix(KEEP)}={shlex.quote(value)}"
            for name, value in sorted(self._environment.items())
            if name.startswith(f"{KEEP}PODWIRE_") and value
        ]
        scale = [f"--scale node={added_nodes}"] if added_nodes else []
        return " ".join([*variables, f"PODWIRE_NETWORK={network}", self._compose, "up -d", *scale])

    def _detour_commands(self, podwire: str) -> list[str]:
        if self._path is None:
            source, target = FIXED_NODES
            observe = ["exec", source, "--", "ip", "route"]
        else:
            source, target = self._path.source["name"], self._path.target["name"]
            observe = ["trace", "-n", DNS_NAMESPACE, source, self._path.pod]
        commands = (["cut", source, target], observe, ["heal", source, target])
        return [f"{podwire} {shlex.join(words)}" for words in commands]


def _running_components() -> set[str]:
    """Return the components with a process, including those that are still starting."""
    records = cluster_records(cluster_directory(selected_cluster()))
    return {each.switch.name for each in records if (seen := each.observe()) and seen.is_alive}


def _is_ready(pod: Object) -> bool:
    conditions = {each["type"]: each["status"] for each in pod["status"].get("conditions", ())}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]


def _problem_of(component: ComponentStatus) -> str:
    """Return why a component does not work, or ""."""
    if "outage" in component:
        return component["outage"]["state"]
    return component.get("fault") or ("" if component.get("ready", True) else "not ready")


def _choose_path(nodes: list[ComponentStatus], pods: list[Object]) -> _Path | None:
    """Return a path between two working nodes, which are the first ones by name if possible."""
    working = sorted((each for each in nodes if not _problem_of(each)), key=lambda n: n["name"])
    paths = (
        _Path(source, target, pod["metadata"]["name"], pod["status"]["podIP"])
        for source in working
        for target in working
        for pod in pods
        if target is not source and pod["spec"]["nodeName"] == target["node_name"]
    )
    return next(paths, None)


async def _show_containers(status: ClusterStatus) -> None:
    network = printable(status["network"])
    print(f"Each node is a process with its own network stack. The pod network is {network}:")
    etcd, api = status["etcd"], status["controlplane"]
    rows = [("CONTAINER", "LISTENS ON", _SUBNET_HEADINGS.get(network, "POD SUBNET"))]
    for server, urls in ((etcd, etcd["endpoints"]), (api, [api["server"]])):
        sockets = ", ".join(urlsplit(url).netloc for url in urls)
        problem = _problem_of(server)
        rows.append((server["name"], f"({problem})" if problem else f"tcp {sockets}", ""))
    nodes = sorted([*status["nodes"], *status.get("stopped", ())], key=lambda node: node["name"])
    rows += [await _node_row(node) for node in nodes[:MAX_LISTED_NODES]]
    show(aligned(rows))
    if unlisted := nodes[MAX_LISTED_NODES:]:
        show([f"… and {len(unlisted)} more"])


async def _node_row(node: ComponentStatus) -> tuple[str, str, str]:
    if problem := _problem_of(node):
        return node["name"], f"({problem})", ""
    async with NodeClient(node["control"]) as client:
        subnets = RoutingState.from_wire(await client.routing()).subnets
    ports = sorted((node["vxlan_port"], node["carrier_port"]))
    sockets = ", ".join(f"{node['underlay']}:{port}" for port in ports)
    prefixes = abridged([each.prefix for each in subnets], MAX_LISTED_SUBNETS)
    return node["name"], f"udp {sockets}", prefixes or "none yet"


async def _wait_for_route(source: NodeClient, path: _Path) -> Route:
    """Return the most specific route to the pod, other than the default route."""
    name, address = path.source["name"], ipaddress.ip_address(path.address)

    async def best_route() -> Route | None:
        routes = RoutingState.from_wire(await source.routing()).routes
        unicast = (each for each in routes if (each.type, each.table) == ("unicast", "main"))
        by_prefix = {ipaddress.ip_network(each.prefix): each for each in unicast}
        matching = [each for each in by_prefix if each.prefixlen and address in each]
        return by_prefix[max(matching, key=lambda each: each.prefixlen)] if matching else None

    try:
        route: Route | None = await poll(best_route, bool, CONVERGENCE_S)
    except TimeoutError:
        route = None
    if route is None:
        raise PodwireError(f"{name} has no route to the pods of {path.target['name']}")
    return route


async def _show_route(source: NodeClient, path: _Path, network: str) -> None:
    name, address = path.source["name"], ipaddress.ip_address(path.address)
    route = await _wait_for_route(source, path)
    origin = _ROUTE_ORIGINS.get((network, route.protocol), "has this route")
    argv = ["ip", *(["-6"] if address.version == 6 else []), "route", "show", route.prefix]
    routes = (await run_on_node(source, argv)).stdout
    print(f"\nTo reach the pods of {path.target['name']}, {name} {origin}:")
    show([f"{name}$ {shlex.join(argv)}", *routes.splitlines()])


async def _ping(source: NodeClient, path: _Path) -> tuple[list[CapturedPacket], str]:
    """Ping the pod until it replies; return the packets on the node's eth0, and ping's output."""
    near, far = path.source["name"], path.target["name"]
    ping = ["ping", "-c", "1", "-i", "0.2", "-w", str(CONVERGENCE_S), path.address]
    async with capture(source, path.source["ip"], "eth0") as packets:
        done = await run_on_node(source, ping)
    if done.exit_code != 0:
        raise PodwireError(f"the pod {path.pod} on {far} does not reply to a ping from {near}")
    return list(packets), done.stdout


def _show_packet(
    packets: list[CapturedPacket], output: str, path: _Path, nodes: list[ComponentStatus]
) -> None:
    """Print the headers with which the last request left the node, and the reply."""
    near, far = path.source["name"], path.target["name"]
    requests = [each for each in packets if _is_ping_to(path.address, each)]
    if not requests:
        print(f"\nA DNS pod on {far} replies to a ping, but the request cannot be decoded on eth0.")
        return
    packet = requests[-1]
    notes: dict[object, str] = {
        (path.source["ip"], node["ip"]): f"# the nodes: {near} to {node['name']}"
        + ("" if node is path.target else ", which relays it")
        for node in nodes
    }
    notes[(packet.inner or packet).src, path.address] = f"# {near} to the pod"
    print(f"\nA ping to a DNS pod on {far}, captured as it left {near}:")
    show_headers(packet.data, notes)
    show(line for line in output.splitlines() if " bytes from " in line)


def _is_ping_to(address: str, packet: CapturedPacket) -> bool:
    carried = packet.inner or packet
    return packet.outbound and carried.dst == address and carried.protocol in ("ICMP", "ICMPv6")


if __name__ == "__main__":
    Welcome(sys.argv[1], sys.argv[2], os.environ).run()
