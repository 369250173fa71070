"""How wrong kernel state is described, grouped, repaired and attributed to deeper obstacles."""

from __future__ import annotations

from typing import Any

import pytest

from podwire import Depth, Finding
from podwire.diagnosis.core.model.obstacle import Breaks, Obstacle
from podwire.diagnosis.core.routing.deviations import (
    describe,
    deviations_at,
    obstacle_for,
    sentence,
)
from podwire.diagnosis.core.routing.mismatches import mismatches
from podwire.diagnosis.core.views.places import place_at
from tests.support.diagnosis.evidence import (
    cluster,
    machine,
    mismatch,
    node,
    pod,
    pod_namespace,
    topology,
)
from tests.support.diagnosis.journal import commands
from tests.support.diagnosis.obstacles import facts, names, obstacle

WEB = pod("web", ip="10.244.0.5")
CHECK_LOG = "Check the daemon's settings and the node's log: podwire logs node-0"


def route_to(number: int, **fields: Any) -> dict[str, Any]:
    defaults = {"peer": f"node-{number}", "repair": f"add {number}"}
    return mismatch("route", f"10.244.{number}.0/24", **defaults | fields)


def mtu(found: int, **fields: Any) -> dict[str, Any]:
    return mismatch("device", "cni0", aspect="mtu", found=str(found), wanted="1450", **fields)


def find(*wrong: dict[str, Any], roots: Any = (), web: Any = WEB, **fields: Any) -> list[Obstacle]:
    state = node("node-0", mismatches=[*wrong], daemons={"flannel": "active"})
    return [*mismatches(cluster("node-1", state, objects=[web], **fields), roots)]


@pytest.mark.parametrize(
    ("deviation", "text"),
    [
        (route_to(1), "a lacks the route to 10.244.1.0/24"),
        (route_to(1, found="via x"), "a routes 10.244.1.0/24 wrongly (via x)"),
        (route_to(1, reason="no link"), "a lacks the route to 10.244.1.0/24 (no link)"),
        (mismatch("route", "::/0"), "a has no default route"),
        (mismatch("shadow", "0.0.0.0/0", found="x"), "On a, 'x' overrides the route to 0.0.0.0/0"),
        (mismatch("device", "v", aspect="master", found="x"), "a's v is not attached to empty"),
        (mismatch("future", "thing", found="x"), "a lacks flannel's thing"),
    ],
)
def test_a_sentence_distinguishes_missing_from_wrong(deviation: Any, text: str) -> None:
    assert sentence("a", deviation) == text


def test_a_missing_route_lies_between_the_node_and_its_peer() -> None:
    (found,) = find(route_to(1))
    assert facts(found) == {
        "kind": "route-mismatch",
        "depth": Depth.KERNEL,
        "cause": "node-0 lacks the route to 10.244.1.0/24, so it cannot reach the pods on node-1.",
        "remedy": "Repair it: podwire exec node-0 -- add 1",
        "node": "node-0",
        "peer": "node-1",
        "breaks": Breaks.PODS,
        "nodes": {"node-0"},
        "peers": {"node-1"},
    }
    assert found.deviations == [route_to(1)]


def test_the_routes_to_several_peers_are_one_finding() -> None:
    (found,) = find(route_to(1), route_to(2, repair=""))
    assert (found.finding.peer, found.peers) == ("", {"node-1", "node-2"})
    assert found.finding.effects == ("node-0 lacks the route to 10.244.2.0/24.",)
    assert found.finding.remedy == "Repair it: podwire exec node-0 -- add 1"


def test_mismatches_are_grouped_by_what_one_action_has_changed() -> None:
    assert len(find(route_to(1, peer=""), route_to(2, peer=""))) == 2
    assert len(find(route_to(1), mismatch("fdb", "m", peer="node-1"))) == 2
    shadows = [route_to(n, found=rule) | {"kind": "shadow"} for n, rule in enumerate("aab")]
    assert [len(each.deviations) for each in find(*shadows)] == [2, 1]


@pytest.mark.parametrize(("device", "is_its_route"), [("lo", True), ("eth0", False)])
def test_an_overriding_route_is_put_down_to_its_address(device: str, is_its_route: bool) -> None:
    shadow = mismatch("shadow", "10.244.1.0/24", found="10.244.1.0/25 dev lo", repair="del route")
    address = mismatch(
        "foreign-address", "10.244.1.0/25", found="10.244.1.2/25", device=device, repair="del addr"
    )
    state = node("node-0", mismatches=[shadow])
    state["namespaces"][0]["deviations"] = [address]
    (found,) = mismatches(cluster(state), ())
    assert ("stray address 10.244.1.2/25 on lo" in found.finding.cause) == is_its_route
    assert found.finding.remedy.endswith("del addr" if is_its_route else "del route")


def test_the_rules_of_kube_proxy_lead_a_flushed_table() -> None:
    own = mismatch("rules", "filter", wanted="chains", repair="flannel")
    proxy = mismatch("rules", "nat", wanted="chains", daemon="kube-proxy", repair="proxy")
    (found,) = find(own, proxy)
    assert found.finding.cause == (
        "node-0's table nat lacks kube-proxy's chains, so connections to Services fail there."
    )
    assert found.finding.remedy.endswith("-- proxy && podwire exec node-0 -- flannel")
    assert found.breaks == Breaks.SERVICES


def test_a_new_mac_address_explains_the_lost_neighbors_of_its_device() -> None:
    mac = mismatch("device", "vx", aspect="mac", found="b", wanted="a", repair="set")
    flushed = mismatch("neighbour", "10.244.1.0", device="vx", repair="add")
    others = flushed | {"device": "cni0"}, mismatch("fdb", "m", device="vx"), mtu(1400)
    found = find(mac, flushed, *others)
    assert [each.deviations for each in found] == [[mac, flushed], *([other] for other in others)]
    assert found[0].finding.remedy == "Repair it: podwire exec node-0 -- set"


@pytest.mark.parametrize(
    ("wrong", "breaks", "consequence"),
    [
        (mtu(1400), Breaks.NOTHING, "packets that fit only the larger MTU can be lost"),
        (mismatch("rules", "nat"), Breaks.NOTHING, "packets that depend on them are not forwarded"),
        (
            mismatch("device", "v", aspect="hairpin", pod="10.244.0.5"),
            Breaks.NOTHING,
            "the pod web cannot reach itself",
        ),
        (mismatch("sysctl", "net.bridge.bridge-nf-call-ip6tables"), Breaks.NOTHING, "replies"),
        (mismatch("route", "r", pod="10.244.0.5"), Breaks.NOTHING, "the pod web is unreachable"),
        (mismatch("route", "r", pod="10.244.0.9"), Breaks.NOTHING, "the pod 10.244.0.9 is"),
        (mismatch("sysctl", "x", daemon="kube-proxy"), Breaks.PODS, "its pods and those on other"),
    ],
)
def test_only_state_that_all_pods_need_breaks_their_traffic(
    wrong: Any, breaks: Breaks, consequence: str
) -> None:
    (found,) = find(wrong)
    assert found.finding.consequence.startswith(consequence)
    assert (found.breaks, found.finding.is_note) == (breaks, False)


def test_a_pod_is_named_by_an_address_of_the_other_ip_version() -> None:
    dual = pod("web", status={"podIPs": [{"ip": "10.244.0.5"}, {"ip": "fd00::5"}]})
    ranges = {4: ("", ""), 6: ("", "")}
    (found,) = find(mismatch("device", "v", aspect="down", pod="fd00::5"), web=dual, ranges=ranges)
    assert found.finding.consequence == "the pod web is unreachable"


def test_only_larger_mtus_are_a_note() -> None:
    assert [find(mtu(size))[0].finding.is_note for size in (1450, 1451)] == [False, True]
    assert not find(mtu(1500), mtu(1400))[0].finding.is_note


def test_a_restart_of_the_daemon_replaces_more_than_three_repairs() -> None:
    def commands(count: int, **fields: Any) -> list[str]:
        (found,) = find(*(route_to(number) | fields for number in range(1, count + 1)))
        return [part.partition(" -- ")[2] for part in found.finding.remedy.split(" && ")]

    assert commands(3) == ["add 1", "add 2", "add 3"]
    assert commands(4) == ["systemctl restart flannel"]
    assert commands(4, repair="all") == ["all"]
    assert commands(9, daemon="node") == [f"add {number}" for number in range(1, 9)]
    assert len(commands(4, kind="shadow")) == 4


def test_without_a_repair_a_pod_is_recreated() -> None:
    assert find(route_to(1, repair=""))[0].finding.remedy == CHECK_LOG
    veth = mismatch("device", "v", aspect="missing", pod="10.244.0.5")
    assert find(veth)[0].finding.remedy == (
        "Recreate the pod: kubectl get pod web -o json | kubectl replace --force -f -"
    )
    owned = pod("web", metadata={"ownerReferences": [{"kind": "ReplicaSet"}]})
    assert find(veth, web=owned)[0].finding.remedy == "Recreate the pod: kubectl delete pod web"


def test_a_starting_node_and_the_routing_of_a_router_are_not_examined() -> None:
    assert find(route_to(1), topology=topology(machine("node-0", state="starting"))) == []
    routing = [mismatch(kind, "x") for kind in ("sysctl", "route", "shadow")]
    (found,) = find(*routing, mtu(1400), topology=topology(machine("node-0", "router")))
    assert found.deviations == [mtu(1400)]


SETTING = {"depth": Depth.CONFIGURATION}


@pytest.mark.parametrize(
    ("ends", "fields", "wrong", "explains"),
    [
        (["node-0"], {"daemon": "flannel"}, route_to(1), True),
        (["node-1"], {"daemon": "flannel"}, route_to(1), False),
        (["node-0"], {"daemon": "kubelet", **SETTING}, route_to(1, reason="x"), False),
        (["node-0"], {"kind": "nic-down"}, route_to(1), True),
        (["node-0"], {"kind": "nic-address"}, route_to(1), True),
        (["node-0"], {"kind": "nic-down"}, mtu(1400), False),
        (["node-1", "node-0"], {"kind": "nic-down"}, route_to(1), False),
        (["node-1", "node-0"], SETTING, route_to(1, reason="x"), True),
        (["node-0"], SETTING, route_to(1), False),
        (["node-0"], {**SETTING, "pods": frozenset([("a", "b")])}, route_to(1, reason="x"), False),
        (["node-0"], {}, route_to(1, reason="x"), False),
    ],
)
def test_a_mismatch_is_an_effect_of_what_keeps_its_daemon_from_installing_it(
    ends: list[str], fields: dict[str, Any], wrong: Any, explains: bool
) -> None:
    root = obstacle(*ends, **fields)
    assert len(find(wrong, roots=[root])) == (0 if explains else 1)
    assert root.deviations == ([wrong] if explains else [])
    assert root.finding.effects == ((f"{sentence('node-0', wrong)}.",) if explains else ())


def test_a_hung_daemon_whose_rules_are_gone_is_also_restarted() -> None:
    def restarts(kind: str, *wrong: Any) -> int:
        root = obstacle("node-0", kind=kind, daemon="flannel")
        assert find(*wrong, roots=[root]) == []
        return root.finding.remedy.count("systemctl restart flannel")

    rules = [mismatch("rules", table, daemon="flannel") for table in ("filter", "nat")]
    assert restarts("daemon-hung", *rules) == 1
    assert restarts("daemon-hung", route_to(1)) == 0
    assert restarts("daemon-stopped", *rules) == 0


def test_what_the_machine_itself_wants_is_not_an_effect_of_its_interface() -> None:
    root, wrong = obstacle("node-0", kind="nic-down"), mtu(1400, daemon="node")
    assert find(wrong, roots=[root]) == []
    assert (root.deviations, root.finding.effects) == ([wrong], ())


def described(deviation: Any, netns: str = "root", so: str = "", count: int = 1) -> Finding:
    """Describe a deviation on node-0, which the root namespaces of ``count`` nodes have."""
    root = {"deviations": [deviation]}
    states = [node(name, root=root, pods=[pod_namespace(WEB)]) for name in names(count)]
    evidence = cluster(*states, "healthy", objects=[WEB])
    return describe(place_at(evidence, "node-0", netns), deviation, evidence, so)


@pytest.mark.parametrize(
    ("deviation", "netns", "kind", "consequence"),
    [
        (mismatch("sysctl", "net.ipv4.conf.all.rp_filter"), "root", "rp-filter", ""),
        (mismatch("sysctl", "net.other"), "root", "sysctl-mismatch", ""),
        (route_to(1), "root", "route-missing", ""),
        (mismatch("route", "::/0"), "root", "no-default-route", "it reaches nothing outside its"),
        (mismatch("route", "::/0"), "cni-web", "route-missing", "it reaches nothing outside its"),
        (mtu(1400), "root", "mtu", "packets over 1400 bytes can be lost while small ones pass"),
        (mtu(1500), "root", "mtu", "packets over 1450 bytes can be lost while small ones pass"),
        (mtu(1000, reason="IPv6 is off"), "root", "address-missing", ""),
    ],
)
def test_a_deviation_has_a_kind_and_a_default_consequence(
    deviation: Any, netns: str, kind: str, consequence: str
) -> None:
    finding = described(deviation, netns)
    assert (finding.kind, finding.depth) == (kind, Depth.KERNEL)
    assert finding.consequence.startswith(consequence)
    assert bool(finding.consequence) == bool(consequence)
    assert described(deviation, netns, so="web fails").consequence == "web fails"


def test_a_repair_covers_up_to_eight_machines_with_the_same_deviation_but_not_from_a_pod() -> None:
    finding = described(route_to(1), count=9)
    commands = " && ".join(f"podwire exec {name} -- add 1" for name in names(8))
    assert finding.remedy == f"Repair it: {commands}"
    assert finding.effects == tuple(f"{sentence(name, route_to(1))}." for name in names(8, start=1))
    in_pod = described(route_to(1), "cni-web", count=2)
    assert in_pod.remedy == "Repair it: podwire exec node-0 -- ip netns exec cni-web add 1"
    assert in_pod.effects == ()
    assert described(route_to(1, repair="")).remedy == CHECK_LOG


def test_the_daemons_mismatches_belong_to_the_root_namespace() -> None:
    pods = [pod_namespace(WEB, deviations=[route_to(3)])]
    state = node("node-0", mismatches=[route_to(1)], root={"deviations": [route_to(2)]}, pods=pods)
    evidence = cluster(state)
    assert deviations_at(place_at(evidence, "node-0"), evidence) == [route_to(1), route_to(2)]
    assert deviations_at(place_at(evidence, "node-0", "cni-web"), evidence) == [route_to(3)]


GONE = mismatch("device", "veth", aspect="missing", pod="10.244.0.5")


@pytest.mark.parametrize(
    ("netns", "deviation", "known", "is_same"),
    [
        ("root", route_to(1), route_to(1), True),
        ("root", route_to(1), route_to(2, repair="add 1"), False),
        ("root", route_to(1), mismatch("shadow", "x", repair="add 1"), True),
        ("root", route_to(1), mismatch("shadow", "x", repair="other"), False),
        ("cni-web", GONE | {"subject": "eth0"}, GONE, True),
        ("cni-web", GONE, GONE | {"pod": "10.244.0.6"}, False),
        ("cni-web", GONE, GONE | {"aspect": "down"}, False),
        ("cni-web", GONE | {"aspect": "down"}, GONE | {"aspect": "down"}, False),
    ],
)
def test_an_obstacle_at_the_node_covers_the_same_fault_seen_from_elsewhere(
    netns: str, deviation: Any, known: Any, is_same: bool
) -> None:
    place = place_at(cluster(node("node-0", pods=[pod_namespace(WEB)])), "node-0", netns)
    elsewhere = obstacle("node-1", deviations=[known])
    for root in (
        obstacle("node-0", deviations=[known]),
        obstacle("x", "node-0", deviations=[known]),
    ):
        assert obstacle_for(place, deviation, [elsewhere, root]) is (root if is_same else None)


def test_a_missing_ip_rule_is_named_and_restored_as_the_user_had_moved_it():
    default, moved, other = "0: from all lookup local", "100: from all lookup local", "9: lookup 7"
    values = (("", moved), (default, ""), ("", other), (moved, ""), (other, ""))
    evidence = cluster(node("node-0") | commands("ip-rule", "0.0.0.0/0", *values))
    missing = mismatch("ip-rule", "0.0.0.0/0", wanted=default, found="")
    finding = describe(place_at(evidence, "node-0"), missing, evidence)
    assert finding.cause == f"node-0 lacks the ip rule '{moved}'."
    assert finding.remedy == "Repair it: podwire exec node-0 -- undo 3"
