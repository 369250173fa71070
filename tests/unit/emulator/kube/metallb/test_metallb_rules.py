"""MetalLB's objects: validation, allocation and announcements."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.emulator.kube.apimachinery.kinds.core.configmap import KIND as CONFIG_MAP
from podwire.emulator.kube.metallb.advertising import peers_of, routes_of
from podwire.emulator.kube.metallb.allocation import AllocationError, Allocator, size_of
from podwire.emulator.kube.metallb.model import Defaults, Peer
from podwire.emulator.kube.metallb.objects import ConfigError, read_config, read_pool
from podwire.emulator.kube.metallb.validation import validate, warnings
from podwire.emulator.net.addr import Prefix, parse_ip
from tests.support.builders import load_balancer

Object = dict[str, Any]
DEFAULTS = Defaults(Prefix.parse("172.17.7.128/25"), pool6=Prefix.parse_any("fd00:1::/64"))


def obj(kind: str, name: str = "new", **spec: Any) -> Object:
    return {"kind": kind, "metadata": {"name": name, "namespace": "metallb-system"}, "spec": spec}


def pool(name: str, *addresses: str, **spec: Any) -> Object:
    return obj("IPAddressPool", name, addresses=[*addresses], **spec)


def peer(**spec: Any) -> Object:
    return obj("BGPPeer", **{"myASN": 1, "peerASN": 2, "peerAddress": "10.0.0.1", **spec})


SHARING_KEY = "metallb.universe.tf/allow-shared-ip"
POOL_NAME = "metallb.universe.tf/address-pool"
REQUESTED_IPS = "metallb.universe.tf/loadBalancerIPs"


def choose(pools: list[Object], svc: Object, current: str = "", **held: Object) -> str:
    """``held`` are other Services, whose status has their address."""

    def holders(ip: str) -> list[Object]:
        return [x for x in held.values() if x["status"]["loadBalancer"]["ingress"][0]["ip"] == ip]

    config = read_config(pools, DEFAULTS)
    try:
        allocator = Allocator(config, svc, {"team": "a"}, holders, "10.9.0.0".__eq__)
        return ",".join(allocator.choose(current.split(",") if current else ()))
    except AllocationError as error:
        return str(error)


@pytest.mark.parametrize(
    ("new", "problem"),
    [
        (pool("new"), "no prefixes"),
        (pool("new", "10.1.0.1"), "expected a prefix"),
        (pool("new", "10.1.0.0/33"), "invalid CIDR"),
        (pool("new", "10.1.0.9-10.1.0.1"), "is after the end IP"),
        (pool("new", "10.1.0.1-9"), "invalid end IP"),
        (pool("new", "10.0.0.250-10.0.1.5"), 'in pool "new" overlaps with .* in pool "old"'),
        (pool("new", "10.0.0.0/8"), "overlaps"),
        (pool("new", "10.1.0.0/24", "10.1.0.7/32"), "overlaps"),
        (obj("L2Advertisement", ipAddressPools=["a", "a"]), "duplicate definition"),
        (obj("L2Advertisement", nodeSelectors=[{"matchLabels": {"a b": ""}}]), "label selector"),
        (obj("BGPAdvertisement", aggregationLength=23), "prefix 24 in this pool"),
        (obj("BGPAdvertisement", aggregationLength=33), "invalid aggregation length"),
        (obj("BGPAdvertisement", communities=["70000:1"]), "invalid community"),
        (obj("BGPAdvertisement", localPref=7), "invalid local preference"),
        (peer(myASN=0), "missing local ASN"),
        (peer(peerAddress="router"), "invalid peerAddress"),
        (peer(holdTime="2s"), "invalid hold time"),
        (peer(peerASN=1, ebgpMultiHop=True), "ibgp peer"),
        (peer(), "already exists as old"),
    ],
)
def test_invalid_objects(new: Object, problem: str) -> None:
    stored = [pool("old", "10.0.0.0/24"), obj("BGPAdvertisement", "old"), peer(name="old")]
    with pytest.raises(ConfigError, match=problem):
        validate(new, stored, [{"metadata": {}}])


def test_an_update_does_not_overlap_its_former_self() -> None:
    validate(pool("a", "10.0.0.0/23"), [pool("a", "10.0.0.0/24"), pool("b", "10.0.2.0/24")], [])
    assert "spec.vrf" in "".join(warnings("BGPPeer", peer(vrf="red"), has_routers=True))
    assert not [*warnings("BGPPeer", peer(), has_routers=True)]


def test_the_config_map_of_old_releases_draws_a_warning() -> None:
    old = obj("ConfigMap", "config") | {"data": {"config": "address-pools: []"}}
    assert "create an IPAddressPool" in CONFIG_MAP.strategy.advise(old)[0]
    assert not CONFIG_MAP.strategy.advise(obj("ConfigMap", "config"))


def test_own_pools_replace_the_cluster_files() -> None:
    own, manual = pool("own", "10.0.0.0/32"), pool("manual", "10.1.0.0/24", autoAssign=False)
    assert choose([own], load_balancer(), "172.17.7.129") == "10.0.0.0"
    assert (
        choose([own], load_balancer(), a=load_balancer("10.0.0.0"))
        == "no available IPs in pool own"
    )
    assert choose([manual], load_balancer(), "172.17.7.140") == "172.17.7.140"
    assert (
        choose([manual], load_balancer(annotations={POOL_NAME: "manual"}), "172.17.7.140")
        == "10.1.0.0"
    )
    assert choose([manual], load_balancer(annotations={POOL_NAME: "x"})) == 'unknown pool "x"'
    assert (
        choose([own], load_balancer(annotations={REQUESTED_IPS: "172.17.7.150"})) == "172.17.7.150"
    )
    assert "not allowed in config" in choose(
        [own], load_balancer(annotations={REQUESTED_IPS: "10.5.0.0"})
    )
    inside = pool("inside", "172.17.7.129-172.17.7.131", autoAssign=False)
    assert choose([inside], load_balancer()) == "172.17.7.132"


def test_buggy_addresses_and_those_of_machines_are_skipped() -> None:
    careful = pool("a", "10.0.0.255-10.0.2.0", avoidBuggyIPs=True)
    assert choose([careful], load_balancer()) == "10.0.1.1"
    assert size_of(read_pool(careful), 4) == 254
    assert choose([pool("a", "10.9.0.0/24")], load_balancer()) == "10.9.0.1"


def test_reserved_pools_come_first_by_priority() -> None:
    team = [{"matchLabels": {"team": "a"}}]
    pools = [
        pool("a", "10.0.0.0/24"),
        pool("b", "10.0.1.0/24", serviceAllocation={"namespaces": ["default"]}),
        pool("c", "10.0.2.0/24", serviceAllocation={"priority": 9, "namespaceSelectors": team}),
        pool("d", "10.0.3.0/24", serviceAllocation={"priority": 1, "serviceSelectors": team}),
    ]
    assert [choose(pools[:n], load_balancer()) for n in (2, 4)] == ["10.0.1.0", "10.0.2.0"]
    assert "not compatible" in choose(pools, load_balancer(annotations={POOL_NAME: "d"}))


def test_sharing_needs_one_key_other_ports_and_the_same_backends() -> None:
    pools, first = (
        [pool("a", "10.0.0.0/24")],
        load_balancer("10.0.0.0", port=80, annotations={SHARING_KEY: "k"}),
    )
    local = {"externalTrafficPolicy": "Local"}
    assert (
        choose(pools, load_balancer(port=81, annotations={SHARING_KEY: "k"}), a=first) == "10.0.0.0"
    )
    for other in (
        load_balancer(port=80, annotations={SHARING_KEY: "k"}),
        load_balancer(port=81, annotations={SHARING_KEY: "other"}),
        load_balancer(port=81, annotations={SHARING_KEY: "k"}, **local),
        load_balancer(port=81),
    ):
        assert choose(pools, other, a=first) == "10.0.0.1"


def test_routes_and_peers() -> None:
    edge = [{"matchLabels": {"edge": "yes"}}]
    objects = [
        pool("a", "10.0.0.0/24"),
        obj("Community", communities=[{"name": "local", "value": "65535:65282"}]),
        obj("BGPAdvertisement", "a", localPref=100, communities=["local"]),
        obj("BGPAdvertisement", "b", aggregationLength=24, nodeSelectors=edge),
        peer(),
    ]
    config = read_config(objects, DEFAULTS)
    found = routes_of(config, load_balancer("10.0.0.5"), {"m"}, "n", {"edge": "yes"})
    assert [(str(each.prefix), each.local_pref, each.communities) for each in found] == [
        ("10.0.0.5/32", 100, ((65535, 65282),)),
        ("10.0.0.0/24", 0, ()),
    ]
    assert len(routes_of(config, load_balancer("10.0.0.5"), {"m"}, "n", {})) == 1
    assert not routes_of(config, load_balancer("172.17.7.129"), {"m"}, "n", {})
    routers = [Peer(ip, parse_ip(ip), 3, 4) for ip in ("10.0.0.1", "10.0.0.2")]
    assert [each.name for each in peers_of(config, {}, routers)] == ["new", "10.0.0.2"]


ONLY_6 = {"ipFamilies": ["IPv6"]}
REQUIRE = {"ipFamilies": ["IPv4", "IPv6"], "ipFamilyPolicy": "RequireDualStack"}
PREFER = {"ipFamilies": ["IPv6", "IPv4"], "ipFamilyPolicy": "PreferDualStack"}
FOUR, SIX = pool("a", "10.1.0.0/24"), pool("b", "fd00:6::/64", avoidBuggyIPs=True)
BOTH = pool("c", "10.2.0.0/24", "fd00:2::5-fd00:2::5")


@pytest.mark.parametrize(
    ("pools", "spec", "current", "expected"),
    [
        ([], REQUIRE, "", "172.17.7.129,fd00:1::1"),
        ([FOUR, SIX], ONLY_6, "", "fd00:6::"),
        ([FOUR], ONLY_6, "", "fd00:1::1"),
        ([FOUR, SIX], REQUIRE, "", "172.17.7.129,fd00:1::1"),
        ([FOUR, SIX, BOTH], REQUIRE, "", "10.2.0.0,fd00:2::5"),
        ([FOUR, SIX, BOTH], PREFER, "", "fd00:2::5,10.2.0.0"),
        ([FOUR, SIX], PREFER, "", "fd00:6::"),
        ([FOUR], PREFER, "", "10.1.0.0"),
        ([BOTH], PREFER, "10.2.0.9", "fd00:2::5,10.2.0.9"),
        ([FOUR, BOTH], PREFER, "10.1.0.9", "10.1.0.9"),
        ([FOUR, BOTH], REQUIRE, "10.1.0.9", "10.2.0.0,fd00:2::5"),
        ([BOTH], {}, "10.2.0.9,fd00:2::5", "10.2.0.9"),
        ([pool("d", "fd00:1::/65", autoAssign=False)], ONLY_6, "", "fd00:1:0:0:8000::"),
    ],
)
def test_each_family_gets_an_address_from_one_pool(
    pools: list[Object], spec: Object, current: str, expected: str
) -> None:
    assert choose(pools, load_balancer(**spec), current) == expected


def test_only_a_required_family_has_to_be_available() -> None:
    other = load_balancer("fd00:2::5")
    assert choose([BOTH], load_balancer(**PREFER), other=other) == "10.2.0.0"
    assert choose([BOTH], load_balancer(**REQUIRE), other=other) == "no available IPs in pool c"


@pytest.mark.parametrize(
    ("spec", "requested", "expected"),
    [
        (REQUIRE, "FD00:2::5, 10.2.0.7", "10.2.0.7,fd00:2::5"),
        (REQUIRE, "10.1.0.7,fd00:2::5", '["10.1.0.7" "fd00:2::5"] is not allowed in config'),
        (REQUIRE, "10.2.0.7", "does not match the ipFamily"),
        (REQUIRE, "10.2.0.7,10.2.0.8", "does not match the ipFamily"),
        ({}, "fd00:2::5", "does not match the ipFamily"),
    ],
)
def test_requested_addresses_match_the_families(
    spec: Object, requested: str, expected: str
) -> None:
    assert expected in choose(
        [FOUR, BOTH], load_balancer(annotations={REQUESTED_IPS: requested}, **spec)
    )
