"""The fields of Calico's resources and the birdc commands that ``trace`` names as causes."""

from __future__ import annotations

import asyncio
import json
import shlex
from typing import TYPE_CHECKING, Any

import podwire
from podwire.emulator.net.addr import join_host_port
from tests.support.builders import pod, service
from tests.support.cluster.diagnosis import CONVERGENCE_S, set_scene, sh
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable
    from pathlib import Path

    from podwire import Cluster

POOL = "default-ipv4-ippool"


def patch(kind: str, name: str, **spec: object) -> str:
    return f"calicoctl patch {kind} {name} -p {shlex.quote(json.dumps({'spec': spec}))}"


def create(kind: str, name: str, **spec: object) -> str:
    head = {"apiVersion": "projectcalico.org/v3", "kind": kind, "metadata": {"name": name}}
    return f"echo {shlex.quote(json.dumps({**head, 'spec': spec}))} | calicoctl apply -f -"


def run(directory: Path, check: Callable[[Cluster], Awaitable[None]], **fields: Any) -> None:
    file = directory / "cluster.yaml"
    head = {"apiVersion": "podwire.dev/v1alpha1", "kind": "Cluster", "network": "calico"}
    file.write_text(json.dumps({**head, "nodes": 2, **fields}))

    async def main() -> None:
        async with podwire.Cluster(file, time="virtual") as cluster:
            await set_scene(cluster)
            await check(cluster)

    podwire.run(main, time="virtual")


async def paste(cluster: Cluster, line: str) -> None:
    for command in line.split(" && "):
        words = shlex.split(command.removeprefix("podwire "))
        if words[0] == "exec":
            await sh(cluster, words[1], shlex.join(words[3:]))
        else:
            await sh(cluster, "node-0", command.removeprefix("podwire "))


async def until_connections(cluster: Cluster, source: str, address: str, *, works: bool) -> None:
    """Wait until all connections succeed, or one fails."""
    host, _, port = address.rpartition(":")
    script = f"for i in 1 2 3 4; do nc -z -w 1 {host.strip('[]')} {port}; done"

    async def is_as_expected() -> bool:
        return ((await cluster.exec(source, "sh", "-ec", script)).exit_code == 0) == works

    await until(is_as_expected, within_s=CONVERGENCE_S, every_s=2)


async def server(cluster: Cluster) -> str:
    return join_host_port((await cluster.get("pod/w1"))["status"]["podIP"], 80)


async def is_named_and_undone(
    cluster: Cluster, fault: str, *facts: str, source: str = "client", target: str = ""
) -> None:
    """Check that a trace names the fault, and that its remedy repairs the connection."""
    target = target or await server(cluster)
    await paste(cluster, fault)
    await until_connections(cluster, source, target, works=False)
    trace = await cluster.trace(source, target)
    assert [each for each in facts if each not in trace.cause] == [], (fault, trace.cause)
    await paste(cluster, trace.remedy.partition(": ")[2])
    await until_connections(cluster, source, target, works=True)


def test_a_mesh_with_ip_in_ip(tmp_path: Path) -> None:
    async def check(cluster: Cluster) -> None:
        # Harmless, so it must never be named.
        await paste(cluster, patch("felixconfig", "default", logPrefix="mine"))
        ranges = [{"cidr": (await cluster.get(f"ippool/{POOL}"))["spec"]["cidr"]}]
        for fault, fact in (
            (
                patch("ippool", POOL, disableBGPExport=True),
                f"{POOL} got spec.disableBGPExport: true, so BIRD",
            ),
            (
                create("BGPConfiguration", "default", serviceExternalIPs=ranges),
                "serviceExternalIPs",
            ),
            (patch("node", "node-1", bgp={"routeReflectorClusterID": "1.0.0.1"}), "Node node-1"),
            ("podwire exec node-1 -- birdc disable static1", "static1 of node-1's BIRD"),
            ("podwire exec node-0 -- birdc disable kernel1", "kernel1 of node-0's BIRD"),
            ("podwire exec node-1 -- birdc disable all", "protocols of node-1's BIRD"),
            (f"calicoctl delete ippool {POOL}", f"IPPool {POOL} was deleted"),
        ):
            await is_named_and_undone(cluster, fault, fact)
        drop = patch("felixconfig", "default", defaultEndpointToHostAction="Drop")
        await is_named_and_undone(cluster, drop, "EndpointToHostAction", target="172.17.4.201:22")

    run(tmp_path, check)


def test_vxlan(tmp_path: Path) -> None:
    async def check(cluster: Cluster) -> None:
        for fault, fact in (
            (create("FelixConfiguration", "node.node-1", vxlanVNI=7), "node-1 has vxlanVNI: 7"),
            (patch("felixconfig", "default", vxlanEnabled=False), "vxlanEnabled: false"),
            (patch("ippool", POOL, allowedUses=["Workload"]), 'lost spec.allowedUses[1]: "Tunnel"'),
        ):
            await is_named_and_undone(cluster, fault, fact)

    run(tmp_path, check, network={"type": "calico", "vxlanMode": "Always"})


def test_routes_through_a_third_node(tmp_path: Path) -> None:
    async def check(cluster: Cluster) -> None:
        # node-1 then gets equal routes to node-0's pods from both other nodes.
        await sh(cluster, "node-1", "sysctl -w net.ipv6.fib_multipath_hash_policy=1")
        fault = patch("node", "node-1", bgp={"asNumber": 65123})
        await is_named_and_undone(
            cluster, fault, "node-1 got spec.bgp.asNumber: 65123", "third node"
        )

    run(tmp_path, check, nodes=3, ipFamily="ipv6")


def test_racks(tmp_path: Path) -> None:
    async def check(cluster: Cluster) -> None:
        harmless = {"action": "Reject", "matchOperator": "In", "cidr": "203.0.113.0/24"}
        made = create("BGPFilter", "x", exportV4=[harmless, {"action": "Reject"}])
        for fault, *facts in (
            (f"{made} && {patch('bgppeer', 'tor-1', filters=['x'])}", "x has exportV4 rule 2"),
            (patch("ippool", POOL, ipipMode="Always"), "ipipMode", "ends at the router"),
            ("kubectl label node node-1 rack=other --overwrite", "node-1 got the label rack=other"),
            ("calicoctl delete bgppeer tor-1", "BGPPeer tor-1 was deleted"),
            ("podwire exec tor-1 -- birdc disable kernel1", "kernel1 of tor-1's BIRD"),
            (
                "kubectl annotate node node-0 node-2 projectcalico.org/ASNumber=64512 && "
                + patch("bgpconfig", "default", nodeToNodeMeshEnabled=True),
                *("nodeToNodeMeshEnabled: true", "loop"),
            ),
        ):
            await is_named_and_undone(cluster, fault, *facts)
        await cluster.apply(service("lb", "web", type="LoadBalancer"))
        await cluster.wait("service/lb", "served")
        ingress = (await cluster.get("service/lb"))["status"]["loadBalancer"]["ingress"]
        target = f"{ingress[0]['ip']}:80"
        await until_connections(cluster, "client-0", target, works=True)
        fault = patch("bgpconfig", "default", serviceLoadBalancerIPs=None)
        fact = "lost spec.serviceLoadBalancerIPs"
        await is_named_and_undone(cluster, fault, fact, source="client-0", target=target)

    balancer = {"loadBalancerMode": "bgp", "loadBalancerPool": "198.51.100.0/24"}
    run(tmp_path, check, racks=2, nodes=3, clients=1, **balancer)


def test_pods_that_get_no_address(tmp_path: Path) -> None:
    async def check(cluster: Cluster) -> None:
        cidr = (await cluster.get(f"ippool/{POOL}"))["spec"]["cidr"]
        faults = (
            (patch("ippool", POOL, disabled=True), "disabled: true"),
            (patch("ippool", POOL, nodeSelector="has(gpu)"), 'nodeSelector: "has(gpu)"'),
            (create("IPReservation", "all", reservedCIDRs=[cidr]), "IPReservation all"),
        )
        for number, (fault, fact) in enumerate(faults):
            await paste(cluster, fault)
            await cluster.apply(pod(f"p{number}", "node-1"))
            async with asyncio.timeout(CONVERGENCE_S):
                while not (
                    found := [x for x in await cluster.diagnose() if f"p{number}" in x.cause]
                ):
                    await asyncio.sleep(1)
            assert fact in found[0].cause
            await paste(cluster, found[0].remedy.partition(": ")[2])
            await cluster.wait(f"pod/p{number}")

    run(tmp_path, check)
