"""Which address a LoadBalancer Service gets from MetalLB's pools, and which nodes announce it."""

from __future__ import annotations

import hashlib
from typing import Any

import pytest

from podwire.agents.controllers.announcer.core import (
    Candidate,
    Cluster,
    ProtocolStatus,
    candidate_of,
    decide,
    live_candidates,
    plan_announcement,
    ranking_of,
)
from podwire.agents.controllers.gateway.core import proxies
from podwire.agents.controllers.ingress import core as ingress
from podwire.agents.controllers.loadbalancer.core import Outcome, plan_address, plan_counters
from podwire.agents.controllers.shared.core.actions import Plan
from podwire.emulator.kube.client.announcements import ANNOUNCED, ANNOUNCEMENT, Announcement
from podwire.emulator.kube.metallb.advertising import EXCLUDED
from podwire.emulator.kube.metallb.allocation import FALLBACK_REASON, FROM_POOL, Allocator
from podwire.emulator.kube.metallb.installation import Installation
from podwire.emulator.kube.metallb.model import Defaults
from podwire.emulator.kube.metallb.objects import read_config
from podwire.emulator.net.addr import Prefix, parse_address
from podwire.emulator.net.topology import Address, Interface, Machine, Segment, Topology
from tests.support.builders import load_balancer
from tests.support.cluster.controller_values import NOW, Object, condition, events, obj, writes

ADDRESS = "10.1.0.200"
FALLBACK = Defaults(Prefix.parse("10.9.0.0/29"))
SLICES = [{"endpoints": [{"nodeName": "a"}]}]


def metallb(kind: str, name: str = "main", **spec: Any) -> Object:
    return obj(name, namespace="metallb-system", spec=spec) | {"kind": kind}


POOL = metallb("IPAddressPool", addresses=[f"{ADDRESS}-10.1.0.201"])
L2, BGP = metallb("L2Advertisement"), metallb("BGPAdvertisement")
PEER = metallb("BGPPeer", "tor", myASN=64500, peerASN=64501, peerAddress="10.1.0.1")


def allocate(subject: Object, *objects: Object, full: bool = False, reported: str = "") -> Outcome:
    config = read_config(objects, FALLBACK)
    return plan_address(Allocator(config, subject, {}, lambda _: [], lambda _: full), reported)


def summary(outcome: Outcome) -> tuple[list[str] | None, Object | None, list[str]]:
    """Return the addresses and the annotations that are written, and the reasons of the events."""
    reasons = [reason for _, reason, _ in events(outcome.plan)]
    if not writes(outcome.plan):
        return None, None, reasons
    [patch] = writes(outcome.plan)
    ingress = patch.body["status"]["loadBalancer"]["ingress"] or []
    return [each["ip"] for each in ingress], patch.body["metadata"].get("annotations"), reasons


def test_an_address_of_a_pool_is_annotated_and_then_left_alone() -> None:
    marks = {FROM_POOL: "main"}
    assert summary(allocate(load_balancer(), POOL)) == ([ADDRESS], marks, ["IPAllocated"])
    assert summary(allocate(load_balancer(ADDRESS), POOL)) == ([ADDRESS], marks, [])
    assert allocate(load_balancer(ADDRESS, annotations=marks), POOL) == Outcome()


def test_services_that_are_deleted_or_belong_to_another_controller_are_left_alone() -> None:
    assert allocate(obj(spec={"type": "LoadBalancer"}, deleting=True), POOL) == Outcome()
    assert allocate(load_balancer(loadBalancerClass="other"), POOL) == Outcome()
    assert allocate(load_balancer("192.0.2.1", loadBalancerIP="192.0.2.1"), POOL) == Outcome()
    assert allocate(load_balancer("192.0.2.1", type="ClusterIP"), POOL) == Outcome()
    no_pools = Allocator(
        read_config((), Defaults()), load_balancer(), {}, lambda _: [], lambda _: False
    )
    assert plan_address(no_pools) == Outcome()


def test_an_address_from_an_earlier_pool_of_the_cluster_file_is_replaced() -> None:
    service = load_balancer("192.0.2.1")
    fields = {"f:status": {"f:loadBalancer": {"f:ingress": {}}}}
    service["metadata"]["managedFields"] = [{"manager": "kubectl-patch", "fieldsV1": fields}]
    assert allocate(service) == Outcome()
    service["metadata"]["managedFields"][0]["manager"] = "kube-controller-manager"
    addresses, _, reasons = summary(allocate(service))
    assert addresses == ["10.9.0.1"]
    assert "AddressChanged" in reasons


@pytest.mark.parametrize("application", [ingress.NAME, proxies.NAME])
def test_the_services_of_ingresses_and_gateways_follow_the_pool_too(application: str) -> None:
    service = load_balancer("192.0.2.1")
    service["metadata"]["labels"] = {"app.kubernetes.io/name": application}
    assert summary(allocate(service))[0] == ["10.9.0.1"]


def test_a_service_that_is_no_load_balancer_any_more_loses_its_address() -> None:
    changed = load_balancer(ADDRESS, type="ClusterIP", annotations={FROM_POOL: "main"})
    assert summary(allocate(changed, POOL)) == ([], {FROM_POOL: None}, ["DeletedLoadBalancer"])


def test_a_change_of_address_is_a_warning_unless_it_was_requested() -> None:
    def change(subject: Object) -> list[tuple[str, str]]:
        return [each[:2] for each in events(allocate(subject, POOL).plan)]

    allocated = ("Normal", "IPAllocated")
    cleared = ("Normal", "ClearAssignment")
    assert change(load_balancer("10.9.0.1")) == [cleared, allocated, ("Warning", "AddressChanged")]
    for before in ("10.1.0.201", "192.0.2.1"):
        requested = load_balancer(before, loadBalancerIP=ADDRESS)
        assert change(requested) == [allocated, ("Normal", "AddressChanged")]


def test_the_address_of_a_deleted_pool_is_replaced_or_cleared() -> None:
    stale = load_balancer(ADDRESS, annotations={FROM_POOL: "main"})
    reasons = ["EnsuringLoadBalancer", "ClearAssignment", "EnsuredLoadBalancer", "AddressChanged"]
    assert summary(allocate(stale)) == (["10.9.0.1"], {FROM_POOL: None}, reasons)
    reasons = ["ClearAssignment", "SyncLoadBalancerFailed"]
    assert summary(allocate(stale, full=True)) == ([], {FROM_POOL: None}, reasons)
    damaged = load_balancer("nonsense", annotations={FROM_POOL: "main"})
    assert summary(allocate(damaged, POOL))[0] == [ADDRESS]


def test_a_failed_allocation_is_reported_once_and_retried() -> None:
    problem = "no available IPs in pool main"
    failed = allocate(load_balancer(), POOL, full=True)
    message = f'Failed to allocate IP for "default/web": {problem}'
    assert events(failed.plan) == [("Warning", "AllocationFailed", message)]
    repeated = allocate(load_balancer(), POOL, full=True, reported=problem)
    assert repeated == Outcome(Plan(again_s=30), problem)


def test_the_cluster_files_pool_is_used_with_a_warning_where_metallb_would_wait() -> None:
    manual = metallb("IPAddressPool", addresses=[f"{ADDRESS}/32"], autoAssign=False)
    marks = {FALLBACK_REASON: "pool main has autoAssign: false"}
    ensured = ["EnsuringLoadBalancer", "EnsuredLoadBalancer"]
    first = ["10.9.0.1"]
    assert summary(allocate(load_balancer(), manual)) == (
        first,
        marks,
        [*ensured, "FallbackPoolUsed"],
    )
    assert summary(allocate(load_balancer(*first), manual)) == (first, marks, ["FallbackPoolUsed"])
    assert allocate(load_balancer(*first, annotations=marks), manual) == Outcome()
    named = load_balancer(annotations={"metallb.io/address-pool": "gold"})
    assert summary(allocate(named)) == (first, None, [*ensured, "UnknownAddressPool"])
    invalid = load_balancer(*first, loadBalancerIP="192.0.2.1")
    assert summary(allocate(invalid)) == (None, None, ["SyncLoadBalancerFailed"])


def test_a_pool_counts_each_of_its_addresses_once_and_at_most_63_bits() -> None:
    pool = metallb("IPAddressPool", addresses=[f"{ADDRESS}/29", "fd00::/64"])
    config = read_config([metallb("IPAddressPool", "a", addresses=["10.2.0.0/24"]), pool], FALLBACK)
    used = [ADDRESS, ADDRESS, "10.1.0.201", "fd00::1", "10.2.0.1", "nonsense"]
    status = {"assignedIPv4": 2, "availableIPv4": 6, "assignedIPv6": 1, "availableIPv6": 2**63 - 1}
    assert [each.body for each in plan_counters(pool, config, used).actions] == [{"status": status}]
    assert plan_counters(pool | {"status": status}, config, used) == Plan()
    assert plan_counters(obj("invalid"), config, used) == Plan()


# MetalLB prefers the node with the lowest hash of its name and the address.
FIRST, SECOND, THIRD = sorted(
    "abc", key=lambda name: hashlib.sha256(f"{name}#{ADDRESS}".encode()).digest()
)
NO_ARP, NO_ROUTE = "no node answers ARP", "no node announces a route"


def cluster(*objects: Object, nodes: Object | None = None, **fields: Any) -> Cluster:
    """Return a cluster with the nodes a, b and c, whose label ``name`` is their name."""
    candidates = {}
    for name in "abc":
        candidates[name] = Candidate({"name": name}, **(nodes or {}).get(name, {}))
    return Cluster(read_config([POOL, *objects], Defaults()), candidates, **fields)


def on(*names: str) -> Object:
    return {"matchExpressions": [{"key": "name", "operator": "In", "values": list(names)}]}


def statuses(state: Cluster, serving: str = "a", **spec: Any) -> list[ProtocolStatus]:
    return decide(load_balancer(ADDRESS, **spec), set(serving), state)


def results(state: Cluster, serving: str = "a", **spec: Any) -> list[tuple[str, str]]:
    return [(each.reason, each.message) for each in statuses(state, serving, **spec)]


def ranking(state: Cluster) -> list[tuple[str, list[str]]]:
    return list(ranking_of(load_balancer(ADDRESS), SLICES, state).items())


def test_a_candidate_has_its_nodes_address_readiness_and_speaker() -> None:
    status = {
        "addresses": [{"type": "InternalIP", "address": "10.1.0.2"}],
        "conditions": [condition("Ready")],
    }
    assert candidate_of(obj("a", status=status)) == Candidate({}, parse_address("10.1.0.2"))
    installation = Installation("metallb-system", "speaker", {"a": True, "b": False})
    without_speaker = Candidate({}, has_speaker=False, is_ready=False)
    assert candidate_of(obj("c"), installation) == without_speaker
    excluded = {"labels": {EXCLUDED: ""}}
    assert candidate_of(obj("a", **excluded), installation).has_speaker
    assert candidate_of(obj("b", **excluded), installation) is None
    assert candidate_of(obj("a", **excluded)) is None


def test_only_ready_speakers_are_believed_about_other_nodes() -> None:
    def survives(*witnesses: Candidate) -> bool:
        candidates = {str(number): each for number, each in enumerate(witnesses)}
        return "x" in live_candidates(candidates | {"x": Candidate({}, is_ready=False)}, ["x"])

    accuser = Candidate({}, failed=("x",), has_report=True)
    assert survives()
    assert survives(Candidate({}), Candidate({}, has_report=True))
    assert survives(accuser._replace(is_ready=False), accuser._replace(has_speaker=False))
    assert not survives(accuser)
    assert not survives(Candidate({}))


def test_each_obstacle_before_the_election_has_its_reason() -> None:
    unselected = "no L2Advertisement or BGPAdvertisement selects this Service of pool main"
    assert results(cluster()) == [("NoAdvertisement", unselected)]
    routed = cluster(ranges=(Prefix.parse("10.1.0.0/24"),))
    for state, silence in (
        (cluster(L2, BGP), NO_ARP),
        (cluster(BGP), NO_ROUTE),
        (routed, "no node forwards the traffic"),
    ):
        assert results(state, "") == [
            ("NoEndpoints", f"{silence}: the Service has no ready endpoint")
        ]
    unusable = f"{NO_ARP}: every node with a ready endpoint is not ready or labeled {EXCLUDED}"
    assert results(cluster(L2), "x", externalTrafficPolicy="Local") == [("NoNodes", unusable)]
    assert decide(load_balancer("192.0.2.1"), {"a"}, cluster(L2)) == []


def test_selected_nodes_are_ranked_by_their_weights_and_then_by_their_hashes() -> None:
    assert ranking(cluster(L2)) == [(FIRST, []), (SECOND, []), (THIRD, [])]
    weights = [{"weight": 2, "preference": on(THIRD)}, {"weight": 1, "preference": on(SECOND)}]
    preferring = metallb("L2Advertisement", preferredNodeSelectors=weights)
    assert [name for name, _ in ranking(cluster(preferring))] == [THIRD, SECOND, FIRST]
    selecting = metallb("L2Advertisement", nodeSelectors=[on(SECOND)])
    assert ranking(cluster(selecting)) == [(SECOND, [])]
    assert ranking(cluster(BGP)) == []


def test_an_advertisement_without_interfaces_lifts_the_limit_of_another() -> None:
    limited = metallb("L2Advertisement", "limited", interfaces=["eth0", "eth9"])
    unlimited = metallb("L2Advertisement", nodeSelectors=[on(SECOND)])
    state = cluster(limited, unlimited)
    assert ranking(state) == [(FIRST, ["eth0"]), (SECOND, []), (THIRD, ["eth0"])]
    message = f'announcing from node "{FIRST}" with protocol "layer2" on eth0'
    assert results(state) == [("NodeAssigned", message)]


def test_a_missing_interface_is_reported_for_the_node_that_would_have_answered() -> None:
    wrong = metallb("L2Advertisement", interfaces=["eth9"], nodeSelectors=[on(SECOND, THIRD)])
    message = (
        f'the interfaces specified by LB IP "{ADDRESS}" doesn\'t exist in assigned node '
        f'"{SECOND}" with protocol "layer2"'
    )
    plan = plan_announcement(load_balancer(ADDRESS), SLICES, cluster(wrong), NOW)
    assert events(plan) == [("Warning", "announceFailed", message)]
    [status] = statuses(cluster(metallb("L2Advertisement", nodeSelectors=[on("x")])))
    why = "every node is unselected or not ready, or has no selected interface"
    assert status == ProtocolStatus(f"{NO_ARP}: {why}")


def machine(kind: str, **addresses_by_segment: str) -> Machine:
    interfaces = tuple(
        Interface(f"eth{number}", bytes(6), 1500, (Address.parse(address),), segment)
        for number, (segment, address) in enumerate(addresses_by_segment.items())
    )
    return Machine("any", kind, interfaces)


def test_in_a_routed_network_only_nodes_on_the_link_of_the_address_answer() -> None:
    machines = (
        machine("router", other="10.1.0.1/24"),
        machine("node", east="10.2.0.2/24"),
        machine("node", east="10.2.0.3/24", west="10.1.0.3/24"),
    )
    # The third node was added later, so the topology does not have it.
    addresses = {FIRST: "10.2.0.2", SECOND: "10.2.0.3", THIRD: "10.1.0.4"}
    nodes = {name: {"address": parse_address(ip)} for name, ip in addresses.items()}
    routed = Topology(machines, (Segment("east", ()), Segment("west", ())))
    assert ranking(cluster(L2, nodes=nodes, topology=routed)) == [(SECOND, []), (THIRD, [])]
    assert len(ranking(cluster(L2, nodes=nodes, topology=Topology(machines)))) == 3

    off_link = metallb("L2Advertisement", nodeSelectors=[on(FIRST)])
    [status] = statuses(cluster(off_link, nodes=nodes, topology=routed))
    assert status.message.endswith("has no selected interface on the link west")
    assert status.warning == ""


def test_nodes_that_lost_contact_with_the_owner_are_named_as_rivals() -> None:
    majority, isolated = {"failed": (THIRD,)}, {"failed": (FIRST, SECOND)}
    [status] = statuses(cluster(L2, nodes={FIRST: majority, SECOND: majority, THIRD: isolated}))
    assert status.facts == Announcement(node=FIRST, rivals=THIRD)
    assert status.message.endswith(f"lost contact, so the address is also announced from {THIRD}")


def test_a_missing_speaker_is_reported_only_where_it_would_help() -> None:
    lacking = {FIRST: {"has_speaker": False}, SECOND: {"has_speaker": False}}
    assert ranking(cluster(L2, nodes=lacking)) == [(THIRD, [])]
    only_first = metallb("L2Advertisement", nodeSelectors=[on(FIRST)])
    message = f"{NO_ARP}: no speaker pod runs on {FIRST}"
    assert statuses(cluster(only_first, nodes=lacking)) == [
        ProtocolStatus(message, "NoSpeaker", facts=Announcement(missing_speakers=message))
    ]
    wrong = metallb("L2Advertisement", interfaces=["eth9"])
    [status] = statuses(cluster(wrong, nodes=lacking))
    assert f'assigned node "{FIRST}"' in status.warning


def test_a_node_announces_by_bgp_if_it_has_a_session_with_a_selected_peer() -> None:
    nodes = {"a": {"peers": ("spine", "tor")}, "b": {"peers": ("spine",)}}
    to_tor = metallb("BGPAdvertisement", peers=["tor"])
    to_none = metallb("BGPAdvertisement", "more", peers=["gone"])
    message = 'announcing from nodes "a" with protocol "bgp"'
    assert statuses(cluster(to_tor, to_none, PEER, nodes=nodes)) == [
        ProtocolStatus(message, "NodeAssigned", facts=Announcement(uses_bgp=True))
    ]
    no_peer = f"{NO_ROUTE}: no selected node has a selected BGPPeer"
    assert results(cluster(to_none, PEER, nodes=nodes, has_routers=True)) == [("NoPeers", no_peer)]
    only_a = metallb("BGPAdvertisement", nodeSelectors=[on("a")])
    assert results(cluster(only_a)) == [("NoPeers", no_peer)]
    nowhere = cluster(metallb("BGPAdvertisement", nodeSelectors=[on("x")]), ranges_setting="field")
    assert results(nowhere) == [
        ("NoNodes", f"{NO_ROUTE}: no BGPAdvertisement selects an eligible node")
    ]


def test_a_pod_network_with_the_routers_sessions_announces_the_ranges_of_its_setting() -> None:
    advice = "the pod network has the routers' sessions; add the pool to field"
    [no_peers] = statuses(cluster(BGP, ranges_setting="field"))
    assert (no_peers.reason, no_peers.message) == ("NoPeers", f"{NO_ROUTE}: {advice}")
    assert no_peers.facts == Announcement(pool_setting="field")
    [no_session] = statuses(cluster(BGP, PEER, ranges_setting="field"))
    assert (no_session.reason, no_session.message.endswith(advice)) == ("NoSession", True)
    assert no_session.facts == Announcement(uses_bgp=True, pool_setting="field")

    ranges = (Prefix.parse("10.8.0.0/24"), Prefix.parse("10.1.0.0/24"))
    message = 'the pod network is configured to announce 10.1.0.0/24 with protocol "bgp"'
    assert statuses(cluster(BGP, ranges=ranges)) == [
        ProtocolStatus(message, "NodeAssigned", facts=Announcement(uses_bgp=True))
    ]


def test_an_unknown_community_stops_only_the_advertisement_that_names_it() -> None:
    waiting = metallb("BGPAdvertisement", "waiting", communities=["gold", "silver"])
    message = "a BGPAdvertisement waits for a Community that defines 'gold'"
    expected = ProtocolStatus(message, "NoCommunity", facts=Announcement(uses_bgp=True))
    assert statuses(cluster(waiting)) == [expected]
    assert [reason for reason, _ in results(cluster(waiting, BGP))] == ["NoCommunity", "NoPeers"]


def test_the_condition_joins_all_protocols_and_only_a_new_owner_has_an_event() -> None:
    subject = load_balancer(ADDRESS)
    subject["status"]["conditions"] = [condition("Foreign")]
    assigned = f'announcing from node "{FIRST}" with protocol "layer2"'

    def reconcile(state: Cluster) -> list[str]:
        plan = plan_announcement(subject, SLICES, state, NOW)
        for patch in writes(plan):
            subject["metadata"] |= patch.body["metadata"]
            subject["status"] |= patch.body["status"]
        return [message for _, _, message in events(plan)]

    assert reconcile(cluster(L2)) == [assigned]
    assert reconcile(cluster(L2, BGP, PEER)) == []
    message = f"{assigned}; {results(cluster(BGP, PEER))[0][1]}"
    assert subject["status"]["conditions"] == [
        condition("Foreign"),
        condition(ANNOUNCED, since=0, reason="NodeAssigned", message=message),
    ]
    facts = Announcement(node=FIRST, uses_bgp=True)
    assert subject["metadata"]["annotations"] == {ANNOUNCEMENT: facts.annotation(message)}


def test_a_ready_node_is_a_candidate_even_if_it_is_accused_or_no_member() -> None:
    candidates = {"a": Candidate({}, failed=("b",), has_report=True), "b": Candidate({})}
    assert live_candidates(candidates, members=[]) == candidates
