"""The device, routes and iptables rules that flannel derives, and the steps to reach them."""

from __future__ import annotations

from dataclasses import replace

from podwire.agents.flannel.core import backend
from podwire.agents.flannel.core.backend import ExternalInterface, NetworkState, RouteVia, VxlanLink
from podwire.agents.flannel.core.config import BackendConfig
from podwire.agents.flannel.core.lease import Lease, LeaseAttrs, format_vxlan_data
from podwire.agents.flannel.core.rules import RuleSet, forward_rules, masquerade_rules
from podwire.emulator.base.eras import COREOS_2017, MODERN
from podwire.emulator.net.addr import Prefix, parse_ip

P = Prefix.parse_any
NIC = ExternalInterface("eth0", parse_ip("172.17.4.1"), P("172.17.4.0/24"), mtu=1500)
NEAR, FAR = parse_ip("172.17.4.2"), parse_ip("172.17.5.2")
NETWORK, OWN = P("10.2.0.0/16"), P("10.2.1.0/24")
MAC, OTHER_MAC = bytes.fromhex("020000000001"), bytes.fromhex("020000000002")
VXLAN = BackendConfig("vxlan")
LINK = VxlanLink("flannel.1", 1, 8472, NIC.ip, "eth0", learning=False, mtu=1450)


def lease(subnet: str, public_ip: int = NEAR, kind: str = "vxlan", data: str = "") -> Lease:
    return Lease(P(subnet), LeaseAttrs(public_ip, kind, data or format_vxlan_data(1, MAC)))


def test_the_mtu_leaves_space_for_the_headers_of_the_tunnel() -> None:
    assert backend.desired_link(VXLAN, NIC) == LINK
    for version, configured, mtu in [(4, 1400, 1350), (6, 0, 1430), (6, 1400, 1350)]:
        assert backend.desired_link(replace(VXLAN, version=version, mtu=configured), NIC).mtu == mtu
    host_gw = BackendConfig("host-gw", mtu=1400)
    assert (backend.backend_mtu(host_gw, NIC), backend.desired_link(host_gw, NIC)) == (1500, None)


def test_an_unusable_lease_is_logged_and_does_not_hide_later_ones() -> None:
    leases = [
        lease("10.2.0.0/16"),
        lease("10.3.0.0/24"),
        lease("10.2.2.0/24", kind="udp"),
        lease("10.2.3.0/24", kind="udp")._replace(ipv6=P("fd00::/64")),
        lease("10.2.4.0/24", data="[]"),
        lease("10.2.5.0/24", NEAR),
        lease("10.2.6.0/24", FAR),
    ]
    plan = backend.desired_state(replace(VXLAN, direct_routing=True), NIC, OWN, leases, NETWORK)
    assert plan.ignored == (
        "ignoring subnet 10.2.0.0/16: it is outside 10.2.0.0/16",
        "ignoring subnet 10.3.0.0/24: it is outside 10.2.0.0/16",
        "ignoring non-vxlan v4Subnet(10.2.2.0/24) v6Subnet(::/0): type=udp",
        "ignoring non-vxlan v4Subnet(10.2.3.0/24) v6Subnet(fd00::/64): type=udp",
        "error decoding subnet lease JSON of 10.2.4.0/24: BackendData of a vxlan lease is not a"
        " JSON object",
    )
    gateway = parse_ip("10.2.6.0")
    routes = {
        P("10.2.5.0/24"): RouteVia(NEAR, "eth0", onlink=False),
        P("10.2.6.0/24"): RouteVia(gateway, "flannel.1", onlink=True),
    }
    assert plan.state == NetworkState(LINK, (P("10.2.1.0/32"),), {gateway: MAC}, {MAC: FAR}, routes)


def test_the_ipv6_instance_logs_a_foreign_lease_with_its_own_subnet() -> None:
    leases = [lease("fd00:0:0:2::/64", kind="udp")]
    plan = backend.desired_state(replace(VXLAN, version=6), NIC, OWN, leases, P("fd00::/56"))
    assert plan.ignored == (
        "ignoring non-vxlan v4Subnet(0.0.0.0/0) v6Subnet(fd00:0:0:2::/64): type=udp",
    )


def test_host_gw_routes_only_to_its_own_kind_on_the_same_segment() -> None:
    leases = [
        lease("10.2.2.0/24"),
        lease("10.2.3.0/24", FAR, "host-gw"),
        lease("10.2.4.0/24", NEAR, "host-gw"),
    ]
    plan = backend.desired_state(BackendConfig("host-gw"), NIC, OWN, leases)
    assert plan.state.routes == {P("10.2.4.0/24"): RouteVia(NEAR, "eth0", onlink=False)}
    assert plan.ignored == (
        "Ignoring non-host-gw subnet: type=vxlan",
        "Error adding route to {Ifindex: 2 Dst: 10.2.3.0/24 Src: <nil> Gw: 172.17.5.2 Flags: []"
        " Table: 0 Realm: 0}: network is unreachable",
    )


def test_removals_precede_additions_and_a_route_follows_its_neighbor() -> None:
    old, new, dev = P("10.2.2.0/24"), P("10.2.3.0/24"), "flannel.1"
    old_route, new_route = RouteVia(2, dev, onlink=True), RouteVia(3, dev, onlink=True)
    observed = NetworkState(LINK, (old,), {2: MAC}, {MAC: NEAR}, {old: old_route})
    desired = NetworkState(LINK, (new,), {3: OTHER_MAC}, {OTHER_MAC: FAR}, {new: new_route})
    actions = backend.reconcile(desired, observed)
    assert [(type(action).__name__, *action) for action in actions] == [
        ("AddrDel", dev, old),
        ("AddrAdd", dev, new),
        ("RouteDel", old, old_route),
        ("NeighDel", dev, 2),
        ("FdbDel", dev, MAC),
        ("NeighReplace", dev, 3, OTHER_MAC),
        ("FdbReplace", dev, OTHER_MAC, FAR),
        ("RouteReplace", new, new_route),
    ]


def test_a_replaced_device_takes_only_its_own_routes_with_it() -> None:
    plain = RouteVia(NEAR, "eth0", onlink=False)
    routes = {P("10.2.2.0/24"): RouteVia(2, "flannel.1", onlink=True), P("10.2.3.0/24"): plain}
    observed = NetworkState(LINK._replace(port=4789), (), {}, {}, routes)
    assert backend.reconcile(NetworkState(LINK, (), {}, {}, {}), observed) == [
        backend.LinkDel("flannel.1"),
        backend.LinkAdd(LINK),
        backend.RouteDel(P("10.2.3.0/24"), plain),
    ]
    assert backend.link_actions(None, LINK) == []


def test_the_restore_text_rewrites_the_chain_and_adds_only_missing_jumps() -> None:
    rules = RuleSet("nat", "OWN", ("-j A", "-j B"), (("INPUT", "-j OWN"), ("OUTPUT", "-j OWN")))
    present = {("nat", "INPUT"): ["-j OWN"], ("nat", "OUTPUT"): ["-j OTHER"]}
    missing = rules.missing_jumps(lambda table, chain: present[table, chain])
    assert rules.restore_text(missing) == (
        "*nat\n:OWN - [0:0]\n-A OWN -j A\n-A OWN -j B\n-A OUTPUT -j OWN\nCOMMIT\n"
    )


def test_flannel_of_2017_masquerades_in_postrouting_itself() -> None:
    rules = masquerade_rules(NETWORK, OWN, COREOS_2017.flannel)
    assert rules.restore_text(rules.jumps).splitlines() == [
        "*nat",
        "-A POSTROUTING -s 10.2.0.0/16 -d 10.2.0.0/16 -j RETURN",
        "-A POSTROUTING -s 10.2.0.0/16 ! -d 224.0.0.0/4 -j MASQUERADE",
        "-A POSTROUTING ! -s 10.2.0.0/16 -d 10.2.0.0/16 -j MASQUERADE",
        "COMMIT",
    ]


def test_masquerading_spares_the_multicast_range_of_the_family() -> None:
    rule = '-s fd00::/56 ! -d ff00::/8 -m comment --comment "flanneld masq" -j MASQUERADE'
    network, own = P("fd00::/56"), P("fd00::/64")
    assert f"{rule} --random-fully" in masquerade_rules(network, own).rules
    older = MODERN.flannel._replace(has_random_fully=False)
    assert rule in masquerade_rules(network, own, older).rules


def test_forwarding_is_accepted_from_and_to_the_pod_network() -> None:
    comment = '-m comment --comment "flanneld forward"'
    assert forward_rules(NETWORK) == RuleSet(
        "filter",
        "FLANNEL-FWD",
        (f"-s 10.2.0.0/16 {comment} -j ACCEPT", f"-d 10.2.0.0/16 {comment} -j ACCEPT"),
        (("FORWARD", f"{comment} -j FLANNEL-FWD"),),
    )
