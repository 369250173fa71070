"""Routes to pods after any sequence of changes, compared with a computation from scratch."""

from __future__ import annotations

import random

import pytest

from podwire.agents.gossip.core.routing import PodRoute, PodRoutes
from podwire.agents.gossip.core.subnets import Known, SubnetPlan, known_subnets
from podwire.agents.gossip.core.tags import NodeTags, emit_tags
from podwire.emulator.net.addr import Prefix, parse_address
from tests.support.networks.gossip_values import ALIVE, DEAD, node, record

POD_CIDR = Prefix.parse("10.244.0.0/22")
SUBNETS = [Prefix.parse(f"10.244.{number}.0/24") for number in range(4)]
INVALID_TAGS = emit_tags({"addr": "10.0.0.1"})


def subnet6_of(subnet: Prefix) -> Prefix:
    return Prefix.parse_any(f"fd00:{SUBNETS.index(subnet) + 1}::/64")


def expected_routes(nodes: dict[str, NodeTags], next_hops: dict[str, str]) -> dict:
    routes = {}
    for subnet in SUBNETS:
        owner = min((name for name in nodes if subnet in nodes[name].pods), default="n2")
        if owner != "n2":
            tags = nodes[owner]
            relay = next_hops.get(owner) if next_hops.get(owner) in nodes else ""
            subnet6 = tags.pods6 if tags.pods[0] == subnet else None
            routes[subnet] = PodRoute(subnet, nodes[relay or owner].ip, owner, relay, subnet6)
    return routes


def test_the_routes_of_n2_depend_only_on_the_current_records_and_relays() -> None:
    rng, routes = random.Random(0), PodRoutes("n2", POD_CIDR, 24, subnet6_of)
    nodes, invalid, next_hops, installed = {}, set(), {}, {}
    for _ in range(250):
        number = rng.randint(1, 4)
        name, step = f"n{number}", rng.choice(["node"] * 4 + ["relay", "dead", "agent", "invalid"])
        if step == "relay":
            next_hops[name] = rng.choice(["n1", "n3", "n4"])
            routes.set_next_hops(next_hops)
        else:
            pods = tuple(rng.sample(SUBNETS, rng.randint(0, 2)))
            pods6 = subnet6_of(pods[0]) if pods else None
            tags = NodeTags(number + rng.choice([10, 20]), pods, 1, 2, 0, pods6)
            meta = {"agent": b"agent", "invalid": INVALID_TAGS}.get(step, tags.emit())
            routes.update(record(number, DEAD if step == "dead" else ALIVE, meta=meta))
            nodes.pop(name, None)
            invalid.discard(name)
            if step == "node":
                nodes[name] = tags
            elif step == "invalid":
                invalid.add(name)

        installed |= routes.take_changes()
        expected = expected_routes(nodes, next_hops)
        assert {subnet: route for subnet, route in installed.items() if route} == expected
        assert routes.names == {tags.ip: other for other, tags in nodes.items() if other != "n2"}
        hops = {route.node: route.relay or route.node for route in expected.values()}
        assert routes.next_hop(name) == hops.get(name, "")
        owners = [sorted(other for other in nodes if net in nodes[other].pods) for net in SUBNETS]
        assert routes.owner_of_tunnel_address(SUBNETS[0].network) == min(owners[0], default="")
        assert len(routes.problems) == len(invalid) + sum(len(names[1:]) for names in owners)
        lost = [net for net, names in zip(SUBNETS, owners, strict=True) if "n2" in names[1:]]
        assert routes.lost == [(net, "n1") for net in lost]


def test_an_ipv6_tunnel_address_belongs_to_the_node_whose_subnet_starts_with_it() -> None:
    routes = PodRoutes("n1", POD_CIDR, 24, subnet6_of)
    tags = NodeTags(2, (SUBNETS[0],), 1, 2, 0, subnet6_of(SUBNETS[0]))
    routes.update(record(2, meta=tags.emit()))
    owners = [routes.owner_of_tunnel_address(parse_address(ip)) for ip in ("fd00:1::", "fd00:2::")]
    assert owners == ["n2", ""]


def test_a_route_s_note_names_its_relay() -> None:
    direct = PodRoute(SUBNETS[0], 2, "n2")
    assert direct.note == "pods of n2"
    assert direct._replace(relay="n3").note.startswith("pods of n2, through n3: ")


def test_a_plan_accepts_only_subnets_of_its_length_in_its_range() -> None:
    plan = SubnetPlan(POD_CIDR, 24, number=5, nodes=6)
    candidates = map(Prefix.parse, ("10.244.3.0/24", "10.244.3.0/25", "10.244.4.0/24"))
    assert [plan.accepts(subnet) for subnet in candidates] == [True, False, False]
    assert (plan.total, plan.first) == (4, SUBNETS[1])


@pytest.mark.parametrize(("start", "chosen"), [(0, 0), (1, 2), (3, 0)])
def test_beyond_its_share_a_node_searches_upwards_from_a_random_subnet(start, chosen) -> None:
    rng = random.Random(0)
    rng.randrange = lambda total: start
    known = Known(taken=frozenset([SUBNETS[3]]), reserved=frozenset())
    assert SubnetPlan(POD_CIDR, 24, 1, 4).choose([SUBNETS[1]], known, rng) == SUBNETS[chosen]


def test_members_that_are_no_valid_nodes_hold_no_subnets() -> None:
    members = [node(1), record(4, meta=INVALID_TAGS), record(5, meta=b"agent"), node(2)]
    assert known_subnets(members, "n1") == Known(frozenset([SUBNETS[2]]), frozenset())
