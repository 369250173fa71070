"""kube-proxy's table of nftables: its text, and how it follows services."""

from __future__ import annotations

import dataclasses
import random
from pathlib import Path

import pytest

from podwire.agents.kubeproxy.core.model import Endpoint, Key, ServicePort
from podwire.agents.kubeproxy.core.nftables import chain_name
from podwire.emulator.net.addr import Prefix
from podwire.emulator.net.stack.netfilter.nftables.command import run_nft
from tests.support.net.kubeproxy_node import CLIENT, LOCAL_POD, NODE, POD, REMOTE_POD, Node

NFTABLES = dataclasses.replace(NODE, mode="nftables")
GOLDEN = Path(__file__).parent / "golden" / "services.nft"


def port(name: str, ip: int, **more: object) -> ServicePort:
    return dataclasses.replace(
        ServicePort(Key("ns", name, "p80"), "tcp", f"172.30.0.{ip}", 80), **more
    )


SERVICES = [
    port("balanced", 41),
    port("external", 42, node_port=30001, external_ips=("192.168.99.1",)),
    port("guarded", 43, load_balancer_ips=("5.6.7.8",),
         source_ranges=(Prefix.parse("203.0.113.0/25"), Prefix.parse("192.168.0.0/24"))),
    port("idle", 44, node_port=30002),
    port("sticky", 45, affinity_s=10800),
    port("local", 46, node_port=30003, external_local=True, internal_local=True),
]  # fmt: skip
ENDPOINTS = {
    service.key: [Endpoint(REMOTE_POD, 8080), Endpoint(LOCAL_POD, 8080, is_local=True)]
    for service in SERVICES
    if service.key.service != "idle"
}


def listed(node: Node, *words: str) -> str:
    result = run_nft(node.netfilter, words or ("list", "ruleset"))
    assert result.exit_code == 0, result.stderr
    return result.stdout


def test_names_are_upstreams() -> None:
    service = dataclasses.replace(port("svc1", 41), key=Key("ns1", "svc1", "p80"))
    assert chain_name(service) == "ULMVA6XW-ns1/svc1/tcp/p80"
    assert chain_name(service, "10.180.0.1:80") == "5OJB2KTY-ns1/svc1/tcp/p80__10.180.0.1/80"


def test_the_table_of_some_services() -> None:
    node = Node(*SERVICES, endpoints=ENDPOINTS, config=NFTABLES)
    node.send(CLIENT, "172.30.0.45", 80)
    assert listed(node) == GOLDEN.read_text()


def test_parts_are_listed_alone_and_errors_point_at_the_word() -> None:
    node = Node(*SERVICES, endpoints=ENDPOINTS, config=NFTABLES)
    table = "kube-proxy"
    assert listed(node, "list", "tables") == "table ip kube-proxy\n"
    assert "30001 : goto external-" in listed(node, "list", "map", "ip", table, "service-nodeports")
    assert "vmap @service-ips" in listed(node, "list chain ip kube-proxy services")
    assert "elements" not in listed(node, "-t", "list", "ruleset")
    assert listed(node, "list", "ruleset", "ip6") == ""
    result = run_nft(node.netfilter, ["list", "chain", "ip", table, "nope"])
    assert result == (
        1,
        "",
        "Error: No such file or directory\n"
        "list chain ip kube-proxy nope\n"
        "                         ^^^^\n",
    )


@pytest.mark.parametrize(
    "vandal", ["flush ruleset", "delete table ip kube-proxy", "flush table ip kube-proxy"]
)
def test_externally_removed_rules_are_restored(vandal: str) -> None:
    node = Node(*SERVICES, endpoints=ENDPOINTS, config=NFTABLES)
    before = listed(node)
    assert listed(node, vandal) == ""
    assert node.send(POD, "172.30.0.41", 80) == "172.30.0.41:80"
    node.sync()
    assert listed(node) == before


@pytest.mark.slow
def test_a_change_writes_what_a_new_table_would_have() -> None:
    """Whatever comes and goes, in every order, the table is that of a fresh start."""
    rng = random.Random(7)
    node = Node(endpoints={}, config=NFTABLES)
    for _ in range(60):
        services = [
            # Node ports and addresses change hands.
            dataclasses.replace(
                service,
                node_port=rng.choice([0, number, number + 1]),
                affinity_s=rng.choice([0, 0, 60]),
                external_local=rng.random() < 0.3,
            )
            for number, service in enumerate(SERVICES, 30000)
            if rng.random() < 0.8
        ]
        taken: set[int] = set()
        services = [
            each for each in services
            if not each.node_port or (each.node_port not in taken and not taken.add(each.node_port))
        ]  # fmt: skip
        endpoints = {
            service.key: [
                Endpoint(f"10.0.0.{number}", 80, is_local=number % 3 == 0)
                for number in range(rng.choice([0, 1, 3]), rng.choice([3, 5]))
            ]
            for service in services
        }
        node.services, node.endpoints = services, endpoints
        ports = node.sync()
        fresh = Node(*services, endpoints=endpoints, config=NFTABLES)
        assert ports == fresh.node_ports
        assert contents(node) == contents(fresh)


def contents(node: Node) -> list[object]:
    """All that a node's table has, whatever its order."""
    ruleset = node.netfilter.nftables
    assert ruleset is not None
    table = ruleset.tables["kube-proxy"]
    return [
        {name: [rule.save() for rule in chain.rules] for name, chain in table.chains.items()},
        {name: known.elements for name, known in table.maps.items()},
        {name: (known.timeout_s, known.elements) for name, known in table.sets.items()},
    ]
