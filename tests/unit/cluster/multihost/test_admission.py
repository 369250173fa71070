"""Which names and addresses machines and their nodes get, and what each machine derives."""

from __future__ import annotations

import json
from collections import Counter
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.cluster.multihost.core.admission import (
    Admission,
    without_member,
    without_node,
)
from podwire.cluster.spec.plan import MAX_ADDED, ClusterPlan, kubelet_hosts
from podwire.cluster.spec.request import Record, Request
from podwire.cluster.spec.roster import MACHINE_LABEL, Member, Roster
from podwire.cluster.state.retention import decide_start
from podwire.cluster.state.roster_file import (
    plan_of,
    read_roster,
    shared_request,
    write_roster,
)
from podwire.emulator.base.errors import UsageError

RANGE = 77


def machine(name: str, release: str = "1.0", fingerprint: str = "") -> Member:
    return Member(name, (), "", fingerprint, release)


def request(**options: Any) -> Request:
    return Request(**{"nodes": 2, "machine": "a", "listen": "192.0.2.1:6444", **options})


def founded(**options: Any) -> tuple[Admission, Roster]:
    admission = Admission(request(**options).spec(), RANGE)
    return admission, admission.found(machine("a"))


def planned(asked: Request, roster: Roster) -> ClusterPlan:
    return plan_of(asked, asked.spec(), Path("/cluster"), RANGE, None, roster)


def joined(first: Request, roster: Roster, name: str) -> Request:
    record = Record.parse(json.dumps(shared_request(first, RANGE)), "lab")
    assert record is not None
    count = len(roster.by_name[name].nodes)
    return record.request._replace(nodes=count, machine=name, first="192.0.2.1:6444", listen=None)


def test_nodes_are_numbered_on_in_the_order_of_joining() -> None:
    admission, roster = founded()
    for name, count in (("c", 1), ("laptop", 0), ("b", 2)):
        roster = admission.admit(roster, machine(name), count)
    assert [(n.name, n.ip, n.host) for n in roster.by_name["b"].nodes] == [
        ("node-3", "172.17.0.204", "127.77.1.4"),
        ("node-4", "172.17.0.205", "127.77.1.5"),
    ]
    assert (roster.revision, [*roster.by_name]) == (4, ["a", "c", "laptop", "b"])


@pytest.mark.parametrize("count", [None, 0, 7])
def test_a_machine_that_returns_keeps_its_nodes_but_not_its_certificate(count: int | None) -> None:
    admission, roster = founded()
    roster = admission.admit(roster, machine("b", fingerprint="old"), 2)
    roster = admission.admit(roster, machine("c"), 2)
    after = admission.admit(roster, machine("b", fingerprint="new"), count)
    assert [(each.nodes, each.slot) for each in after.members] == [
        (each.nodes, each.slot) for each in roster.members
    ]
    assert after.by_name["b"].fingerprint == "new"


@pytest.mark.parametrize("network", ["flannel", "calico", "gossip"])
def test_the_default_ranges_fit_2000_nodes(network: str) -> None:
    admission, roster = founded(network=network, nodes=0)
    for name in "bc":
        roster = admission.admit(roster, machine(name), 1000)
    assert len(roster.by_node) == 2000


def test_the_documented_ranges_fit_10000_nodes() -> None:
    text = "nodeNetwork: {cidr: 172.17.0.0/18}\nnetwork: {podCIDR: 10.128.0.0/10}"
    admission, roster = founded(text=text, nodes=0)
    for number in range(10):
        roster = admission.admit(roster, machine(f"m{number}"), 1000)
    assert len({node.host for each in roster.members for node in each.nodes}) == 10_000


@pytest.mark.parametrize(
    ("options", "applicant", "count", "message"),
    [
        ({}, machine("a"), 1, "name of the first machine"),
        ({}, machine("../b"), 1, "not a valid machine name"),
        ({}, machine("b\n"), 1, "not a valid machine name"),
        ({}, machine("b"), -1, "between 0 and 1000"),
        ({}, machine("b"), 1001, "between 0 and 1000"),
        ({"pod_cidr": "10.2.0.0/22"}, machine("b"), 2, "no room for 4 nodes: network.podCIDR"),
        ({"text": "nodeNetwork: {cidr: 192.168.0.0/24}"}, machine("b"), 53, "has 52 free"),
        ({"network": "weave"}, machine("b"), 199, "supported up to 200 nodes"),
    ],
)
def test_what_cannot_work_is_rejected_in_one_line(
    options: dict[str, Any], applicant: Member, count: int, message: str
) -> None:
    admission, roster = founded(**options)
    with pytest.raises(UsageError, match=message) as caught:
        admission.admit(roster, applicant, count)
    assert "\n" not in str(caught.value)


@pytest.mark.parametrize(
    ("name", "ip", "message"),
    [
        ("node-0", "", "already the name"),
        ("gateway", "", "already the name"),
        ("", "172.17.0.201", "already in use"),
        ("", "172.17.0.101", "already in use"),
        ("", "10.0.0.1", "not a host address"),
    ],
)
def test_an_added_node_needs_a_free_name_and_address(name: str, ip: str, message: str) -> None:
    admission, roster = founded()
    with pytest.raises(UsageError, match=message):
        admission.add_node(admission.admit(roster, machine("b"), 0), "b", name, ip)


def test_an_added_node_cannot_have_the_network_or_broadcast_address() -> None:
    admission, roster = founded(text="nodeNetwork: {cidr: 192.168.0.0/23}")
    for ip in ("192.168.0.0", "192.168.1.255"):
        with pytest.raises(UsageError, match=f"{ip} is not a host address"):
            admission.add_node(roster, "a", "", ip)
    for ip in ("192.168.0.255", "192.168.1.0"):
        assert admission.add_node(roster, "a", "", ip).first.nodes[-1].ip == ip


def test_the_kubelets_certificate_lists_every_node_that_can_be_added() -> None:
    admission, roster = founded()
    certified = {*kubelet_hosts(planned(request(), roster))}
    for _ in range(MAX_ADDED):
        roster = admission.add_node(roster, "a", "", "")
    assert {node.host for node in roster.first.nodes} == certified
    with pytest.raises(UsageError, match="join another machine"):
        admission.add_node(roster, "a", "", "")


def test_gossip_admits_no_more_nodes_than_its_member_list_holds() -> None:
    assert founded(network="gossip")[0].spec.network.size_warning(16_384) is None
    assert founded(network="gossip")[0].spec.network.size_warning(16_385)


def test_zones_stay_balanced() -> None:
    admission, roster = founded(zones=3)
    roster = admission.admit(admission.admit(roster, machine("b"), 2), machine("c"), 5)
    zones = Counter(node.zone for each in roster.members for node in each.nodes)
    assert zones == {"zone-0": 3, "zone-1": 3, "zone-2": 3}


@given(st.lists(st.tuples(st.sampled_from("jarx"), st.sampled_from("bcd"), st.integers(0, 4))))
def test_names_and_addresses_stay_unique(steps: list[tuple[str, str, int]]) -> None:
    admission, roster = founded(text="nodes: [node-3, {ip: 172.17.0.205}]", nodes=None, clients=1)
    for action, name, count in steps:
        member = roster.by_name.get(name)
        if action == "j" or member is None:
            roster = admission.admit(roster, machine(name), count)
        elif action == "a":
            roster = admission.add_node(roster, name, "", "")
        elif action == "r" and member.nodes:
            roster = without_node(roster, member.nodes[0].name)
        else:
            roster = without_member(roster, name)
        values = [v for m in roster.members for n in m.nodes for v in (n.name, n.ip, n.host)]
        assert len({*values}) == len(values)


def test_the_first_machine_resumes_with_its_nodes_and_the_clients_that_are_asked_for() -> None:
    admission, roster = founded(clients=1)
    roster = admission.admit(roster, machine("b"), 1)
    wanted = request(nodes=9, clients=2).spec()
    assert not decide_start(admission.spec, wanted).fields
    after = Admission(wanted, RANGE).resume(roster, machine("a"))
    assert after.first.nodes[:3] == roster.first.nodes
    assert (after.first.nodes[3].name, after.first.nodes[3].host) == ("client-1", "127.77.1.5")
    assert after.members[1:] == roster.members[1:]
    with pytest.raises(UsageError, match="cannot be renamed"):
        admission.resume(roster, machine("z"))


def test_all_machines_derive_the_same_topology_and_run_their_own_nodes() -> None:
    text = """
        zones: 2
        nodes: [{name: w, ip: 172.17.9.5/24, labels: {disk: ssd}}, {name: db, kubelet: false}]
    """
    first = request(text=text, nodes=None, clients=1)
    admission = Admission(first.spec(), RANGE)
    roster = admission.admit(admission.found(machine("a")), machine("b"), 1)
    a, b = planned(first, roster), planned(joined(first, roster, "b"), roster)
    assert a.topology == b.topology
    assert [node.spec.name for node in b.nodes] == [node.spec.name for node in a.remote]
    assert {"disk": "ssd", MACHINE_LABEL: "a"}.items() <= a.nodes[0].spec.labels.items()
    assert b.nodes[0].spec.labels[MACHINE_LABEL] == "b"
    assert {"etcd", "controlplane"} == {*a.roles} - {*b.roles}


def test_members_learn_nothing_of_an_external_etcd() -> None:
    text = """
        # hunter2
        etcd: {endpoints: ["http://db.example:2379"], user: root, password: hunter2}
    """
    shared = json.dumps(shared_request(request(text=text), RANGE))
    assert "hunter2" not in shared
    assert "db.example" not in shared


def test_a_record_without_listen_has_no_fields_of_several_machines() -> None:
    stored = json.loads(Record(Request(), RANGE).to_json())
    assert stored == {"format": 1, "block": RANGE, "policies_by_default": True}


def test_a_damaged_roster_is_reported_and_not_replaced(tmp_path: Path) -> None:
    assert read_roster(tmp_path) is None
    write_roster(tmp_path, roster := founded()[1])
    assert read_roster(tmp_path) == roster
    (tmp_path / "roster.json").write_text("{")
    with pytest.raises(UsageError, match="cannot read the cluster's machines"):
        read_roster(tmp_path)


def test_machines_that_know_different_rosters_agree_on_the_founders() -> None:
    first = request(nodes=0, clients=1)
    admission = Admission(first.spec(), RANGE)
    early = admission.admit(admission.found(machine("a")), machine("b"), 1)
    late = admission.add_node(admission.admit(early, machine("c"), 5), "a", "", "")
    plans = (planned(joined(first, early, "b"), early), planned(joined(first, late, "c"), late))
    assert [plan.founders for plan in (*plans, planned(first, late))] == [{"node-0"}] * 3
