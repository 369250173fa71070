"""podwire demo: shows what a cluster does, step by step with real clients, and checks each step."""

from __future__ import annotations

import contextlib
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from podwire.agents import networks
from podwire.cli.components.show_option import add_show_option, shown_details
from podwire.cli.env import client_environment
from podwire.cli.lifecycle.demo_session import find_session
from podwire.cluster.client.kubectl_lookup import advice, find_kubectl
from podwire.cluster.spec.names import check_cluster_name
from podwire.cluster.state.directory import ClusterDirectory
from podwire.cluster.state.stored import reject_existing
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.installation import podwire_command

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.agents.pod_network import Network

# Each command takes at most a few seconds, so one that takes longer hangs.
STEP_TIMEOUT_S: Final = 60.0
NGINX_TITLE: Final = "<title>Welcome to nginx!</title>"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--name", default="demo", help="name of the demo's cluster (default: demo)")
    parser.add_argument(
        "--overview",
        action="store_true",
        help="follow one request through flannel, Calico and gossip: a lease, a decoded packet, a "
        "BGP UPDATE and a detour",
    )
    parser.add_argument(
        "--network",
        choices=_Networks(),
        help=f"pod network (default: {networks.DEFAULT})",
    )
    parser.add_argument(
        "--racks",
        type=int,
        nargs="?",
        const=2,
        metavar="N",
        help="show a network of N racks (2 to 4, default: 2): BGP routes, a LoadBalancer and an "
        "uplink that fails",
    )
    parser.add_argument(
        "--keep", action="store_true", help="keep the cluster running after the demo"
    )
    parser.add_argument(
        "--tmux",
        action="store_true",
        help="instead of running the steps, open a tmux session with one pane for each component "
        "and a shell; the cluster is removed when the session ends",
    )
    parser.add_argument(
        "--nodes", type=int, metavar="N", help="with --tmux: number of nodes, 1 to 6 (default: 3)"
    )
    parser.add_argument(
        "--detach",
        action="store_true",
        help="with --tmux: leave the session in the background, and print how to attach to it",
    )
    parser.add_argument(
        "--expiry",
        metavar="DURATION",
        help="with --tmux: flannel's lease or Calico's BGP hold time, such as 10s; after it, a "
        "silent node's routes are deleted (default: upstream's 24h and 240s)",
    )
    add_show_option(parser, "with --tmux: let the nodes ")


def _check_options(args: argparse.Namespace) -> None:
    if args.overview and (args.network or args.racks is not None or args.keep or args.tmux):
        raise UsageError(
            "--overview runs its own three clusters; omit --network, --racks, --keep and --tmux"
        )
    if args.tmux and args.keep:
        raise UsageError("--keep does not apply to --tmux: the cluster ends with the session")
    if not args.tmux and (args.detach or args.nodes is not None):
        raise UsageError("--nodes and --detach apply only with --tmux")
    if not args.tmux and args.show is not None:
        raise UsageError("--show applies only with --tmux")
    if not args.tmux and args.expiry is not None:
        raise UsageError("--expiry applies only with --tmux")
    if args.tmux and args.racks is not None:
        raise UsageError("--racks does not apply to --tmux")
    if args.racks not in (None, 2, 3, 4):
        raise UsageError(f"--racks: the demo has 2 to 4 racks, got {args.racks}")


def run(args: argparse.Namespace) -> int:
    _check_options(args)
    network_name = args.network or networks.DEFAULT
    # The demo ends with 'podwire down', which must not hit a cluster that it did not start.
    check_cluster_name(args.name)
    directory = ClusterDirectory(args.name)
    if session := find_session(directory.path):
        raise UsageError(
            f"cluster {args.name!r} is already running in tmux; choose another with --name, "
            f"or attach to it: {session.attach_command}"
        )
    if directory.is_running():
        raise UsageError(f"cluster {args.name!r} is already running; choose another with --name")
    reject_existing(directory.path)
    if args.tmux:
        from podwire.cli.lifecycle.demo_panes import run_session

        nodes = 3 if args.nodes is None else args.nodes
        shows = shown_details(args.show, os.environ)
        return run_session(
            args.name, network_name, nodes, shows, expiry=args.expiry, detach=args.detach
        )
    with tempfile.TemporaryDirectory(prefix="podwire-demo-") as scratch:
        network = networks.find(network_name)
        demo = Demo(args.name, network, Path(scratch), keep=args.keep)
        try:
            if args.overview:
                from podwire.cli.lifecycle import demo_overview

                demo_overview.demonstrate(demo)
            elif args.racks:
                from podwire.cli.lifecycle.demo_racks import demonstrate

                demonstrate(demo, args.racks)
            elif network.scenario:
                from podwire.cli.lifecycle.demo_scenario import run_scenario

                run_scenario(demo, network.scenario)
            else:
                demo.run()
        except DemoError as error:
            print(f"\n✗ {error}", file=sys.stderr)
            if args.keep and demo.is_up:
                print(f"{demo.how_to_end()}.", file=sys.stderr)
            return 1
        finally:
            if not args.keep:
                demo.podwire("down", "--name", args.name, check=False)
        demo.summary()
        if args.overview:
            demo_overview.print_next_commands()
    return 0


class _Networks:
    """The choices of ``--network``; help texts list only built-in networks, not other packages'."""

    def __iter__(self) -> Iterator[str]:
        return iter(networks.NAMES)

    def __contains__(self, name: str) -> bool:
        return networks.is_known(name)


class DemoError(PodwireError):
    """A step of the demo failed."""


class Demo:
    """The steps that every pod network has; ``Network.demonstrate`` adds those of the network."""

    def __init__(self, name: str, network: type[Network], scratch: Path, *, keep: bool) -> None:
        """``keep`` leaves the cluster up when this process exits, even if it fails."""
        self.name = name
        self._network = network
        self._keep = keep
        self._typed_kubectl = "kubectl" if advice() is None else f"podwire kubectl --name {name}"
        self.scratch = scratch
        self.is_up = False
        self._started_at = time.monotonic()
        self._steps = 0
        # kubectl caches by server address, and another cluster may have had this address.
        self._environment = {**os.environ, "KUBECACHEDIR": str(scratch / "cache")}
        self._environment["PODWIRE_CLUSTER"] = name

    def run(self) -> None:
        """Run all steps; raises DemoError at the first that fails."""
        self.step("Start a 3-node cluster: etcd, the control plane and each node are processes")
        status = self.start(3)
        nodes = status["nodes"]
        self._nodes_ready()
        self._deploy()
        pods = self._pods()
        service = self._expose()
        cluster_ip, node_port = (
            service["spec"]["clusterIP"],
            service["spec"]["ports"][0]["nodePort"],
        )
        self._curl(nodes, pods, cluster_ip, node_port)
        self._ping(nodes, pods, cluster_ip)
        self._network.demonstrate(self, status, pods)
        self._chains(nodes[0], pods)
        self._log(pods)

    def summary(self) -> None:
        took_s = time.monotonic() - self._started_at
        end = self.how_to_end() if self._keep else "cluster removed"
        print(f"\n✓ {self._steps} steps passed, {took_s:.1f} s, {end}.")

    def how_to_end(self) -> str:
        return f"cluster {self.name!r} keeps running until 'podwire down --name {self.name}'"

    # -- steps ------------------------------------------------------------------------------------

    def start(self, nodes: int, *options: str) -> Any:
        """Start the cluster, and return its status."""
        what = ["--network", self._network.name, "--nodes", str(nodes), *options]
        what += ["--detach", "--fresh", "--only-new"]
        if not self._keep:
            what.append("--with-parent")
        out = self.podwire("up", "--name", self.name, *what, print_output=True)
        self.require(f"is up: {nodes} nodes" in out, "the cluster failed to start")
        self.is_up = True
        status = json.loads(self.podwire("status", "--name", self.name, "-o", "json"))
        self._environment |= client_environment(status, self._environment)
        return status

    def _nodes_ready(self) -> None:
        self.step(f"{'Stock' if find_kubectl() else 'The built-in'} kubectl sees the nodes")
        self.kubectl("wait", "--for=condition=Ready", "node", "--all", "--timeout=30s")
        out = self.kubectl("get", "nodes", "-o", "wide", print_output=True)
        self.require(len(re.findall(r" Ready ", out)) == 3, "not all 3 nodes are Ready")

    def _deploy(self) -> None:
        self.step("Deploy nginx with 3 replicas; the scheduler spreads them")
        self.kubectl(
            "create", "deployment", "web", "--image=nginx", "--replicas=3", print_output=True
        )
        self.kubectl("rollout", "status", "deployment/web", "--timeout=30s", print_output=True)
        self.kubectl("run", "client", "--image=busybox", "--", "sleep", "3600", print_output=True)
        self.kubectl("wait", "--for=condition=Ready", "pod/client", "--timeout=30s")
        self.kubectl("get", "pods", "-o", "wide", print_output=True)

    def _pods(self) -> list[dict[str, Any]]:
        pods: list[dict[str, Any]] = json.loads(
            self.kubectl("get", "pods", "-l", "app=web", "-o", "json")
        )["items"]
        hosts = {pod["spec"]["nodeName"] for pod in pods}
        self.require(len(hosts) == 3, f"the 3 replicas run on {len(hosts)} nodes, expected 3")
        return pods

    def _expose(self) -> dict[str, Any]:
        self.step("Expose nginx: a ClusterIP inside the cluster, a NodePort outside")
        self.kubectl(
            "expose", "deployment", "web", "--port=80", "--type=NodePort", print_output=True
        )
        self.kubectl("get", "services,endpoints", print_output=True)
        service: dict[str, Any] = json.loads(self.kubectl("get", "service", "web", "-o", "json"))
        return service

    def _curl(
        self, nodes: list[dict[str, Any]], pods: list[dict[str, Any]], ip: str, port: int
    ) -> None:
        remote = next(p for p in pods if p["spec"]["nodeName"] != nodes[0]["name"])
        pod_ip = remote["status"]["podIP"]
        self.step(
            f"curl a pod on another node from {nodes[0]['name']}, through {self._network.transport}"
        )
        self.show_page(self.on_node(nodes[0], "curl", "-s", f"http://{pod_ip}"), "the node")
        self.step("curl the ClusterIP from a node and from a pod: kube-proxy's DNAT")
        self.show_page(self._until_served(nodes[0], f"http://{ip}"), "the node")
        page = self.kubectl(
            "exec", "client", "--", "wget", "-q", "-O-", f"http://{ip}", print_command=True
        )
        self.show_page(page, "the pod")
        self.step("curl the NodePort from the host, at each node's loopback address")
        for node in nodes:
            self.show_page(self._get_from_host(f"http://{node['underlay']}:{port}"), "the host")

    def _get_from_host(self, url: str) -> str:
        if shutil.which("curl") is not None:
            return self._run(["curl", "-s", "--max-time", "10", url], print_command=True)
        from urllib.request import ProxyHandler, build_opener

        print(f"  GET {url} (with Python: curl is not installed)", flush=True)
        try:
            with build_opener(ProxyHandler({})).open(url, timeout=STEP_TIMEOUT_S) as response:
                return str(response.read(), "utf-8", "replace")
        except OSError as error:
            raise DemoError(f"step {self._steps}: {url}: {error}") from None

    def _until_served(self, node: dict[str, Any], url: str) -> str:
        """Fetch a page of a new Service, which works milliseconds later, after a sync."""
        deadline = time.monotonic() + 10
        while True:
            argv = ("curl", "-s", "--max-time", "2", url)
            page = self.on_node(node, *argv, check=False, print_command=False)
            if page or time.monotonic() > deadline:
                print(f"  {node['name']}$ {shlex.join(argv)}")
                return page

    def _ping(self, nodes: list[dict[str, Any]], pods: list[dict[str, Any]], ip: str) -> None:
        remote = next(p for p in pods if p["spec"]["nodeName"] != nodes[0]["name"])
        routers = self._network.routers
        ttl = f"ttl={64 - routers}"
        way = "one router" if routers else "no router"
        self.step(f"ping a pod on another node: {way} on the path, so {ttl}")
        pod_ip = remote["status"]["podIP"]
        # Without -W, ping waits only one interval for the last reply.
        ping = ("ping", "-c", "3", "-i", "0.2", "-W", "10", pod_ip)
        out = self.on_node(nodes[0], *ping, print_output=True)
        self.require(ttl in out and " 0% packet loss" in out, f"no reply with {ttl}")
        self.step("ping the ClusterIP: no reply, because it is only a rule for TCP port 80")
        out = self.on_node(
            nodes[0], "ping", "-c", "2", "-i", "0.2", "-W", "1", ip, check=False, print_output=True
        )
        self.require("100% packet loss" in out, "the ClusterIP replied to a ping")

    def _chains(self, node: dict[str, Any], pods: list[dict[str, Any]]) -> None:
        self.step("Show kube-proxy's chains and their packet counters")
        out = self.on_node(node, "iptables", "-t", "nat", "-nvL", print_command=True)
        shown = [line for line in out.splitlines() if "default/web" in line]
        print("\n".join(f"  {line}" for line in shown))
        targets = {f"to:{pod['status']['podIP']}:80" for pod in pods}
        found = set(re.findall(r"to:[\d.]+:80", "\n".join(shown)))
        self.require(found == targets, "the DNAT targets are not the pods")
        dnat = sum(int(line.split()[0]) for line in shown if " DNAT " in line)
        self.require(dnat > 0, "no packet was counted in a DNAT rule")

    def _log(self, pods: list[dict[str, Any]]) -> None:
        self.step("Show nginx's access log, with the source addresses that the pods see")
        names = [pod["metadata"]["name"] for pod in pods]
        out = "".join(self.kubectl("logs", name) for name in names)
        print("\n".join(f"  {line}" for line in out.splitlines() if '"GET / ' in line))
        self.require(
            out.count('"GET / HTTP/1.1" 200') >= 5, "the logs have fewer requests than were sent"
        )

    # -- tools ------------------------------------------------------------------------------------

    def step(self, text: str) -> None:
        self._steps += 1
        print(f"\n[{self._steps}] {text}", flush=True)

    def require(self, condition: bool, error: str) -> None:
        if not condition:
            raise DemoError(f"step {self._steps}: {error}")

    @contextlib.contextmanager
    def failing_on(self, *errors: type[Exception]) -> Iterator[None]:
        """Report these exceptions as the failure of the current step."""
        try:
            yield
        except DemoError:
            raise
        except errors as error:
            raise DemoError(f"step {self._steps}: {error}") from None

    def show_page(self, page: str, client: str) -> None:
        """Print the title and the size of a response, which must be nginx's page."""
        titles = [line for line in page.splitlines() if NGINX_TITLE in line]
        self.require(bool(titles), f"{client} did not receive the nginx page, but {page!r}")
        print(f"  … {titles[0]} … ({len(page.encode())} bytes)", flush=True)

    def podwire(self, *argv: str, check: bool = True, print_output: bool = False) -> str:
        return self._run(podwire_command(*argv), check=check, print_output=print_output)

    def on_node(
        self,
        node: Mapping[str, Any],
        *argv: str,
        check: bool = True,
        print_output: bool = False,
        print_command: bool = True,
    ) -> str:
        if print_command:
            print(f"  {node['name']}$ {shlex.join(argv)}", flush=True)
        command = ["exec", "--name", self.name, node["name"], "--", *argv]
        return self.podwire(*command, check=check, print_output=print_output)

    def kubectl(self, *argv: str, print_output: bool = False, print_command: bool = False) -> str:
        if print_output or print_command:
            print(f"  $ {self._typed_kubectl} {shlex.join(argv)}", flush=True)
        return self.podwire("kubectl", "--name", self.name, "--", *argv, print_output=print_output)

    def _run(
        self,
        command: Sequence[str],
        *,
        check: bool = True,
        print_output: bool = False,
        print_command: bool = False,
    ) -> str:
        if print_command:
            print(f"  $ {shlex.join(command)}", flush=True)
        try:
            done = subprocess.run(
                command,
                env=self._environment,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=STEP_TIMEOUT_S,
                check=False,
            )
        except FileNotFoundError:
            raise DemoError(f"step {self._steps}: {command[0]} is not installed") from None
        except subprocess.TimeoutExpired:
            raise DemoError(
                f"step {self._steps}: timed out after {STEP_TIMEOUT_S:.0f} s: {' '.join(command)}"
            ) from None
        if print_output:
            print("\n".join(f"  {line}" for line in done.stdout.splitlines()), flush=True)
        if check and done.returncode != 0:
            raise DemoError(
                f"step {self._steps}: exit code {done.returncode}: {' '.join(command)}\n"
                f"{done.stdout}{done.stderr}"
            )
        return done.stdout
