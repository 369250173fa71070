"""Topology hints apply only if every ready endpoint has one of the same kind."""

from __future__ import annotations

import asyncio
import random
from typing import Any

import pytest

from podwire.agents.kubeproxy.daemon import KubeProxyConfig, run_kubeproxy
from podwire.emulator.base.clock import real_clock
from podwire.emulator.host.role import RoleEnv
from podwire.emulator.kube.client.resource import ENDPOINTSLICES, NODES, SERVICES
from podwire.emulator.net.stack.kernel import Kernel
from podwire.emulator.net.stack.netfilter.iptables.programs import run_iptables
from tests.support.apiserver.kube_fakes import FakeApi
from tests.support.net.kubeproxy_node import NODE
from tests.support.waiting import until

FIRST, SECOND = "10.2.1.5", "10.2.1.6"
NEAR = {"hints": {"forZones": [{"name": "near"}]}}
FAR = {"hints": {"forZones": [{"name": "far"}]}}
THIS_NODE = {"hints": {"forNodes": [{"name": "node-a"}]}}
OTHER_NODE = {"hints": {"forNodes": [{"name": "node-b"}]}}


def put_service(api: FakeApi, name: str, ip: str, endpoints: dict[str, dict[str, Any]]) -> None:
    meta = {"name": name, "namespace": "default"}
    spec = {"clusterIP": ip, "ports": [{"port": 80, "protocol": "TCP"}]}
    api.put(SERVICES, {"metadata": meta, "spec": spec})
    api.put(ENDPOINTSLICES, {
        "metadata": {**meta, "labels": {"kubernetes.io/service-name": name}},
        "addressType": "IPv4",
        "ports": [{"name": "", "port": 8080, "protocol": "TCP"}],
        "endpoints": [{"addresses": [address], **more} for address, more in endpoints.items()],
    })  # fmt: skip


@pytest.mark.parametrize(
    ("first", "second", "used"),
    [
        (NEAR, FAR, [FIRST]),
        (NEAR, {}, [FIRST, SECOND]),
        (NEAR, {"hints": {"forZones": []}}, [FIRST, SECOND]),
        (NEAR, OTHER_NODE, [FIRST, SECOND]),
        (NEAR, {"conditions": {"ready": False}}, [FIRST]),
        (THIS_NODE, OTHER_NODE, [FIRST]),
        (THIS_NODE, {}, [FIRST, SECOND]),
        (THIS_NODE, FAR, [FIRST, SECOND]),
    ],
)
async def test_endpoints_that_get_rules(
    first: dict[str, Any], second: dict[str, Any], used: list[str]
) -> None:
    kernel = Kernel("node-a", clock=lambda: 0.0, rng=random.Random(1))

    def with_rules(*ips: str) -> list[str]:
        rules = run_iptables(kernel.root.netfilter, ["-t", "nat", "-S"]).stdout
        return [ip for ip in ips if f"{ip}:8080" in rules]

    async with FakeApi() as api, asyncio.TaskGroup() as group:
        zone = {"topology.kubernetes.io/zone": "near"}
        api.put(NODES, {"metadata": {"name": "node-a", "labels": zone}})
        put_service(api, "web", "10.3.0.10", {FIRST: first, SECOND: second})
        put_service(api, "control", "10.3.0.11", {"10.2.9.1": NEAR, "10.2.9.2": FAR})
        env = RoleEnv(real_clock(), random.Random(1))
        config = KubeProxyConfig(api.config, NODE, lambda _: None)
        task = group.create_task(run_kubeproxy(config, env, kernel))
        # The control Service shows that kube-proxy knows its zone.
        await until(lambda: with_rules("10.2.9.1", "10.2.9.2") == ["10.2.9.1"])
        assert with_rules(FIRST, SECOND) == used
        task.cancel()
