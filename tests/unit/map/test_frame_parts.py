"""The query, events, actions, details and pace of the live map."""

from __future__ import annotations

from dataclasses import replace
from urllib.parse import parse_qs

import pytest

from podwire.diagnosis.core.model.evidence import Evidence
from podwire.diagnosis.core.model.finding import Depth, Finding, Subject
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.net.addr import Prefix
from podwire.emulator.net.faults import LinkFault, machines
from podwire.emulator.net.topology import (
    ActiveFault,
    Address,
    Interface,
    Machine,
    Segment,
    Topology,
    mac_of,
)
from podwire.map.core.events import MAX_ALIKE, EventLog
from podwire.map.core.frame import Observation, frame_of
from podwire.map.core.query import parse_view
from podwire.map.core.scene import rows
from podwire.map.core.snapshot import Snapshot, View


def snapshot_of(count: int, state: str = "running", **more) -> Snapshot:
    nodes = tuple(
        Machine(f"node-{n}", "node", (nic(0x0A000001 + n),), state=state) for n in range(count)
    )
    segments = (Segment("lan", (Prefix.parse("10.0.0.0/16"),)),)
    return Snapshot(Evidence(topology=Topology(nodes, segments, **more)))


def nic(ip: int) -> Interface:
    return Interface("eth0", mac_of(ip), 1500, (Address(ip, 16),), "lan")


def test_a_query_selects_a_view():
    query = parse_qs("layers=&selected=machine/a&probe=1", keep_blank_values=True)
    assert parse_view(query) == View(layers=frozenset(), selected="machine/a")
    assert parse_view({}) == View()


@pytest.mark.parametrize(
    ("query", "error"),
    [
        ("layers=wire,x", "unknown layer 'x'"),
        ("layer=wire", "unknown parameter 'layer'"),
        ("opened=a&opened=b", "must be given once"),
        ("selected=" + "x" * 2000, "more than 1024"),
    ],
    ids=lambda text: text[:20],
)
def test_a_bad_query_is_rejected(query, error):
    with pytest.raises(ValueError, match=error):
        parse_view(parse_qs(query))


def test_many_similar_changes_become_few_events():
    findings = tuple(
        Finding("x", Depth.KERNEL, f"cause {n}", "", Subject("Machine", f"node-{n}"))
        for n in range(30)
    )
    log = EventLog()
    log.observe(snapshot_of(30), {"etcd": 0}, 1)
    log.observe(replace(snapshot_of(30, "crashed"), findings=findings), {"etcd": 1}, 2)
    assert [each.text for each in reversed(log.newest_first())] == [
        "etcd: restarted",
        "node-0 and 29 other machines: crashed",
        *(f"cause {n}" for n in range(MAX_ALIKE)),
        f"{30 - MAX_ALIKE} more changes of findings",
    ]


def test_commands_name_the_cluster():
    cut = ActiveFault(LinkFault(machines("node-0", "node-2"), machines("node-1")))
    finding = Finding(
        "x", Depth.LINK, "", Remedy("Run", "podwire heal"), Subject("Machine", "node-0")
    )
    seen = Observation("lab", replace(snapshot_of(3, faults=(cut,)), findings=(finding,)))
    frame = frame_of(seen, View(selected="link/node-0/node-1"))
    assert frame["findings"][0]["remedy"] == finding.remedy  # finished text is not rewritten
    assert frame["faults"][0]["action"]["command"] == "podwire heal --name lab node-0,node-2 node-1"
    assert [each["command"] for each in frame["details"]["actions"]] == [
        "podwire heal --name lab node-0,node-2 node-1",
        "podwire cut --name lab node-0 node-1",
    ]


@pytest.mark.parametrize(
    ("selected", "healed"),
    [
        ("machine/node-0", ["node-0 ↔ node-1 is cut", "node-0,node-2 ↔ all others is cut"]),
        ("link/node-1/node-2", ["node-0,node-2 ↔ all others is cut"]),
        ("link/node-0/node-2", []),
    ],
)
def test_a_selection_offers_to_heal_each_fault_that_affects_it(selected, healed):
    links = (
        LinkFault(machines("node-0"), machines("node-1")),
        LinkFault(machines("node-0", "node-2")),
    )
    seen = Observation("lab", snapshot_of(3, faults=tuple(map(ActiveFault, links))))
    requests = [
        each["request"] for each in frame_of(seen, View(selected=selected))["details"]["actions"]
    ]
    assert [each["only"] for each in requests if each["verb"] == "heal"] == healed


@pytest.mark.parametrize("selected", ["", "machine/gone", "pod/", "link/node-0/x", "group/x", "x"])
def test_what_does_not_exist_has_no_details(selected):
    assert frame_of(Observation("lab", snapshot_of(2)), View(selected=selected))["details"] is None


def test_long_tables_are_marked_as_truncated():
    frame = frame_of(Observation("lab", snapshot_of(50)), View(selected="segment/lan"))
    assert frame["details"]["tables"][-1]["title"] == "Machines (first 40 of 50)"


@pytest.mark.parametrize("sizes", [[15, 45], [7] * 10, [3] * 25, [1] * 9 + [200]])
def test_groups_follow_the_real_machines(sizes: list[int]) -> None:
    nodes = snapshot_of(sum(sizes)).evidence.topology.machines
    names = (f"m{number}" for number, size in enumerate(sizes) for _ in range(size))
    hosts = {node.name: host for node, host in zip(nodes, names, strict=True)}
    groups = rows.plan_rows(nodes, "", [], hosts).groups.values()
    assert len(groups) <= rows.MAX_COLUMNS
    assert [name for group in groups for name in group] == [*hosts]
    for group in groups:
        own = {hosts[name] for name in group}
        assert len(own) == 1 or [*group] == [name for name in hosts if hosts[name] in own]
    assert rows.areas_of(nodes, hosts)["node-0"] == "machine m0"
