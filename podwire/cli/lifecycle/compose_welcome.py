"""The ``welcome`` service of compose.yaml: how a packet travels, and the commands to type next.

    python3 -m podwire.cli.lifecycle.compose_welcome COMPOSE SERVER

COMPOSE is the start of the project's Compose commands, and SERVER the API server's URL on the host.
The tour reads the running cluster and sends a ping; it creates no objects and injects no faults.
"docker compose restart" starts all containers at once, so an incomplete tour is tried again.
"""

from __future__ import annotations

import asyncio
import contextlib
import io
import ipaddress
import os
import re
import shlex
import sys
import time
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import urlsplit

from podwire.agents.pod_network.installations import is_operator
from podwire.cli.components.cluster_options import spec_with
from podwire.cli.components.refusals import check_restart
from podwire.cli.lifecycle.demo_output import show, show_headers
from podwire.cli.lifecycle.health import check_health
from podwire.cli.lifecycle.missing_network import correct_advice
from podwire.cluster.client.status import check_api_server, fetch_status
from podwire.cluster.state.home import cluster_directory
from podwire.cluster.state.settings_file import last_settings, stored_values
from podwire.cluster.state.start_records import cluster_records
from podwire.emulator.base.commands import Command, selected_cluster
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.text.phrases import abridged
from podwire.emulator.base.text.printable import printable
from podwire.emulator.base.text.tables import aligned
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.host.control.routing_state import Route, RoutingState
from podwire.emulator.host.control.supervisor_messages import AWAITS_NETWORK
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.resource import DEPLOYMENTS, PODS
from podwire.emulator.kube.client.rest import RestClient
from podwire.testing.captures import capture
from podwire.testing.commands import run_on_node
from podwire.testing.polling import poll

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.agents.pod_network import Network
    from podwire.cluster.spec.cluster_file import ClusterSpec
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, ComponentStatus
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.testing.captured_packet import CapturedPacket

# For the cluster's start, whose last part is that of the DNS pods.
START_TIMEOUT_S: Final = 60.0
# Between two attempts at the tour.
RETRY_S: Final = 1.0
# Between two looks at a cluster whose user installs the pod network.
WATCH_S: Final = 2.0
# If both DNS pods have started on the first node, one of them moves to the second.
SPREAD_S: Final = 5.0
# For a route to be learned, and then for the reply to a ping.
CONVERGENCE_S: Final = 10
# For one attempt at the tour, in case a node hangs.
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
# The arguments with which etcdctl reads those addresses.
_SUBNET_QUERIES: Final = {
    "flannel": ("get", "--prefix", "/coreos.com/network/subnets"),
    "calico": ("get", "--prefix", "--keys-only", "/calico/ipam/v2/host"),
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
        # The pod network that the tour has found; "" if the user has yet to install one.
        self._network: str | None = None
        self._has_operator = False
        # The command that reads the nodes' subnets in a node's container, if it has worked.
        self._subnet_query: Command | None = None

    def run(self) -> None:
        """Print the tour and the commands; again whenever the user installs a pod network."""
        while True:
            try:
                self._print_tour()
            finally:
                self._print_commands()
            spec = _running_spec()
            if self._network != "" and not (spec and spec.installable):
                return
            asyncio.run(_wait_for_other_network(self._network))
            print()

    def _print_tour(self) -> None:
        """Print the first complete tour, or else the last one, which goes as far as it can."""
        deadline, shown = time.monotonic() + START_TIMEOUT_S, self._network
        text, is_complete = self._attempt(shown)
        if not is_complete:
            print("Waiting for the cluster …", flush=True)
        while not is_complete and time.monotonic() < deadline:
            time.sleep(RETRY_S)
            text, is_complete = self._attempt(shown)
        print(text, end="", flush=True)

    def _attempt(self, shown: str | None) -> tuple[str, bool]:
        """Return the text of the tour, and whether waiting can add nothing to it.

        ``shown`` is the network of the last tour that was printed.
        """
        self._path = self._network = self._subnet_query = None
        is_complete = False
        with contextlib.redirect_stdout(io.StringIO()) as text:
            try:
                is_complete = asyncio.run(asyncio.wait_for(self._tour(), STEPS_TIMEOUT_S))
            except TimeoutError:
                self._report("The tour ends here: the cluster has not responded in time")
            except (PodwireError, OSError) as error:
                self._report(f"The tour ends here: {error}")
        # While a new DaemonSet replaces its pod, a node reports a missing network once more.
        return text.getvalue(), is_complete and self._network != shown

    def _report(self, problem: str) -> None:
        lines = [*problem.split("\n"), f"To see why: {self._compose} exec ui podwire diagnose"]
        print(*map(printable, lines), sep="\n")

    async def _tour(self) -> bool:
        status = await fetch_status(selected_cluster())
        self._nodes = status["nodes"]
        check_api_server(status)
        has_started = _has_started(status)
        self._has_operator = await _has_operator(status)
        self._network = await _installed_network(status)
        if not self._network:
            await self._show_installation(status)
            return has_started
        pods, has_dns = await _dns_pods(status)
        if not has_dns:
            self._report("Cluster DNS is not ready.")
        await _show_containers(status)
        self._path = _choose_path(self._nodes, pods)
        if self._path is None:
            print("No packet is shown: that needs a DNS pod, and a second working node.")
            return has_started and has_dns
        async with NodeClient(self._path.source["control"]) as source:
            if (former := (await source.status())["network"]) != self._network:
                raise PodwireError(f"{self._path.source['name']} still runs {former}")
            self._subnet_query = await _subnet_query(source, status["network"])
            await _wait_for_route(source, self._path)
            packets, output = await _ping(source, self._path)
            # Only now, because the route may have changed before a request got through.
            await _show_route(source, self._path, status["network"])
        _show_packet(packets, output, self._path, self._nodes)
        return has_started and has_dns

    async def _show_installation(self, status: ClusterStatus) -> None:
        """Print the advice of ``podwire status``, for a host without kubectl."""
        spec = _running_spec()
        if spec is None or self._has_operator:
            # A manifest would block the operator, whose next step only diagnosis knows.
            await correct_advice(status)
            faults = (text for node in status["nodes"] for text in node.get("faults", ()))
            print(*map(printable, dict.fromkeys(faults)), sep="\n")
            print(f"Type kubectl's commands in this shell:\n  {self._compose} exec ui bash")
        else:
            print("The cluster has no pod network, so its nodes are NotReady.")
            for index, network in enumerate(spec.possible_networks):
                title = f"{'Or install' if index else 'Install'} {network.name}:"
                print("\n  ".join([title, *self._install_commands(network)]))
        print(f"The tour then continues in this log: {self._compose} logs -f welcome")

    def _install_commands(self, network: Network) -> list[str]:
        assert network.manifest is not None
        apply = ["kubectl", "apply", "-f", network.manifest.url]
        commands = (apply, *network.adapt_manifest(network.pod_cidr))
        return [f"{self._compose} exec ui {Command.of(words)}" for words in commands]

    def _print_commands(self) -> None:
        """Print lines that can be pasted, so they are neither wrapped nor aligned."""
        compose, podwire = self._compose, f"{self._compose} exec ui podwire"
        kubeconfig = f"podwire kubeconfig --raw --server {shlex.quote(self._server)} > kubeconfig"
        # The container cannot set the mode of a file on the host.
        private_file = "install -m 600 /dev/null kubeconfig"
        clients = [
            f"{podwire} ui",
            f"{private_file} && {compose} exec -T controlplane {kubeconfig}",
        ]
        shell = f"{compose} exec kube-0 bash"
        if self._network == "":
            sections = {
                "In another terminal, get the live map's URL, and write a kubeconfig:": clients
            }
        else:
            sections = {
                "In another terminal, get the live map's URL, write a kubeconfig, and run the "
                "tests:": [*clients, f"{compose} run --rm tests"]
            }
        if self._subnet_query:
            sections["Read the nodes' subnets, or open a node's shell for ip and tcpdump:"] = [
                f"{compose} exec kube-0 {self._subnet_query}",
                shell,
            ]
        else:
            sections["Open a node's shell, for ip route, tcpdump or iptables:"] = [shell]
        sections |= self._other_manifests() | self._network_changes(podwire)
        print()
        for title, commands in sections.items():
            print("\n  ".join([title, *commands]), flush=True)

    def _other_manifests(self) -> dict[str, list[str]]:
        """Return the sections that replace the network's manifest with that of another one."""
        spec = _running_spec()
        if not (spec and self._network and spec.network.manifest) or self._has_operator:
            return {}
        delete = Command("kubectl delete -f", (spec.network.manifest.url,))
        return {
            f"Remove {spec.network.name} and install {other.name}; the tour then repeats:": [
                f"{self._compose} exec ui {delete}",
                *self._install_commands(other),
            ]
            for other in spec.installable
            if other.name != spec.network.name
        }

    def _network_changes(self, podwire: str) -> dict[str, list[str]]:
        """Return the sections about the pod networks that the cluster can restart with."""
        nodes = {node["name"] for node in self._nodes} | _running_components()
        added = len(nodes - {"controlplane", *FIXED_NODES})
        sections = {}
        if _can_switch_to("calico"):
            sections[
                "Switch to Calico, and see the BGP UPDATEs that announce the nodes' blocks:"
            ] = [
                self._up_command("calico", added),
                f"{self._compose} logs kube-0 | grep UPDATE",
            ]
        if _can_switch_to("gossip"):
            sections["Switch to gossip, cut a link, and see a third node relay the packets:"] = [
                self._up_command("gossip", max(added, 1)),
                *self._detour_commands(podwire),
            ]
        return sections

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


def _running_spec(network: str | None = None) -> ClusterSpec | None:
    """Return the control plane's cluster; None if it is unknown, or does not fit ``network``."""
    name = selected_cluster()
    directory = cluster_directory(name)
    settings = last_settings(directory)
    # A cluster file that may contain a password is not stored.
    if settings is None or (settings.file and settings.text is None):
        return None
    if network is not None:
        settings = settings._replace(network=network, follows_manifests=False)
    try:
        spec = spec_with(name, settings, is_open=None)
        check_restart(stored_values(directory), spec)
    except UsageError:
        return None
    return spec


def _can_switch_to(network: str) -> bool:
    """Return whether the control plane would restart with this network, and install it."""
    spec = _running_spec(network)
    return spec is not None and spec.installs_network


def _has_started(status: ClusterStatus) -> bool:
    """Return whether the nodes of compose.yaml are ready, or stopped by an injected fault."""
    started = (each for each in status["nodes"] if each.get("fault") or not _problem_of(each))
    return {each["name"] for each in started}.issuperset(FIXED_NODES)


async def _installed_network(status: ClusterStatus) -> str:
    """Return the pod network, or "" if a node waits for the user to install one."""
    await check_health(status["nodes"])
    faults = (text for node in status["nodes"] for text in node.get("faults", ()))
    return "" if any(text.startswith(AWAITS_NETWORK) for text in faults) else status["network"]


async def _has_operator(status: ClusterStatus) -> bool:
    async with RestClient(KubeConfig.from_file(status["kubeconfig"])) as api:
        return any(map(is_operator, (await api.list(DEPLOYMENTS, "")).items))


async def _wait_for_other_network(shown: str | None) -> None:
    while True:
        await asyncio.sleep(WATCH_S)
        with contextlib.suppress(PodwireError, OSError):
            status = await fetch_status(selected_cluster())
            if await _installed_network(status) != shown and _has_started(status):
                return


async def _dns_pods(status: ClusterStatus) -> tuple[list[Object], bool]:
    """Return the ready DNS pods once none is about to move, and whether that is all of them."""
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
        if not await has_started():
            return ready, False
        if len(ready) > 1:
            with contextlib.suppress(TimeoutError):
                await poll(is_spread, bool, SPREAD_S)
    return ready, True


async def _subnet_query(node: NodeClient, network: str) -> Command | None:
    """Return the command that reads the nodes' subnets from etcd, if it finds any."""
    if network not in _SUBNET_QUERIES:
        return None
    argv = ("etcdctl", *_SUBNET_QUERIES[network])
    done = await run_on_node(node, argv)
    return Command.of(argv) if done.exit_code == 0 and done.stdout else None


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
    print("A node's first port carries VXLAN, and its second port all other packets.")


async def _node_row(node: ComponentStatus) -> tuple[str, str, str]:
    if problem := _problem_of(node):
        return node["name"], f"({problem})", ""
    async with NodeClient(node["control"]) as client:
        subnets = RoutingState.from_wire(await client.routing()).subnets
    ports = node["vxlan_port"], node["carrier_port"]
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
    await _show_tunnel_end(source, name, route)


async def _show_tunnel_end(source: NodeClient, name: str, route: Route) -> None:
    """With VXLAN, print the two entries that lead from the route's next hop to the other node."""
    if not (route.gateway and route.device):
        return
    neigh = ["ip", "neigh", "show", route.gateway, "dev", route.device]
    fdb = ["bridge", "fdb", "show", "dev", route.device]
    neighbor = (await run_on_node(source, neigh)).stdout.strip()
    if not (mac := re.search(r" lladdr (\S+)", neighbor)):
        return
    entries = (await run_on_node(source, fdb)).stdout.splitlines()
    if ends := [each for each in entries if each.startswith(f"{mac[1]} dst ")]:
        table = "NDP" if ":" in route.gateway else "ARP"
        print(f"An {table} entry gives the next hop's MAC address, and an FDB entry its node:")
        show([f"{name}$ {shlex.join(neigh)}", neighbor, f"{name}$ {shlex.join(fdb)}", *ends])
        if others := sum(" dst " in each for each in entries) - len(ends):
            show([f"… and {others} more"])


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
