"""Runs any checkout of Podwire on the hosts of a cluster on many machines."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from tests.support.harness import wait_for

if TYPE_CHECKING:
    from tests.released.checkout import Checkout
    from tests.support.machines import Host

TOKEN = "0123456789abcdef0123456789abcdef"
WELCOME = "<title>Welcome to nginx!</title>"


def install(host: Host, checkout: Checkout) -> None:
    """Make a host's later commands run this checkout, and not the current directory."""
    host.env |= {"PYTHONPATH": checkout.env["PYTHONPATH"], "PYTHONSAFEPATH": "1"}
    host.env["PODWIRE_TOKEN"] = TOKEN


def join(host: Host, first: Host) -> None:
    """Join with one node, and return when it is ready."""
    host.podwire("machines", "join", first.ip, "--nodes", "1", "--detach")


def versions(host: Host) -> dict[str, str]:
    """Return the version of each machine, as a host lists it."""
    machines = json.loads(host.podwire("machines", "-o", "json").out)
    return {machine["name"]: machine["release"] for machine in machines}


def start_web(host: Host, node: str) -> None:
    """Create the pod ``web`` on a node."""
    placed = json.dumps({"spec": {"nodeName": node}})
    host.kubectl("run", "web", "--image=nginx", "--overrides", placed)
    host.kubectl("wait", "--for=condition=Ready", "pod/web", "--timeout=60s")


def until_web_responds(host: Host, node: str) -> None:
    """Wait until a node gets the page of the pod ``web``; all commands run on ``host``."""

    def responds() -> bool:
        ip = host.kubectl("get", "pod/web", "-o", "jsonpath={.status.podIP}", check=False).out
        return bool(ip) and WELCOME in host.node(node, "curl", "-s", "-m2", ip, check=False).out

    wait_for(f"{node} reaches the pod, seen from {host.hostname}", responds)
