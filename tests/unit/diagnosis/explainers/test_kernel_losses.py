"""Lost and delayed packets are explained by the reason of their drop, or by a qdisc or a link."""

from __future__ import annotations

from itertools import pairwise

import pytest

from podwire.diagnosis.core.explainers.kernel_losses import (
    explain_duplicate,
    explain_loss,
    explain_stopped,
)
from podwire.diagnosis.core.model.finding import Depth, FindingKind
from podwire.emulator.net.faults import Impairment, LinkFault, ProcessFault, Target, machines
from podwire.emulator.net.topology import ActiveFault
from tests.support.diagnosis import evidence as build
from tests.support.diagnosis.evidence import impaired_link, mismatch
from tests.support.diagnosis.journal import commands, journal
from tests.support.diagnosis.packets import (
    CLIENT,
    CLIENT_IP,
    IPIP,
    NODE_0,
    NODE_1,
    NODE_1_IP,
    NODE_2,
    REPLY,
    REPLY_TO_NODE_1,
    REQUEST,
    ROUTED_BY_NODE_0,
    SERVICE_IP,
    SYN_ACK,
    TO_NODE_0,
    TO_NODE_1,
    TO_WIRE,
    VXLAN,
    WEB,
    WEB_IP,
    as_reply,
    attempt,
    changed,
    cut_between_nodes,
    deviating,
    drop,
    exchange,
    filtered,
    header,
    lost,
    mac,
    rule,
    scene,
    step,
    unresolved,
)

WORKS = exchange(*REQUEST, *REPLY)
SLOW = exchange(*REQUEST, *REPLY, round_trip_s=0.05)
ON_NODE_0 = "podwire exec node-0 --"


def ending(*steps, **fields):
    return lost(*TO_NODE_0, *steps, **fields)


def explain(failed, *changes, **fields):
    return explain_loss(attempt(failed), scene(*changes, **fields))


def kind_of(finding):
    return finding and finding.kind


def test_an_attempt_without_a_known_fault_is_not_explained():
    for probe in (WORKS, SLOW, lost(*TO_WIRE), lost(result="not-sent")):
        assert explain(probe) is None
        assert explain_stopped(attempt(probe), scene()) is None


@pytest.mark.parametrize(
    ("exchanges", "is_blamed"),
    [
        ([lost()], True),
        ([lost(address=SERVICE_IP, endpoint=WEB_IP)], True),
        ([exchange(), lost(address=SERVICE_IP), lost(address=SERVICE_IP, purpose="request")], True),
        ([exchange(), lost(address=SERVICE_IP)], False),
        ([exchange(purpose="request")], False),
        ([lost(purpose="lookup")], False),
    ],
)
def test_a_frozen_pod_is_blamed_if_it_can_have_got_the_failed_probe(exchanges, is_blamed):
    fault = ProcessFault("hang", program="pod", pods=Target("pod", "web", "default"))
    evidence = scene(
        topology=build.topology(faults=(ActiveFault(fault, (("default/web", WEB_IP),)),))
    )
    expected = FindingKind.POD_FAULT if is_blamed else None
    assert kind_of(explain_loss(attempt(*exchanges), evidence)) == expected


@pytest.mark.parametrize(
    ("end", "kind"),
    [
        (drop(NODE_0, "other", origin="snat-race"), FindingKind.SNAT_RACE),
        (drop(NODE_0, "nat_exhausted"), FindingKind.NAT_EXHAUSTED),
    ],
)
def test_a_failed_translation_is_explained_by_the_anomaly_that_the_node_recorded(end, kind):
    fields = {"destination": WEB_IP, "port": 80, "counter": "", "culprit": ""}
    anomalies = [
        {"kind": name, **fields} for name in ("invalid-reset", "nat-exhausted", "snat-race")
    ]
    assert explain(ending(end), (NODE_0, {"anomalies": anomalies})).kind == kind
    assert explain(ending(end)) is None


@pytest.mark.parametrize(
    ("end", "cause", "peer"),
    [
        (
            drop(NODE_0, "link_broken", note="a ↔ b is cut (podwire heal)", origin="link-fault"),
            "The link a ↔ b is cut, so the request is lost at node-0.",
            "node-1",
        ),
        (
            drop(NODE_0, "link_broken", note="x hangs", direction="reply", header=SYN_ACK),
            "x hangs, so the reply is lost at node-0.",
            "",
        ),
        (unresolved(note="x hangs"), "x hangs, so the request is lost at node-0.", "node-1"),
    ],
)
def test_an_injected_fault_is_named_by_the_note_of_the_last_step(end, cause, peer):
    finding = explain(ending(end))
    assert (finding.kind, finding.cause, finding.peer) == (FindingKind.LINK, cause, peer)


def test_a_note_on_a_route_and_a_silent_neighbor_name_no_fault():
    assert explain(ending(step(NODE_0, "route", note="a detour"))) is None
    assert explain(ending(unresolved())) is None


def test_a_bad_checksum_is_blamed_on_the_last_vxlan_device_that_wrapped_the_packet():
    first, last = step(NODE_0, "encap", device="a"), step(NODE_2, "encap", device="b")
    bad = drop(NODE_1, "bad_checksum", outer=VXLAN)
    finding = explain(ending(first, last, step(NODE_1, "receive"), bad))
    assert (finding.kind, finding.node) == (FindingKind.BAD_CHECKSUM, "node-2")
    assert finding.remedy.endswith("ethtool -K b tx-checksum-ip-generic off")
    for steps in (
        [bad],
        [last, bad | {"outer": IPIP}],
        [last, bad | {"outer": None}],
        [last | {"node": "gone"}, bad],
    ):
        assert explain(ending(*steps)) is None


def test_a_closed_port_on_the_loopback_address_is_the_client_itself():
    closed = drop(CLIENT, "no_socket", header=header(dst="127.0.0.1"))
    finding = explain(lost(closed, address="127.0.0.1"))
    assert (finding.kind, finding.depth) == (FindingKind.NO_LISTENER, Depth.WORKLOAD)
    assert finding.problem == (
        "Nothing listens on TCP port 80 in pod client; 127.0.0.1 is the client itself"
    )
    reply = closed | {"direction": "reply", "header": header("127.0.0.1", "127.0.0.1")}
    assert explain(lost(reply, address="127.0.0.1")) is None
    assert explain(lost(*REQUEST, drop(WEB, "no_socket"))) is None


def test_a_reply_from_another_address_than_the_dialed_one_has_missed_its_translation():
    steps = [*REQUEST, *REPLY]
    (end,) = as_reply(drop(CLIENT, "no_socket"))
    finding = explain(lost(*steps, end, address=SERVICE_IP))
    assert finding.kind == FindingKind.UNTRANSLATED_REPLY
    assert "reaches pod client from 10.244.1.5 instead of 10.96.0.20" in finding.cause
    assert explain(lost(*steps, end)) is None
    assert explain(lost(*steps, end | {"outer": VXLAN}, address=SERVICE_IP)) is None


def test_an_obstacle_between_the_nodes_explains_only_a_packet_in_transit():
    of_request = explain(lost(*TO_WIRE), cut_between_nodes())
    assert of_request.kind == FindingKind.LINK_CUT
    assert of_request.cause.startswith("The link ")
    of_reply = explain(lost(*REQUEST, *REPLY_TO_NODE_1), cut_between_nodes())
    assert of_reply.cause == f"The request arrives, but t{of_request.cause[1:]}"
    assert explain(lost(*REQUEST, drop(WEB, "no_socket")), cut_between_nodes()) is None


# Neighbor entries


def wrong_entry(state, *, used="aa", ip=NODE_1_IP, device="eth0", entry=None, **fields):
    """Return what both explainers find for a packet that node-0 sent to the MAC ``used``."""
    entries = [{"ip": ip, "mac": "", "device": device, "state": state} | (entry or {})]
    evidence = scene((NODE_0, {"neighbours": entries}), **fields)
    failed = attempt(ending(unresolved(next_hop=ip, mac=used, device=device)))
    return explain_loss(failed, evidence), explain_stopped(failed, evidence)


def test_a_wrong_permanent_entry_is_certain_and_a_stale_one_is_a_last_resort():
    stale, early = wrong_entry("REACHABLE")
    assert early is None
    assert stale.cause == (
        "node-0 has a stale ARP entry with the wrong MAC address aa for node-1 (172.18.0.11)."
    )
    assert stale.remedy == f"Delete the entry: {ON_NODE_0} ip neigh del 172.18.0.11 dev eth0"
    assert (stale.kind, stale.peer) == (FindingKind.WRONG_NEIGHBOUR, "node-1")
    late, permanent = wrong_entry("PERMANENT", ip="10.9.9.9", version=6)
    assert (late, permanent.peer) == (None, "")
    assert permanent.cause == (
        "node-0 has a permanent neighbor entry with the wrong MAC address aa for 10.9.9.9."
    )


@pytest.mark.parametrize(
    ("state", "fields"),
    [
        ("STALE", {"used": ""}),
        ("STALE", {"ip": "10.9.9.9"}),
        ("STALE", {"used": mac("node-1", "cni0")}),
        ("STALE", {"ip": WEB_IP, "used": mac("web", "eth0")}),
        ("STALE", {"ip": WEB_IP, "used": mac("node-1", "eth0")}),
        ("PERMANENT", {"ip": "169.254.1.1", "used": mac("node-0", "cni0")}),
        ("STALE", {"device": "flannel.1"}),
        ("STALE", {"device": "gone"}),
        ("STALE", {"entry": {"ip": "10.9.9.9"}}),
        ("STALE", {"entry": {"device": "cni0"}}),
    ],
)
def test_an_entry_that_may_be_right_or_is_gone_is_not_blamed(state, fields):
    assert wrong_entry(state, **fields) == (None, None)


@pytest.mark.parametrize(("later", "is_blamed"), [("transmit", True), ("route", False)])
def test_the_entry_that_a_bridge_used_is_blamed_if_no_kernel_accepts_the_frame(later, is_blamed):
    entry = {"ip": WEB_IP, "mac": "aa", "device": "cni0", "state": "PERMANENT"}
    failed = attempt(ending(step(NODE_0, "fdb", mac="aa"), step(NODE_1, later)))
    finding = explain_stopped(failed, scene((NODE_0, {"neighbours": [entry]})))
    assert (finding is not None and finding.kind == FindingKind.WRONG_NEIGHBOUR) == is_blamed


def test_no_entry_is_blamed_without_a_lookup_on_a_machine_that_responds():
    sent = unresolved(("gone", "root"), mac="aa")
    assert explain(lost(sent, *TO_NODE_1[-1:])) is None
    assert explain(lost(*TO_NODE_1[-1:])) is None


# MTUs


def too_big(*changes, errors=(), version=4, **fields):
    """Explain a packet of 1500 bytes that node-0 has routed from cni0 to eth0."""
    end = drop(NODE_0, "too_big", device="cni0", header=header(length=1500), **fields)
    failed = lost(*ROUTED_BY_NODE_0, end, *changed([*errors], direction="error"))
    return explain(failed, *changes, version=version)


def with_mtu(device, mtu):
    return NODE_0, device, {"mtu": mtu}


@pytest.mark.parametrize(
    ("changes", "fields", "limit", "where"),
    [
        ([with_mtu("eth0", 1499), with_mtu("cni0", 1300)], {}, 1499, "node-0's eth0"),
        ([with_mtu("cni0", 1300)], {"mtu": 1200}, 1200, "node-0's cni0"),
        ([with_mtu("veth-client", 1300)], {"link_mtu": 900}, 900, "a link or route of node-0"),
        ([], {"mtu": 1200, "link_mtu": 900}, 1200, "a link or route of node-0"),
    ],
)
def test_a_packet_is_too_big_for_a_device_or_else_for_a_link(changes, fields, limit, where):
    finding = too_big(*changes, **fields)
    assert (finding.kind, finding.depth) == (FindingKind.MTU, Depth.KERNEL)
    assert finding.cause == (
        f"Packets over {limit} bytes are dropped at {where} without an ICMP error, "
        "so large transfers hang."
    )
    assert finding.remedy == f"Raise the link's MTU, or lower the pods' to fit {limit}"


def too_big_for_tunnel(*veth_mtus):
    """Explain a packet of 1500 bytes in IP in IP, after Calico's MTU has had these values."""
    metadata = {"name": "calico-config", "namespace": "kube-system"}
    config = {"kind": "ConfigMap", "metadata": metadata}
    versions = [config | {"data": {"veth_mtu": mtu}} for mtu in veth_mtus]
    end = drop(NODE_0, "too_big", header=header(length=1500), outer=IPIP | {"length": 1520})
    evidence = scene(**journal(*pairwise(versions)))
    return explain_loss(attempt(lost(*ROUTED_BY_NODE_0, end)), evidence)


@pytest.mark.parametrize("veth_mtus", [(), ("0", "1480")])
def test_the_pods_must_leave_room_for_the_header_of_a_tunnel(veth_mtus):
    finding = too_big_for_tunnel(*veth_mtus)
    assert "node-0's eth0 (IP in IP adds 20 bytes to a packet of 1500) without" in finding.cause
    assert finding.remedy == "Raise the link's MTU, or lower the pods' to fit 1480"


@pytest.mark.parametrize(("before", "restored"), [("0", "0"), ("1400", "1400"), ("9000", "1480")])
def test_calicos_mtu_returns_to_a_value_that_fits(before, restored):
    finding = too_big_for_tunnel(before, "1500")
    assert f'veth_mtu changed from "{before}" to "1500"' in finding.cause
    assert f'"veth_mtu":"{restored}"' in finding.remedy
    assert finding.remedy.endswith("rollout restart daemonset/calico-node")


def test_a_device_that_has_lost_its_jumbo_mtu_gets_it_back():
    history = commands("device", "eth0", ("mtu 1400", "mtu 9000"), ("mtu 9000", "mtu 1400"))
    finding = too_big(with_mtu("eth0", 1400), ("node-0", history))
    assert "node-0's eth0 (its MTU was 9000 until 'set 1')" in finding.cause
    assert finding.remedy == f"Restore the MTU: {ON_NODE_0} undo 1"


def changed_mtu(device, found="1400", **fields):
    defaults = {"aspect": "mtu", "wanted": "1500", "found": found, "repair": f"fix {device}"}
    return mismatch("device", device, **defaults | fields)


@pytest.mark.parametrize(
    ("place", "deviation", "detail"),
    [
        (NODE_0, changed_mtu("eth0"), ""),
        (NODE_0, changed_mtu("cni0"), " (node-0's cni0 has MTU 1400 instead of 1500)"),
        (NODE_1, changed_mtu("eth0"), " (node-1's eth0 has MTU 1400 instead of 1500)"),
    ],
)
def test_a_changed_mtu_is_restored_and_named_unless_it_is_that_of_the_drop(
    place, deviation, detail
):
    finding = too_big(with_mtu("eth0", 1400), deviating(place, deviation))
    assert f"at node-0's eth0{detail} without" in finding.cause
    assert finding.remedy == f"Restore the MTU: podwire exec {place[0]} -- {deviation['repair']}"


def test_a_lowered_mtu_comes_before_a_raised_one_and_a_veth_before_its_bridge():
    irrelevant = (
        changed_mtu("veth-other", pod="x"),
        changed_mtu("eth0", pod="x", repair=""),
        changed_mtu("eth0", pod="x", aspect="mac"),
    )
    raised, bridge = changed_mtu("eth0", "9000", pod="x"), changed_mtu("cni0")
    veth = changed_mtu("veth-client", pod=CLIENT_IP)
    assert too_big(deviating(NODE_0, *irrelevant, raised, bridge)).remedy.endswith("fix cni0")
    assert too_big(deviating(NODE_0, bridge, veth)).remedy.endswith("fix veth-client")


@pytest.mark.parametrize(
    ("version", "icmp", "tool"), [(4, "ICMP", "iptables"), (6, "ICMPv6", "ip6tables")]
)
def test_a_firewall_that_drops_the_icmp_error_makes_a_black_hole(version, icmp, tool):
    errors = step(NODE_0, "sent"), filtered(NODE_0, rule()), drop(NODE_1, "martian")
    finding = too_big(deviating(NODE_0), errors=errors, version=version)
    assert (finding.kind, finding.depth) == (FindingKind.MTU_BLACK_HOLE, Depth.FIREWALL)
    assert finding.problem.endswith(
        f", and node-0's firewall drops the {icmp} error that reports it "
        "by filter FORWARD rule 1: -j DROP"
    )
    assert finding.remedy == f"Let {icmp} pass: {ON_NODE_0} {tool} -D FORWARD -j DROP"
    # Nothing shows that the rule is newer than a changed MTU, so it stays.
    finding = too_big(deviating(NODE_0, changed_mtu("eth0")), errors=errors, version=version)
    assert finding.remedy == f"Restore the MTU: {ON_NODE_0} fix eth0"


@pytest.mark.parametrize(
    "error",
    [
        step(NODE_0, "sent"),
        drop(NODE_0, "martian"),
        filtered(NODE_0, rule(owner="daemon")),
        filtered(("gone", "root"), rule()),
    ],
)
def test_an_icmp_error_that_no_user_drops_is_not_mentioned(error):
    finding = too_big(with_mtu("eth0", 1400), errors=[error])
    assert finding.problem == "Packets over 1400 bytes are dropped at node-0's eth0"


# Qdiscs and links that degrade an attempt

QUEUED = [*TO_NODE_0, step(("gone", "root"), "queue"), step(NODE_0, "queue", device="eth0")]
MILD = {"qdisc_effect": "delays packets"}


@pytest.mark.parametrize(
    ("qdisc", "others", "fields", "is_blamed"),
    [
        (MILD, [], {}, False),
        (MILD | {"qdisc_impairs": True}, [], {}, True),
        (MILD, [], {"lost": 1}, True),
        (MILD, [lost()], {}, True),
        (MILD, [exchange(round_trip_s=0.05)], {}, True),
        (MILD, [exchange(round_trip_s=0.049)], {}, False),
        (MILD, [lost(), lost(result="refused")], {}, False),
        ({}, [lost()], {}, False),
    ],
)
def test_a_mild_qdisc_is_blamed_only_for_loss_or_latency(qdisc, others, fields, is_blamed):
    evidence = scene((NODE_0, "eth0", qdisc))
    finding = explain_loss(attempt(exchange(*QUEUED), *others, **fields), evidence)
    assert kind_of(finding) == (FindingKind.QDISC if is_blamed else None)


def test_a_qdisc_that_the_packet_did_not_wait_in_is_not_blamed():
    assert explain(SLOW, (NODE_0, "eth0", MILD)) is None


LOSSY = attempt(WORKS, sent=8, lost=2)


@pytest.mark.parametrize(
    ("degraded", "link", "symptom"),
    [
        (LOSSY, {"loss": 0.5}, "2 of 8 probes were lost"),
        (LOSSY, {"loss": 99.5}, "2 of 8 probes were lost"),
        (LOSSY, {"loss": 100}, None),
        (LOSSY, {"delays": True}, None),
        (LOSSY, {"loss": 30, "peers": ["node-0", "node-2"]}, None),
        (attempt(WORKS, SLOW), {"delays": True}, "the round trip takes 50 ms"),
        (attempt(SLOW), {"loss": 30}, None),
        (attempt(exchange(*REQUEST, round_trip_s=0.049)), {"delays": True}, None),
        (attempt(exchange(*REQUEST, purpose="request", round_trip_s=1)), {"delays": True}, None),
    ],
)
def test_a_link_between_machines_is_blamed_for_the_symptom_that_it_has(degraded, link, symptom):
    impaired = impaired_link("node-1", effect="is bad", loss=0, delays=False) | link
    links = [impaired_link("node-2"), impaired]
    finding = explain_loss(degraded, scene(("node-0", {"links": links})))
    expected = symptom and f"The link between node-0 and node-1 is bad, so {symptom}."
    assert (finding and finding.cause) == expected


def test_the_links_of_a_machine_that_has_become_silent_are_unknown():
    assert explain_loss(LOSSY, scene(silent={"node-1": "hangs"})) is None


def pods(*names):
    return tuple(Target("pod", name, "default") for name in names)


@pytest.mark.parametrize(
    ("far", "addresses", "impairment", "is_blamed"),
    [
        ((), [CLIENT_IP], Impairment(delay_s=1), True),
        ((), [WEB_IP], Impairment(jitter_s=1), True),
        ((), ["10.244.2.5"], Impairment(delay_s=1), False),
        ((), [CLIENT_IP], Impairment(loss=30), False),
        (machines("node-1"), [CLIENT_IP], Impairment(delay_s=1), True),
        (pods("b"), [CLIENT_IP, WEB_IP], Impairment(delay_s=1), True),
        (pods("b"), [CLIENT_IP, "10.244.2.5"], Impairment(delay_s=1), False),
    ],
)
def test_a_link_of_pods_is_blamed_if_the_probe_passed_its_ends(
    far, addresses, impairment, is_blamed
):
    unrelated = ActiveFault(LinkFault(pods("x")), (("default/x", "10.244.2.9"),))
    affected = tuple(("default/a", address) for address in addresses)
    fault = ActiveFault(LinkFault(pods("a"), far, impairment), affected)
    finding = explain(SLOW, topology=build.topology(faults=(unrelated, fault)))
    assert (finding and finding.consequence) == (
        "the round trip takes 50 ms" if is_blamed else None
    )


def test_a_retransmitted_probe_explains_an_attempt_only_if_nothing_else_does():
    retransmitted = exchange(*TO_NODE_0, drop(NODE_0, "link_broken", note="x hangs"), *REQUEST)
    lossy = attempt(lost(result="not-sent"), exchange(*QUEUED), lost=1, losses=(retransmitted,))
    assert explain_loss(lossy, scene()).problem == "x hangs"
    assert explain_loss(lossy, scene((NODE_0, "eth0", MILD))).kind == FindingKind.QDISC


# Packets that are certainly stopped

LOSING = {"qdisc_effect": "loses all", "qdisc_loses": True}
NDP = {"filtered": [{"kind": "ndp", "rule": "x", "repair": "y"}]}
UNRESOLVED = lost(*ROUTED_BY_NODE_0, unresolved())


@pytest.mark.parametrize(
    ("failed", "change", "kind"),
    [
        (ending(drop(NODE_0, "conntrack_full")), (NODE_0, {}), FindingKind.CONNTRACK_FULL),
        (ending(drop(NODE_0, "qdisc_drop", device="eth0")), (NODE_0, "eth0", MILD), "qdisc"),
        (ending(drop(NODE_0, "qdisc_drop", device="gone")), (NODE_0, "eth0", MILD), None),
        (ending(drop(NODE_0, "martian", device="eth0")), (NODE_0, "eth0", LOSING), None),
        (UNRESOLVED, (NODE_0, "eth0", LOSING), FindingKind.QDISC),
        (UNRESOLVED, (NODE_1, "eth0", LOSING), FindingKind.QDISC),
        (UNRESOLVED, (NODE_1, "eth0", MILD), None),
        (UNRESOLVED, (NODE_1, "flannel.1", LOSING), None),
        (lost(*TO_NODE_1, unresolved(NODE_1, WEB_IP)), (NODE_0, "eth0", LOSING), None),
        (ending(unresolved(), filtered(NODE_0, rule())), (NODE_0, "eth0", LOSING), None),
        (UNRESOLVED, (NODE_1, NDP), FindingKind.NDP_FILTERED),
        (UNRESOLVED, (WEB, NDP), None),
        (UNRESOLVED, (CLIENT, NDP), None),
        (lost(*TO_NODE_1, unresolved(NODE_1, WEB_IP)), (WEB, NDP), FindingKind.NDP_FILTERED),
        (lost(unresolved(CLIENT, "fe80::1")), (CLIENT, NDP), FindingKind.NDP_FILTERED),
        (lost(unresolved(CLIENT, "fe80::1")), (NODE_0, NDP), FindingKind.NDP_FILTERED),
    ],
)
def test_a_packet_is_stopped_by_what_it_or_its_address_resolution_has_to_pass(failed, change, kind):
    assert kind_of(explain_stopped(attempt(failed), scene(change))) == kind


@pytest.mark.parametrize(
    ("fields", "kind"),
    [
        ({"address": NODE_1_IP}, FindingKind.DUPLICATE_ADDRESS),
        ({"endpoint": NODE_1_IP}, FindingKind.DUPLICATE_ADDRESS),
        ({}, None),
    ],
)
def test_a_duplicate_address_explains_even_a_probe_to_it_that_works(fields, kind):
    evidence = scene((NODE_2, "eth0", {"addresses": [f"{NODE_1_IP}/24"]}))
    assert kind_of(explain_duplicate(attempt(exchange(**fields)), evidence)) == kind
