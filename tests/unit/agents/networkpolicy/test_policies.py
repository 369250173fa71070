"""NetworkPolicies decide about packets between pods of one bridge, and of other nodes."""

from __future__ import annotations

import json
import random
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.networkpolicy.core.policies import Pod, compile_policies
from podwire.agents.networkpolicy.core.policy_table import PolicyTable
from podwire.agents.weave.node.policies import LAYOUT
from podwire.emulator.net.addr import Prefix
from podwire.emulator.net.stack.ip.family import FAMILIES
from podwire.emulator.net.stack.ip.fib import Route
from podwire.emulator.net.stack.kernel import Kernel
from podwire.emulator.net.wire import ip, tcp, udp
from tests.support.net.translate import address, translate

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.stack.packet import Packet

NAMESPACES = {"shop": {"team": "a"}, "bank": {"team": "b"}}
# "far" runs on another node.
PODS = [
    Pod("shop", "web", "10.32.0.2", True, {"app": "web"}, {"http": ("tcp", 80)}),
    Pod("shop", "api", "10.32.0.3", True, {"app": "api"}, {"http": ("tcp", 8080)}),
    Pod("bank", "vault", "10.32.0.4", True, {"app": "vault"}, {}),
    Pod("bank", "far", "10.44.0.2", False, {"app": "far"}, {}),
]
ADDRESSES = {pod.name: pod.ip for pod in PODS} | {"node": "10.32.0.1", "world": "192.0.2.1"}


class BridgedNode:
    """A node with the bridge ``weave``; everything else is behind its ports."""

    def __init__(self, version: int) -> None:
        self.version = version
        self.kernel = Kernel("kube-0", clock=lambda: 0.0, rng=random.Random(1), ipv6=version == 6)
        root = self.kernel.root
        default = Prefix(FAMILIES[version].any, 0)

        def add_address(ns: NetNs, dev: str, text: str, length: int) -> None:
            length += default.width - 32
            ns.addr_add(dev, address(text, version), length, nodad=version == 6)

        if version == 6:
            root.sysctl["net.ipv6.conf.default.accept_dad"] = 0
        root.link_add("weave", "bridge")
        root.link_set("weave", up=True)
        add_address(root, "weave", ADDRESSES["node"], 12)
        root.sysctl["net.ipv4.ip_forward"] = 1
        self.places: dict[str, NetNs] = {"node": root}
        for name in ("web", "api", "vault", "far"):
            place = self.places[name] = self.kernel.netns_add(name)
            root.link_add(f"veth{name}", "veth", peer="eth0", peer_ns=place)
            root.link_set(f"veth{name}", master="weave", hairpin=True, up=True)
            place.link_set("eth0", up=True)
            add_address(place, "eth0", ADDRESSES[name], 12)
            gateway = address(ADDRESSES["node"], version)
            place.route_replace(Route(default, gateway=gateway, dev="eth0"))
        world = self.places["world"] = self.kernel.netns_add("world")
        root.link_add("eth0", "veth", peer="eth0", peer_ns=world)
        root.link_set("eth0", up=True)
        add_address(root, "eth0", "192.0.2.2", 24)
        world.link_set("eth0", up=True)
        add_address(world, "eth0", ADDRESSES["world"], 24)
        gateway = address("192.0.2.2", version)
        world.route_replace(Route(default, gateway=gateway, dev="eth0"))
        self.table = PolicyTable(root, LAYOUT.of(version))
        self.port = 10000

    def apply(self, *policies: dict[str, Any], translated: bool = True) -> None:
        objects = [
            {
                "metadata": {"namespace": policy.pop("in", "shop"), "name": str(number)},
                "spec": policy,
            }
            for number, policy in enumerate(policies)
        ]
        if translated:
            objects = json.loads(translate(json.dumps(objects), self.version))
        pods = [pod._replace(ip=translate(pod.ip, self.version)) for pod in PODS]
        self.table.apply(compile_policies(self.table.layout, objects, pods, NAMESPACES))
        # Neighbors must be resolved again under the new rules.
        for ns in self.places.values():
            for neighbor in ns.neighs(self.version):
                ns.neigh_del(neighbor.dev, neighbor.ip)

    def passes(self, sender: str, receiver: str, port: int = 80, protocol: str = "tcp") -> bool:
        """Send the first packet of a connection; True if it arrives."""
        self.port += 1
        source, destination = (
            address(ADDRESSES[each], self.version) for each in (sender, receiver)
        )
        got: list[bytes] = []

        class Sink:
            def deliver(self, packet: Packet) -> None:
                got.append(packet.data)

        self.places[receiver].delivery = Sink()  # type: ignore[assignment]
        if protocol == "tcp":
            number = 6
            body = tcp.Tcp(self.port, port, 1, 0, tcp.SYN, 100).emit(source, destination)
        else:
            number = 17
            body = udp.Udp(self.port, port, b"x").emit(source, destination)
        self.places[sender].output(ip.build(source, destination, number, body))
        return bool(got)


@pytest.fixture(scope="module", params=[4, 6])
def world(request: pytest.FixtureRequest) -> BridgedNode:
    return BridgedNode(request.param)


def test_without_policies_everything_passes(world: BridgedNode) -> None:
    world.apply()
    places = [*world.places]
    assert all(
        world.passes(one, other)
        for one in places
        for other in places
        if one != other and {one, other} != {"far", "node"}
    )


ANY_POD: dict[str, Any] = {}
WEB = {"matchLabels": {"app": "web"}}


def test_a_selected_pod_gets_nothing_by_default(world: BridgedNode) -> None:
    world.apply({"podSelector": WEB, "policyTypes": ["Ingress"]})
    assert not any(world.passes(one, "web") for one in ("api", "vault", "far", "world"))
    # The kubelet's probes come from the node.
    assert world.passes("node", "web")
    assert world.passes("web", "api")
    assert world.passes("vault", "api")


def test_pods_of_other_nodes_are_left_to_them(world: BridgedNode) -> None:
    policy = {"in": "bank", "podSelector": ANY_POD, "policyTypes": ["Ingress"]}
    world.apply(policy)
    assert world.passes("web", "far")
    assert not world.passes("web", "vault")


@pytest.mark.parametrize(
    ("peer", "allowed"),
    [
        ({"podSelector": {"matchLabels": {"app": "api"}}}, {"api"}),
        ({"namespaceSelector": {"matchLabels": {"team": "b"}}}, {"vault", "far"}),
        (
            {
                "namespaceSelector": {},
                "podSelector": {
                    "matchExpressions": [
                        {"key": "app", "operator": "NotIn", "values": ["vault", "web"]}
                    ]
                },
            },
            {"api", "far"},
        ),
        ({"ipBlock": {"cidr": "10.32.0.0/12", "except": ["10.32.0.4/32"]}}, {"api", "far"}),
        ({"ipBlock": {"cidr": "0.0.0.0/0"}}, {"api", "vault", "far", "world"}),
    ],
)
def test_peers(world: BridgedNode, peer: dict[str, Any], allowed: set[str]) -> None:
    world.apply({"podSelector": WEB, "policyTypes": ["Ingress"], "ingress": [{"from": [peer]}]})
    assert {one for one in ("api", "vault", "far", "world") if world.passes(one, "web")} == allowed


@pytest.mark.parametrize(
    ("ports", "allowed"),
    [
        ([{"port": 80}], {(80, "tcp")}),
        ([{"port": 81, "endPort": 90}], {(90, "tcp")}),
        ([{"port": "http", "protocol": "TCP"}], {(80, "tcp")}),
        ([{"protocol": "UDP"}], {(53, "udp")}),
        ([{"port": 132, "protocol": "SCTP"}], set()),
        ([], {(80, "tcp"), (90, "tcp"), (53, "udp")}),
    ],
)
def test_ports(
    world: BridgedNode, ports: list[dict[str, Any]], allowed: set[tuple[int, str]]
) -> None:
    world.apply({"podSelector": WEB, "policyTypes": ["Ingress"], "ingress": [{"ports": ports}]})
    tried = ((80, "tcp"), (90, "tcp"), (53, "udp"))
    assert {each for each in tried if world.passes("api", "web", *each)} == allowed


def test_egress(world: BridgedNode) -> None:
    rule = {"to": [{"podSelector": {"matchLabels": {"app": "api"}}}], "ports": [{"port": "http"}]}
    world.apply({"podSelector": WEB, "policyTypes": ["Egress"], "egress": [rule]})
    assert world.passes("web", "api", 8080)
    assert not world.passes("web", "api", 80)
    assert not world.passes("web", "far", 8080)
    assert not world.passes("web", "world")
    assert world.passes("web", "node")
    assert world.passes("vault", "web")


def test_both_directions_have_to_agree(world: BridgedNode) -> None:
    allow_all: dict[str, Any] = {"podSelector": WEB, "policyTypes": ["Egress"], "egress": [{}]}
    deny = {"podSelector": {"matchLabels": {"app": "api"}}, "policyTypes": ["Ingress"]}
    world.apply(allow_all, deny)
    assert not world.passes("web", "api")
    assert world.passes("web", "vault")


def test_rules_of_others_stay_behind_ours(world: BridgedNode) -> None:
    world.kernel.root.netfilter.of(world.version).restore("*filter\n-I FORWARD -j ACCEPT\nCOMMIT\n")
    world.apply({"podSelector": WEB, "policyTypes": ["Ingress"]})
    assert not world.passes("api", "web")


def test_sets_that_no_rule_needs_are_removed(world: BridgedNode) -> None:
    world.apply()
    names = {each.name for each in world.kernel.root.netfilter.sets}
    prefix = "weave" if world.version == 4 else "weave6"
    assert names == {f"{prefix}-isolated-ingress", f"{prefix}-isolated-egress"}


def test_a_block_of_the_other_version_allows_nothing_and_breaks_nothing(world: BridgedNode) -> None:
    block = {"cidr": "::/0" if world.version == 4 else "0.0.0.0/0"}
    peers = [{"ipBlock": block}, {"podSelector": {"matchLabels": {"app": "api"}}}]
    world.apply({"podSelector": {}, "ingress": [{"from": peers}]}, translated=False)
    assert world.passes("api", "web")
    assert not world.passes("vault", "web")


def test_long_selectors_that_differ_only_at_the_end_stay_apart(world: BridgedNode) -> None:
    def selector(app: str) -> dict[str, Any]:
        common = {"key": "tier", "operator": "NotIn", "values": [str(n) * 60 for n in range(5)]}
        return {"matchExpressions": [common, {"key": "app", "operator": "In", "values": [app]}]}

    world.apply(
        {"podSelector": selector("web"), "ingress": [{"ports": [{"port": 80}]}]},
        {"podSelector": selector("api"), "ingress": [{"ports": [{"port": 81}]}]},
    )
    assert [world.passes("vault", "web", port) for port in (80, 81)] == [True, False]
    assert [world.passes("vault", "api", port) for port in (80, 81)] == [False, True]
