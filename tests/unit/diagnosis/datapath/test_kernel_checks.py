"""The state of a kernel shows some faults without a probe; harmless changes are not reported."""

from __future__ import annotations

import pytest

from podwire.diagnosis.core.datapath.checks import check_kernels, explain_anomaly
from podwire.diagnosis.core.model.attempt import Client, Lookup
from podwire.diagnosis.core.model.finding import Depth, FindingKind, Subject
from podwire.emulator.net.faults import Impairment, LinkFault, ProcessFault, Target, machines
from podwire.emulator.net.topology import ActiveFault
from tests.support.diagnosis import evidence as build
from tests.support.diagnosis.evidence import mismatch
from tests.support.diagnosis.packets import (
    CLIENT_IP,
    NODE_0,
    NODE_0_IP,
    NODE_1,
    NODE_1_IP,
    NODE_2,
    WEB,
    WEB_IP,
    attempt,
    deviating,
    exchange,
    lost,
    scene,
)

IN_WEB = "podwire exec node-1 -- ip netns exec cni-web"
ON_NODE_0 = "podwire exec node-0 --"


def check(*changes, **fields):
    return check_kernels(scene(*changes, **fields))


def kinds(*changes, **fields):
    return [finding.kind for finding in check(*changes, **fields)]


def test_a_healthy_cluster_has_no_findings():
    assert check() == []


def test_a_qdisc_is_reported_only_if_clients_would_notice_it():
    (finding,) = check((WEB, "eth0", {"qdisc_effect": "loses 30 %", "qdisc_impairs": True}))
    assert (finding.kind, finding.depth) == (FindingKind.QDISC, Depth.LINK)
    assert finding.cause == "A qdisc that tc added to eth0 of pod web loses 30 %."
    assert finding.remedy == f"Remove it: {IN_WEB} tc qdisc del dev eth0 root"
    assert check((WEB, "eth0", {"qdisc_effect": "delays by 1 ms"})) == []
    assert check((WEB, "eth0", {"qdisc_impairs": True})) == []


@pytest.mark.parametrize(("limit", "raised"), [(1, 131072), (100000, 200000)])
def test_a_full_conntrack_table_gets_an_ample_limit_from_its_node(limit, raised):
    (finding,) = check((WEB, {"conntrack_max": limit, "conntrack_count": limit}))
    assert (
        finding.problem == f"The conntrack table of pod web is full (nf_conntrack_max is {limit})"
    )
    assert finding.remedy == (
        f"Raise the limit: podwire exec node-1 -- sysctl -w net.netfilter.nf_conntrack_max={raised}"
    )


@pytest.mark.parametrize(("count", "limit"), [(9, 10), (9, 0)])
def test_a_conntrack_table_with_room_or_without_a_limit_is_not_full(count, limit):
    assert check((WEB, {"conntrack_max": limit, "conntrack_count": count})) == []


def test_of_filtered_traffic_only_neighbor_discovery_is_a_fault():
    other = {"kind": "dns", "rule": "other", "repair": ""}
    discovery = {"kind": "ndp", "rule": "-P INPUT DROP", "repair": "ip6tables -P INPUT ACCEPT"}
    assert check((WEB, {"filtered": [other]})) == []
    (finding,) = check((WEB, {"filtered": [other, discovery]}))
    assert (finding.kind, finding.depth) == (FindingKind.NDP_FILTERED, Depth.FIREWALL)
    assert "drops ICMPv6 neighbor discovery by '-P INPUT DROP'" in finding.cause
    assert finding.remedy.endswith(f": {IN_WEB} ip6tables -P INPUT ACCEPT")


# Deviations

DOWN = mismatch("device", "eth0", aspect="down", found="down")
SMALL_MTU = mismatch("device", "eth0", aspect="mtu", wanted="1500", found="1400")
HARMFUL_SYSCTL = mismatch("sysctl", "net.x", found="1", reason="it harms")


@pytest.mark.parametrize(
    ("deviation", "kind"),
    [
        (mismatch("device", "eth0", aspect="missing"), FindingKind.DEVICE_MISSING),
        (DOWN, FindingKind.DEVICE_DOWN),
        (mismatch("address", "eth0", wanted=WEB_IP), FindingKind.ADDRESS_MISSING),
        (mismatch("route", "0.0.0.0/0"), FindingKind.ROUTE_MISSING),
    ],
)
def test_something_lost_is_reported_without_what_its_repair_restores(deviation, kind):
    assert kinds(deviating(WEB, deviation, SMALL_MTU)) == [kind]


def test_other_deviations_are_reported_only_if_they_harm_in_any_case():
    harmless = (
        mismatch("route", "0.0.0.0/0", found="via 10.244.1.2"),
        mismatch("sysctl", "net.y", found="1"),
        mismatch("neighbour", "10.244.1.1"),
    )
    found = kinds(deviating(WEB, *harmless, SMALL_MTU, HARMFUL_SYSCTL))
    assert found == [FindingKind.MTU, FindingKind.SYSCTL_MISMATCH]


def test_a_larger_mtu_is_only_a_note():
    findings = check(deviating(WEB, SMALL_MTU, SMALL_MTU | {"found": "9000"}))
    assert [finding.is_note for finding in findings] == [False, True]


def test_a_deviation_that_an_obstacle_reports_is_not_repeated():
    veth = mismatch("device", "veth-web", aspect="missing", pod=WEB_IP)
    inner = mismatch("device", "eth0", aspect="missing")
    assert check(("node-1", {"mismatches": [veth]}), deviating(WEB, inner)) == []


def test_a_terminating_pod_and_a_starting_node_may_be_incomplete():
    metadata = {"deletionTimestamp": "now"}
    terminating = build.pod("web", node="node-1", ip=WEB_IP, metadata=metadata)
    assert check(deviating(WEB, DOWN), objects=(terminating,)) == []
    starting = build.topology(build.machine("node-1", state="starting"))
    assert check(deviating(WEB, DOWN), topology=starting) == []


@pytest.mark.parametrize(
    ("fields", "drops", "is_reported"),
    [
        ({}, {"martian": 1}, True),
        ({}, {"no_route": 1}, False),
        ({"device": "eth0"}, {"martian": 1}, False),
        ({"device": "gone"}, {"martian": 1}, False),
        ({"subject": f"{CLIENT_IP}/32"}, {"martian": 1}, False),
        ({"subject": "10.9.9.9/32"}, {"martian": 1}, False),
        ({"kind": "foreign-address"}, {"martian": 1}, False),
    ],
)
def test_a_route_to_the_bridge_for_a_remote_address_makes_rp_filter_drop(
    fields, drops, is_reported
):
    stray = mismatch("foreign-route", f"{WEB_IP}/32", found="dev cni0", device="cni0") | fields
    found = kinds(deviating(NODE_0, stray, SMALL_MTU), (NODE_0, {"drops": drops}))
    assert found == ([FindingKind.RP_FILTER] if is_reported else []) + [FindingKind.MTU]


# Duplicate addresses


def also_has(place, address, device="eth0", **fields):
    own = f"{build.node_ip(place[0])}/24"
    return place, device, {"addresses": [own, f"{address}/32"], **fields}


@pytest.mark.parametrize(
    ("changes", "owners", "address", "intruder"),
    [
        ([also_has(NODE_0, NODE_1_IP)], "node-0 and node-1", NODE_1_IP, "node-0"),
        ([also_has(NODE_1, NODE_0_IP)], "node-0 and node-1", NODE_0_IP, "node-1"),
        (
            [also_has(NODE_0, "10.9.9.9"), also_has(NODE_2, "10.9.9.9")],
            "node-0 and node-2",
            "10.9.9.9",
            "node-2",
        ),
    ],
)
def test_a_duplicate_address_is_removed_from_a_machine_that_does_not_own_it(
    changes, owners, address, intruder
):
    (finding,) = check(*changes)
    assert finding.cause == (
        f"{owners} have the same address {address}, "
        "so clients reach the one whose ARP reply they accepted."
    )
    removal = f"podwire exec {intruder} -- ip addr del {address}/32 dev eth0"
    assert finding.remedy == f"Keep it on one machine: {removal}"


def test_an_address_is_no_duplicate_on_a_nic_that_is_down_or_on_another_device():
    assert check(also_has(NODE_0, NODE_1_IP, up=False), also_has(NODE_2, NODE_1_IP, "cni0")) == []


# Injected faults

SHOP = Target("deployment", "web", "shop")
PODS = (("shop/web-1", "10.244.2.7"), ("default/web-2", "10.244.2.8"))


def with_faults(*faults):
    return check(topology=build.topology(faults=faults))


def test_an_impaired_link_of_running_pods_is_reported_once():
    fault = LinkFault((SHOP,), impairment=Impairment(loss=30))
    others = ActiveFault(fault), ActiveFault(LinkFault(machines("node-0")), PODS)
    (finding,) = with_faults(*others, ActiveFault(fault, PODS), ActiveFault(fault, PODS))
    assert finding.cause == "The link shop/web ↔ all others loses 30 % of packets."
    assert (finding.kind, finding.subject) == (FindingKind.LINK, Subject("Pod", "web-1", "shop"))
    assert with_faults(*others) == []


def test_each_pod_with_an_injected_fault_is_reported():
    fault = ProcessFault("hang", program="pod", pods=SHOP)
    findings = with_faults(
        ActiveFault(ProcessFault("hang", "node-0"), PODS), ActiveFault(fault, PODS)
    )
    assert [(finding.cause, finding.subject.name) for finding in findings] == [
        ("Pod shop/web-1 has an injected fault: shop/deployment/web hangs.", "web-1"),
        ("Pod web-2 has an injected fault: shop/deployment/web hangs.", "web-2"),
    ]
    assert findings[0].remedy == "podwire heal shop/deployment/web"


# Anomalies


def anomaly(kind, **fields):
    defaults = {"source": CLIENT_IP, "destination": WEB_IP, "port": 80, "counter": "n=2"}
    return {"kind": kind, "culprit": "", **defaults, **fields}


@pytest.mark.parametrize(
    ("recorded", "cause", "remedy"),
    [
        (anomaly("dns-race"), "DNS queries of pod client in a race (n=2), so", "single-request"),
        (anomaly("dns-race", source="10.9.9.9"), "DNS queries of 10.9.9.9 in", "single-request"),
        (anomaly("snat-race"), "drops SYNs to 10.244.1.5:80", "--random-fully to the NAT rule;"),
        (anomaly("snat-race", culprit="-j X"), "source port (n=2).", "--random-fully to '-j X';"),
        (anomaly("invalid-reset"), "from 10.244.1.5:80 untranslated", "tcp_be_liberal=1"),
        (anomaly("nat-exhausted"), "has no free source port", f"{ON_NODE_0} iptables -t nat -S"),
        (anomaly("vxlan-checksum", culprit="vx"), "offload on vx", f"{ON_NODE_0} ethtool -K vx"),
    ],
)
def test_each_anomaly_has_its_own_cause_and_remedy(recorded, cause, remedy):
    (finding,) = check((NODE_0, {"anomalies": [recorded]}))
    assert finding.kind == recorded["kind"].replace("vxlan", "bad")
    assert cause in finding.cause
    assert remedy in finding.remedy


def explained(recorded, *exchanges, **fields):
    evidence = scene((NODE_0, {"anomalies": [anomaly("snat-race"), recorded]}))
    finding = explain_anomaly(attempt(*exchanges, **fields), evidence)
    return finding and finding.kind


def test_a_dns_race_explains_a_lookup_of_that_client_that_succeeded_after_a_retry():
    race, slow = anomaly("dns-race"), Lookup("web", "dns", duration_s=1.0)
    assert explained(race, exchange(), lookup=slow) == FindingKind.DNS_RACE
    assert explained(race, exchange(), lookup=Lookup("web", "dns", duration_s=0.99)) is None
    assert explained(race, exchange()) is None
    assert explained(race, lost(), lookup=slow) is None
    assert explained(race | {"source": WEB_IP}, exchange(), lookup=slow) is None
    assert explained(race, lookup=slow, client=Client("x", "gone", CLIENT_IP)) is None


@pytest.mark.parametrize(
    ("exchanges", "is_explained"),
    [
        ([exchange()], True),
        ([exchange(), lost(purpose="request")], True),
        ([lost(purpose="request"), lost()], False),
        ([lost(purpose="request", http_status=500)], False),
        ([exchange(port=81)], False),
    ],
)
def test_a_reset_explains_only_open_connections_to_that_destination(exchanges, is_explained):
    expected = FindingKind.INVALID_RESET if is_explained else None
    assert explained(anomaly("invalid-reset"), *exchanges) == expected
