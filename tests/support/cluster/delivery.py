"""Checks that a running cluster delivers packets; routes alone do not prove that."""

from __future__ import annotations

import asyncio
import json
import shlex
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.host.sockets.control import ControlClient
from tests.support.harness import wait_for

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from tests.support.harness import Podwire

# Bounds each step, for 1,000 nodes on a busy host.
WITHIN_S: Final = 900.0
# Attempts of each probe, and seconds for each.  The first round retries while routes and rules for
# the new pods propagate; the second allows no loss.
ROUNDS: Final = ((60, 2), (1, 30))
CONCURRENT_NODES: Final = 8
NAME: Final = "delivery"
PAUSE: Final = {"name": "pause", "image": "registry.k8s.io/pause:3.9"}


def check_delivery(podwire: Podwire, *, pods_on_first: int = 0) -> int:
    """Send packets across the cluster and return how many probes were answered.

    Starts a pod on every node, and fills the first node up to ``pods_on_first`` pods.  A client pod
    on the first node, and that node itself, ping every pod of the default namespace.  Every node
    pings the pod on the next node, and fetches a page through a Service.  Raises AssertionError
    for the first probe that is lost.
    """
    nodes = podwire.status()["nodes"]
    for node in nodes:
        node["control"] = podwire.local_path(node["control"])
    pods = _start_pods(podwire, nodes, max(0, pods_on_first - 2))
    pod_of = {pod["spec"]["nodeName"]: pod["status"]["podIP"] for pod in pods}
    everywhere = [pod["status"]["podIP"] for pod in pods]
    service = podwire.get("service", NAME)["spec"]["clusterIP"]
    answered = 0
    for attempts, timeout_s in ROUNDS:
        ping = f"ping -c1 -W{timeout_s}"
        fetch = _probes(f"curl -fsS -m{timeout_s} -o /dev/null", [service], attempts)
        sweep = _probes(ping, everywhere, attempts)
        in_pod = ["kubectl", "exec", "-i", NAME, "-c", "client", "--", "sh"]
        done = podwire.run(in_pod, stdin=sweep, check=False, timeout_s=WITHIN_S)
        answered += _count(f"pod {NAME}", done.out + done.err, len(everywhere))
        scripts = [(nodes[0], sweep, len(everywhere))]
        for node, following in zip(nodes, [*nodes[1:], nodes[0]], strict=True):
            ring = _probes(ping, [pod_of[following["name"]]], attempts)
            scripts.append((node, fetch + ring, 2))
        answered += asyncio.run(_on_nodes(scripts))
    return answered


def check_sample(podwire: Podwire, nodes: Sequence[dict[str, Any]]) -> int:
    """Start a pod on each of some nodes, ping all these pods from each, and return the count."""
    items = [
        _object("v1", "Pod", {"nodeName": node["name"], "containers": [PAUSE]})
        | {"metadata": {"name": f"{NAME}-{node['name']}"}}
        for node in nodes
    ]
    addresses = [pod["status"]["podIP"] for pod in _create(podwire, items, len(items))]
    scripts = [_probes(f"ping -c1 -W{wait_s}", addresses, attempts) for attempts, wait_s in ROUNDS]
    return asyncio.run(_on_nodes((node, "".join(scripts), 2 * len(addresses)) for node in nodes))


def _probes(command: str, addresses: Iterable[str], attempts: int) -> str:
    """Return a script that runs a command for each address, and exits at the first lost probe."""
    return f"""
for ip in {shlex.join(addresses)}; do
  left={attempts}
  until out=$({command} $ip 2>&1); do
    left=$((left - 1))
    if [ $left = 0 ]; then echo "$ip: $out"; exit 1; fi
    sleep 1
  done
  echo answered
done
"""


def _count(source: str, output: str, expected: int) -> int:
    lines = output.splitlines()
    answered = lines.count("answered")
    if answered != expected:
        problem = "\n".join(line for line in lines if line != "answered")
        raise AssertionError(f"{source}: probe {answered + 1} of {expected} is lost\n{problem}")
    return answered


async def _on_nodes(scripts: Iterable[tuple[dict[str, Any], str, int]]) -> int:
    slots = asyncio.Semaphore(CONCURRENT_NODES)

    async def run(node: dict[str, Any], script: str, expected: int) -> int:
        async with slots, asyncio.timeout(WITHIN_S), ControlClient(node["control"]) as client:
            chunks = [chunk async for chunk in client.stream("exec", argv=["sh", "-c", script])]
        output = b"".join(chunk.get("data", b"") for chunk in chunks).decode()
        return _count(node["name"], output, expected)

    return sum(await asyncio.gather(*(run(*script) for script in scripts)))


def _start_pods(podwire: Podwire, nodes: list[dict[str, Any]], extra: int) -> list[dict[str, Any]]:
    """Create the probes' pods, and return all pods of the default namespace when they are ready."""
    first = nodes[0]["name"]
    client = {"name": "client", "image": "busybox", "command": ["sleep", "86400"]}
    server = {"name": "server", "image": "nginx"}
    items = [
        _object("v1", "Pod", {"nodeName": first, "containers": [client, server]}),
        _object("v1", "Service", {"selector": {"app": NAME}, "ports": [{"port": 80}]}),
        _object("apps/v1", "DaemonSet", _pause_pods("everywhere")),
        _object(
            "apps/v1", "ReplicaSet", _pause_pods("first", nodeName=first) | {"replicas": extra}
        ),
    ]
    return _create(podwire, items, len(nodes) + extra + 1)


def _create(podwire: Podwire, items: list[dict[str, Any]], new_pods: int) -> list[dict[str, Any]]:
    expected = len(podwire.get("pods")["items"]) + new_pods
    manifest = json.dumps({"apiVersion": "v1", "kind": "List", "items": items})
    podwire.kubectl("create", "--validate=false", "-f", "-", stdin=manifest)

    def all_ready() -> list[dict[str, Any]]:
        ready = [pod for pod in podwire.get("pods")["items"] if _is_ready(pod)]
        return ready if len(ready) == expected else []

    pods: list[dict[str, Any]] = wait_for(f"{expected} pods are ready", all_ready, WITHIN_S)
    return pods


def _object(version: str, kind: str, spec: dict[str, Any]) -> dict[str, Any]:
    metadata = {"name": NAME, "labels": {"app": NAME}}
    return {"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec}


def _pause_pods(place: str, **spec: str) -> dict[str, Any]:
    labels = {NAME: place}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [PAUSE], **spec}}
    return {"selector": {"matchLabels": labels}, "template": template}


def _is_ready(pod: dict[str, Any]) -> bool:
    conditions = pod["status"].get("conditions") or ()
    return any(each["type"] == "Ready" and each["status"] == "True" for each in conditions)
