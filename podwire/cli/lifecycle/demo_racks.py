"""The steps of ``podwire demo --racks``: BGP routes, a LoadBalancer, and an uplink that fails."""

from __future__ import annotations

import json
import re
import time
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.cli.lifecycle.demo import Demo

# Routes usually arrive within a second; a BGP session that restarts waits a few seconds.
CONVERGENCE_S: Final = 45.0
_PAUSE_S: Final = 0.2
_PAGE: Final = "<title>Welcome to nginx!</title>"
# The subnet of rack-1, and the ends of tor-0's uplinks on the spines.
_FAR_RACK: Final = "172.20.1.0/24"
_FAR_NODE: Final = "172.20.1.11"
_SPINES: Final = frozenset(("172.23.0.0", "172.23.1.0"))


def demonstrate(demo: Demo, racks: int) -> None:
    """Run all steps; raises DemoError at the first that fails."""
    demo.step(f"Start {racks} racks below two spines, and a client: each router is a process")
    demo.start(racks, "--racks", str(racks), "--clients", "1")
    _routes(demo)
    pod_ip = _deploy(demo, racks)
    _traceroute(demo, pod_ip)
    url = _load_balancer(demo)
    _uplink(demo, url)


def _until(demo: Demo, machine: str, command: str, is_done: Callable[[str], bool]) -> str:
    """Repeat a command until its output is as expected; print the command, return the output."""
    deadline = time.monotonic() + CONVERGENCE_S
    print(f"  {machine}$ {command}", flush=True)
    while True:
        out = demo.on_node({"name": machine}, *command.split(), check=False, print_command=False)
        if is_done(out) or time.monotonic() > deadline:
            return out
        time.sleep(_PAUSE_S)


def _next_hops(demo: Demo, machine: str, prefix: str, count: int) -> set[str]:
    """Show a route once it has ``count`` next hops, and return them."""
    out = _until(demo, machine, f"ip route show {prefix}", lambda out: out.count("via ") == count)
    print("\n".join(f"  {line}" for line in out.splitlines()))
    return set(re.findall(r"via (\S+)", out))


def _routes(demo: Demo) -> None:
    demo.step("The top-of-rack router has learned the other rack's subnet from both spines, by BGP")
    out = demo.on_node({"name": "tor-0"}, "birdc", "show", "protocols", print_output=True)
    demo.require(out.count("Established") >= len(_SPINES), "expected a session with each spine")
    hops = _next_hops(demo, "tor-0", _FAR_RACK, len(_SPINES))
    demo.require(hops == _SPINES, "expected a next hop on each spine")


def _deploy(demo: Demo, racks: int) -> str:
    """Return the address of the pod in rack-1."""
    demo.step("Deploy nginx, with one replica in each rack")
    demo.kubectl(
        "create", "deployment", "web", "--image=nginx", f"--replicas={racks}", print_output=True
    )
    demo.kubectl("rollout", "status", "deployment/web", "--timeout=30s")
    demo.kubectl("get", "pods", "-o", "wide", print_output=True)
    pods: list[Any] = json.loads(demo.kubectl("get", "pods", "-o", "json"))["items"]
    addresses = {pod["spec"]["nodeName"]: pod["status"]["podIP"] for pod in pods}
    demo.require(len(addresses) == racks, f"the replicas run in {len(addresses)} of {racks} racks")
    return str(addresses["node-1"])


def _traceroute(demo: Demo, pod_ip: str) -> None:
    demo.step("traceroute across racks: the rack's router, a spine, the other rack's router")
    out = _until(demo, "node-0", f"ping -c 1 -W 1 {pod_ip}", lambda out: "ttl=" in out)
    demo.require("ttl=" in out, "the pod in the other rack does not reply")
    lookup = ("ip", "route", "get", pod_ip)
    route = demo.on_node({"name": "tor-0"}, *lookup, check=False, print_output=True)
    if not route:
        print("  The routers have no route to the pod: they see only a tunnel between the nodes.")
    target = pod_ip if route else _FAR_NODE
    # More probes would exceed the target's rate limit for ICMP errors.
    command = ("traceroute", "-n", "-q", "1", "-m", "5", target)
    out = demo.on_node({"name": "node-0"}, *command, print_output=True)
    hops = re.findall(r"^ *\d+ +([\d.]+)", out, re.M)
    is_expected = hops[:1] == ["172.20.0.1"] and _FAR_NODE in hops[3:4] and hops[-1] == target
    demo.require(is_expected, "expected three routers before node-1")


def _load_balancer(demo: Demo) -> str:
    """Return the URL of the Service."""
    demo.step("The nodes announce a LoadBalancer's address by BGP, and a client outside reaches it")
    demo.kubectl(
        "expose", "deployment", "web", "--port=80", "--type=LoadBalancer", print_output=True
    )
    field = "jsonpath={.status.loadBalancer.ingress[0].ip}"
    demo.kubectl("wait", f"--for={field}", "service/web", "--timeout=30s")
    address = demo.kubectl("get", "service", "web", "-o", field).strip()
    _fetch(demo, f"http://{address}")
    out = demo.on_node({"name": "border"}, "ip", "route", print_output=True)
    demo.require(address.rpartition(".")[0] in out, "border has no route to the address")
    return f"http://{address}"


def _fetch(demo: Demo, url: str) -> None:
    page = _until(demo, "client-0", f"curl -s --max-time 2 {url}", lambda out: _PAGE in out)
    demo.show_page(page, "the client")


def _uplink(demo: Demo, url: str) -> None:
    demo.step("An uplink of tor-0 fails: BGP withdraws its routes, and the other spine takes over")
    demo.on_node({"name": "tor-0"}, "ip", "link", "set", "eth1", "down")
    hops = _next_hops(demo, "tor-0", _FAR_RACK, 1)
    demo.require(hops == {max(_SPINES)}, "expected spine-1 as tor-0's only next hop")
    hops = _next_hops(demo, "tor-1", "172.20.0.0/24", 1)
    demo.require(hops == {"172.23.1.2"}, "expected spine-1 as tor-1's only next hop")
    out = demo.on_node({"name": "node-0"}, "ping", "-c", "1", _FAR_NODE, print_output=True)
    demo.require(" 0% packet loss" in out, "node-1 does not reply")
    _fetch(demo, url)
    demo.step("The uplink recovers: the session restarts, and both spines share the flows again")
    demo.on_node({"name": "tor-0"}, "ip", "link", "set", "eth1", "up")
    hops = _next_hops(demo, "tor-0", _FAR_RACK, len(_SPINES))
    demo.require(hops == _SPINES, "expected a next hop on each spine")
