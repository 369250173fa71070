"""The node ports that the emulated cluster assigns are neither facts nor differences."""

from __future__ import annotations

import json
import random
import re
from typing import Any

import pytest

import podwire
from tests.support.reach.manifests import deployment, policy, service

CLIENT = "203.0.113.5"


def exposed(name: str, kind: str, *ports: Any, **spec: Any) -> Any:
    named = [{"name": f"p{at}", "targetPort": 8080, **port} for at, port in enumerate(ports)]
    return service(name, 80, type=kind, selector={"app": "web"}, ports=named, **spec)


def from_outside(rows: Any) -> list[tuple[str, Any, str]]:
    chosen = [row for row in rows if row.source == "outside" and "/service/" in row.target]
    return [(row.target.rpartition("/")[2], row.ports["tcp"], row.via) for row in chosen]


def test_rows_show_the_port_of_the_service_unless_a_node_port_is_declared() -> None:
    same = [
        deployment("web", 8080),
        exposed("front", "LoadBalancer", {"port": 80}, loadBalancerIP="${ADDRESS}"),
        exposed("mixed", "NodePort", {"port": 81}, {"port": 82, "nodePort": 30082}),
    ]
    base = [exposed("hidden", "NodePort", {"port": 83}), exposed("pin", "NodePort", {"port": 84})]
    changed = [
        exposed("admin", "LoadBalancer", {"port": 85}),
        exposed("bare", "LoadBalancer", {"port": 86}, allocateLoadBalancerNodePorts=False),
        exposed("direct", "ClusterIP", {"port": 87}, externalIPs=["192.0.2.7"]),
        exposed("hidden", "ClusterIP", {"port": 83}),
        exposed("pin", "NodePort", {"port": 84, "nodePort": 30084}),
    ]
    flow = {"from": CLIENT, "to": "shop/service/mixed:81", "expect": "open"}

    report = podwire.reach(*same, *changed, base=[*same, *base], expect=[flow])

    assert from_outside(report.opened) == [
        ("admin", [(85, 85)], "load-balancer"),
        ("admin", [(85, 85)], "node-port"),
        ("bare", [(86, 86)], "load-balancer"),
        ("direct", [(87, 87)], "external-ip"),
        ("pin", [(30084, 30084)], ""),
    ]
    assert from_outside(report.closed) == [
        ("hidden", [(83, 83)], "node-port"),
        ("pin", [(84, 84)], "node-port"),
    ]
    assert [row.cause for row in report.closed] == [
        "shop/service/hidden has no node ports",
        "shop/service/pin now declares the node port 30084 for this port",
    ]
    verdicts = [report.verdict(CLIENT, "shop/service/mixed", port) for port in (81, 82, 30082)]
    assert verdicts == ["open", "blocked", "open"]
    assert report.flows[0].ok
    assert "through its load balancer" in str(report)
    assert "envsubst" in report.warnings[0]
    shown = json.dumps(report.to_json()) + str(report) + report.markdown()
    assert set(re.findall(r"\b3[0-2]\d{3}\b", shown)) == {"30082", "30084"}


@pytest.mark.thorough("0", "1", "2")
@pytest.mark.parametrize("seed", range(4))
def test_other_services_change_no_row_of_a_service(seed: int) -> None:
    rng = random.Random(seed)
    blocks = [{"ipBlock": {"cidr": cidr}} for cidr in ("203.0.113.0/24", "10.96.0.0/17")]
    workloads = [
        deployment("web", 8080, replicas=seed % 3 + 1),
        deployment("client", hostNetwork=seed == 3),
        policy("web", "web", ingress=[{"from": blocks}] if seed % 2 else [{}]),
        policy("client", "client", egress=[{"to": [*blocks, {"namespaceSelector": {}}]}]),
    ]
    services = []
    for name in "abcdefghij":
        kind = rng.choice(("NodePort", "LoadBalancer"))
        traffic = rng.choice(("Local", "Cluster"))
        services.append(exposed(name, kind, {"port": 80}, externalTrafficPolicy=traffic))
    before, after = rng.sample(services, 6), rng.sample(services, 7)

    report = podwire.reach(*workloads, *after, base=[*workloads, *before])

    changed = {
        f"shop/service/{each['metadata']['name']}"
        for each in services
        if (each in before) != (each in after)
    }
    assert {row.target for row in (*report.opened, *report.closed)} == changed
