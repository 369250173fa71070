"""The map's picture of clusters of any size."""

from __future__ import annotations

import ipaddress
import itertools
from dataclasses import replace
from typing import TYPE_CHECKING, Any
from xml.etree import ElementTree as ET

from hypothesis import example, given, settings
from hypothesis import strategies as st

from podwire.diagnosis.core.model.evidence import Evidence
from podwire.diagnosis.core.model.finding import Depth, Finding, Subject
from podwire.emulator.net.addr import Prefix
from podwire.emulator.net.topology import Address, Interface, Machine, Segment, Topology
from podwire.map.core.scene import draw, layout
from podwire.map.core.scene.markup import markup, svg_file
from podwire.map.core.scene.typography import fit_address, fit_pod, width_of, workload_of
from podwire.map.core.snapshot import LAYERS, Flow, Size, Snapshot, View, key
from podwire.map.styles import stylesheet
from tests.support.effort import examples
from tests.support.map_geometry import arrows_of, problems
from tests.support.map_sizes import sizes

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.net.topology import Kind

ALL = View(layers=frozenset(LAYERS))
HOSTILE = '</text><script>alert("&")</script>'


def machine(name: str, kind: Kind, number: int, zone: str = "") -> Machine:
    nic = Interface("eth0", bytes(6), 1500, (Address((10 << 24) + number, 16),), "nodes")
    return Machine(name, kind, (nic,), zone=zone)


def node_state(cut_from: Sequence[str] = ()) -> Any:
    devices = [{"name": "eth0", "kind": "underlay", "up": True}]
    return {
        "namespaces": [{"devices": devices}],
        "sessions": [],
        "session_counts": {},
        "subnets": ["10.2.0.0/24"],
        "tunnels": [{"kind": "vxlan", "device": "vx0", "port": 8472, "peers": []}],
        "detours": {},
        "detour_reasons": {},
        "link_problems": {},
        "address_routing": None,
        "blocked": [],
        "mismatches": [],
        "links": [{"peers": cut_from, "effect": "is cut", "loss": 100}] if cut_from else [],
    }


def cluster(
    nodes: int, pods: int = 0, services: int = 0, clients: int = 0, zones: int = 1, stem: str = ""
) -> Snapshot:
    """Every fifth pod is unscheduled, and each pod talks to the next one."""
    names = [f"{stem}node-{each}" for each in range(nodes)]
    machines = [machine(name, "node", 9 + n, f"{stem}z{n % zones}") for n, name in enumerate(names)]
    machines += [machine(f"client-{each}", "client", 900 + each) for each in range(clients)]
    machines += [machine("gateway", "gateway", 1), machine("etcd", "server", 2)]
    machines.append(Machine("controlplane", "server", (), runs_on="etcd"))
    objects = {
        "Pod": [
            {
                "metadata": {"name": f"{stem}p{each}", "namespace": "default"},
                "spec": {"nodeName": names[each % nodes]} if nodes and each % 5 < 4 else {},
            }
            for each in range(pods)
        ],
        "Service": [
            {"metadata": {"name": f"{stem}s{each}", "namespace": "default"}, "spec": {}}
            for each in range(services)
        ],
    }
    topology = Topology(tuple(machines), (Segment("nodes", (Prefix.parse("10.0.0.0/16"),)),))
    ends = [*(f"pod/default/{stem}p{n}" for n in range(pods)), "machine/client-0", "address/::1"]
    flows = tuple(
        Flow(one, other, f"service/default/{stem}s0" * (n % 2), "tcp", 80, n, 1e3 * n, n % 3)
        for n, (one, other) in enumerate(itertools.pairwise(ends))
    )
    states = {name: node_state() for name in names}
    return Snapshot(Evidence(topology=topology, objects=objects, nodes=states), flows=flows)


def drawn(snapshot: Snapshot, view: View = ALL) -> ET.Element:
    return ET.fromstring(markup(draw(snapshot, view)))


def with_evidence(snapshot: Snapshot, **fields: Any) -> Snapshot:
    return replace(snapshot, evidence=replace(snapshot.evidence, **fields))


def finding(kind: str, subject: Subject, node: str = "", peer: str = "") -> Finding:
    return Finding(kind, Depth.LINK, "A cause.", "A remedy.", subject, node=node, peer=peer)


@settings(max_examples=examples(24))
@example(300, 20, 12, 0, 3, 7)
@example(0, 1, 0, 0, 1, 0)
@given(
    st.integers(0, 12) | st.integers(0, 45) | st.integers(41, 120),
    st.integers(0, 30),
    st.integers(0, 12),
    st.integers(0, 4),
    st.integers(1, 3),
    st.integers(0, 999),
)
def test_everything_has_a_place_and_nothing_overlaps(
    nodes: int, pods: int, services: int, clients: int, zones: int, choice: int
) -> None:
    snapshot = cluster(nodes, pods, services, clients, zones, "long-name-" * (choice % 3))
    evidence = snapshot.evidence
    keys = [key("machine", each.name) for each in evidence.topology.machines]
    for kind in ("Pod", "Service"):
        keys += [key(kind.lower(), o["metadata"]["name"], "default") for o in evidence.all(kind)]
    groups = [*layout(snapshot, ALL).groups]
    selected, pinned = keys[choice % len(keys)], keys[choice * 7 % len(keys)]
    opened = groups[choice % len(groups)] if groups and choice % 2 else ""
    view = replace(ALL, selected=selected, pinned=frozenset([pinned]), opened=opened)
    places = layout(snapshot, view)

    assert [each for each in keys if places.find(each) is None] == []
    assert {selected, pinned} <= places.boxes.keys()
    for box in places.boxes.values():
        assert 0 <= box.x < box.right <= places.width
        assert 0 <= box.y < box.bottom <= places.height
    for (one, first), (other, second) in itertools.combinations(places.boxes.items(), 2):
        is_nested = other in places.inside and places.homes[other] == one
        assert first.overlaps(second) == is_nested, (one, other)
    shown = [each.get("data-key") for each in drawn(snapshot, view).iterfind(".//*[@data-key]")]
    assert sorted(shown) == sorted(each for each in places.boxes if not each.startswith("more/"))
    assert problems(draw(snapshot, view).to_json(), may_shrink=bool(opened)) == []


NAMES = st.text("abmw-01", min_size=1, max_size=40)


@settings(max_examples=examples(32))
@given(
    st.integers(2, 12) | st.integers(2, 40) | st.integers(41, 60),
    st.integers(0, 16),
    st.integers(0, 8),
    st.integers(1, 3),
    st.just("") | NAMES,
    st.lists(st.tuples(*[st.integers(0, 999)] * 3), max_size=5),
)
def test_any_names_pods_and_faults_are_legible(
    nodes: int, pods: int, services: int, zones: int, stem: str, faults: list[tuple[int, int, int]]
) -> None:
    snapshot = cluster(nodes, pods, services, 1, zones, stem)
    states: Any = snapshot.evidence.nodes
    names, findings, silent = [*states], [], {}
    for numbers in faults:
        one, other, relay = (names[each % nodes] for each in numbers)
        findings.append(finding("link-cut", Subject("Machine", one), one, other))
        findings.append(finding("pod", Subject("Pod", f"{stem}p{numbers[0] % 9}", "default")))
        states[one]["links"].append({"peers": [other], "effect": "is cut", "loss": 100})
        states[one]["detours"][other] = relay
        if sum(numbers) % 3 == 1:
            states[relay]["blocked"].append({"affects": "pods"})
        elif sum(numbers) % 3 == 2:
            silent[relay] = "no reply"
    snapshot = replace(with_evidence(snapshot, silent=silent), findings=tuple(findings))
    assert problems(draw(snapshot, ALL).to_json()) == []


@given(NAMES, st.sampled_from(["-7d9c5b8f4d-zhqgs", "-x2k4q"]), st.integers(30, 300))
def test_a_short_pod_name_keeps_the_workload(workload: str, suffix: str, width: int) -> None:
    workload += "a"
    short = fit_pod(workload + suffix, width)
    assert width_of(short) <= width
    if width_of(f"{workload}…") <= width:
        assert short.startswith(workload)
    else:
        assert workload.startswith(short.removesuffix("…"))


WORDS = st.sampled_from(["checkout", "payment", "gateway", "europe", "west", "east", "v1", "v2"])


@example(["checkout", "payment", "gateway", "europe"], ["west", "east"], [], "-x2k4q", 72)
@given(
    st.lists(WORDS, max_size=4),
    st.lists(WORDS, min_size=2, max_size=4, unique=True),
    st.lists(WORDS, max_size=3),
    st.sampled_from(["-7d9c5b8f4d-zhqgs", "-x2k4q", "-0", ""]),
    st.integers(70, 200),
)
def test_short_names_of_different_workloads_differ(
    before: list[str], own: list[str], after: list[str], suffix: str, width: int
) -> None:
    # A repeated word may leave no short part that only one name has.
    before, after = ([each for each in part if each not in own] for part in (before, after))
    names = ["-".join((*before, each, *after)) + suffix for each in own]
    short = [fit_pod(each, width, frozenset(map(workload_of, names))) for each in names]
    assert len(set(short)) == len(names), short
    assert all(0 < width_of(each) <= width for each in short)


def test_cards_keep_the_part_of_a_name_that_differs() -> None:
    snapshot = cluster(5, 2)
    for each, side in zip(snapshot.evidence.all("Pod"), ("west", "east"), strict=True):
        each["metadata"]["name"] = f"checkout-payment-gateway-europe-{side}-7d9c5b8f4d-zhqgs"
    names = [e.text or "" for e in drawn(snapshot).iterfind(".//*[@class='name']")]
    assert [(each[:3], each[-5:]) for each in names] == [("che", "…west"), ("che", "…east")]


@given(st.sets(st.integers(0, 11), max_size=4), st.integers(0, 11))
def test_active_services_replace_idle_ones_and_move_no_other(busy: set[int], faulty: int) -> None:
    calm = cluster(3, services=12)
    flows = [Flow("machine/node-0", "", f"service/default/s{n}", "tcp", 80, 1, 1, 0) for n in busy]
    findings = (finding("service", Subject("Service", f"s{faulty}", "default")),)
    before = layout(calm, ALL).boxes
    after = layout(replace(calm, flows=tuple(flows), findings=findings), ALL).boxes
    assert {f"service/default/s{each}" for each in (*busy, faulty)} <= after.keys()
    assert all(before[each] == after[each] for each in before.keys() & after.keys())


def test_a_partition_explains_the_drops_between_its_sides() -> None:
    snapshot = cluster(6)
    states: Any = snapshot.evidence.nodes
    names = [*states]
    for name in names:
        states[name] = node_state(names[2:] if name in names[:2] else names[:2])
    pairs = [*itertools.product(names[:2], names[2:]), names[3:5]]
    flows = (Flow(f"machine/{a}", f"machine/{b}", "", "udp", 53, 1, 1, 0.602) for a, b in pairs)
    texts = drawn(replace(snapshot, flows=tuple(flows))).itertext()
    assert [each for each in texts if each.startswith("✕ 0")] == ["✕ 0.6 drops/s"]


def test_up_to_forty_nodes_fit_a_projector_without_scaling() -> None:
    for nodes in (1, 3, 5, 6, 12, 30, 40):
        places = layout(cluster(nodes, 20, 3), ALL)
        assert (places.width, places.height, places.groups) == (940, 556, {})


def test_a_node_that_is_cut_off_is_one_mark_and_nothing_moves() -> None:
    healthy = cluster(30, 10, 2)
    others = [each for each in healthy.evidence.nodes if each != "node-7"]
    states = {name: node_state(["node-7"]) for name in others} | {"node-7": node_state(others)}
    broken = with_evidence(healthy, nodes=states)
    picture = drawn(broken)
    assert [each.get("data-key") for each in picture.iterfind(".//*[@data-state='cut-off']")] == [
        "machine/node-7"
    ]
    assert len(picture.findall(".//*[@class='break bad']")) == 1
    assert picture.findall(".//*[@class='fault bad']") == []
    assert layout(broken, ALL).boxes == layout(healthy, ALL).boxes


def test_a_faulty_machine_leaves_its_group_which_shows_the_worst_state() -> None:
    picture = drawn(with_evidence(cluster(300), silent={"node-123": "no reply"}))
    assert [each.get("data-key") for each in picture.iterfind(".//*[@data-state='silent']")] == [
        "group/node-120",
        "machine/node-123",
    ]


def test_findings_are_numbered_in_order_also_without_a_subject_on_the_map() -> None:
    findings = (
        finding("link-cut", Subject("Machine", "node-0"), "node-0", "node-1"),
        finding("pod", Subject("Pod", "p1", "default")),
        finding("settings", Subject("Network", "any")),
        finding("gone", Subject("Service", "gone", "default")),
    )
    marks = drawn(replace(cluster(3, 3), findings=findings)).findall(".//*[@data-finding]")
    assert [(each.get("data-finding"), each.findtext("text")) for each in marks] == [
        (each.kind, str(number)) for number, each in enumerate(findings, 1)
    ]
    circles = {tuple(circle.attrib.values()) for each in marks for circle in each.iter("circle")}
    assert len(circles) == len(findings)


def test_a_selection_dims_what_it_does_not_talk_to() -> None:
    picture = drawn(cluster(3, 4), replace(ALL, selected="pod/default/p0"))
    keyed = picture.iterfind(".//*[@data-key]")
    styles = {each.attrib["data-key"]: each.attrib["class"].split() for each in keyed}
    assert "selected" in styles["pod/default/p0"]
    assert "dim" not in styles["pod/default/p1"] + styles["machine/node-1"]
    assert "dim" in styles["pod/default/p2"]
    assert "dim" in styles["machine/node-2"]


def test_hostile_names_stay_text_in_a_file() -> None:
    scene = draw(cluster(3, 5, 2, zones=2, stem=f"{HOSTILE}\x00"), ALL)
    root = ET.fromstring(svg_file(scene, stylesheet()).encode())
    tags = {each.tag.partition("}")[2] for each in root.iter()}
    assert tags <= {"svg", "style", "g", "title", "rect", "path", "circle", "text"}
    assert f"{HOSTILE}\ufffdnode-0" in "".join(root.itertext())
    assert "--surface:" in root[0].text


def test_reflectors_and_different_as_numbers_are_labelled() -> None:
    snapshot = cluster(2)
    for number, state in enumerate(snapshot.evidence.nodes.values()):
        session = {"daemon": "bgpd", "protocol": "BGP", "peer": f"node-{1 - number}", "up": False}
        roles = {"state": "Active", "local_as": 65000 + number, "is_reflector": number == 0}
        state.update(sessions=[session | roles], session_counts={"BGP": [0, 1]})
    picture = drawn(snapshot)
    labels = {"AS 65000 · reflector", "AS 65001", "BGP · 2 ASes · 0 of 1 session up"}
    assert labels <= {each.text for each in picture.iter("text")}
    assert len(picture.findall(".//*[@class='session bgp down']")) == 1


@settings(max_examples=examples(20))
@example(3, 6, 3, Size(664, 368))
@given(st.integers(1, 12), st.integers(0, 20), st.integers(0, 8), sizes())
def test_a_smaller_area_gets_its_own_legible_layout(
    nodes: int, pods: int, services: int, size: Size
) -> None:
    scene = draw(cluster(nodes, pods, services), replace(ALL, size=size)).to_json()
    # Up to four nodes fit every pane of the lesson page on a laptop.
    must_fit = nodes <= 4 and size.width >= 648 and size.height >= 368
    assert problems(scene, area=size, may_shrink=not must_fit) == []


@settings(max_examples=examples(20))
@given(st.integers(2, 5), st.integers(0, 30), sizes())
def test_an_arrow_ends_on_a_shape_or_at_a_name(nodes: int, pods: int, size: Size) -> None:
    snapshot = cluster(nodes, pods, services=2)
    between_nodes = Flow("machine/node-0", f"machine/node-{nodes - 1}", "", "tcp", 22, 99, 99, 1)
    scene = draw(replace(snapshot, flows=(between_nodes, *snapshot.flows)), replace(ALL, size=size))
    arrows = arrows_of(scene.to_json())
    assert (between_nodes.client, between_nodes.server) in arrows
    assert [ends for ends in arrows if "" in ends] == []


@example(ipaddress.IPv6Address("fd00:10:244:86:4f54:4083:4277:ec80"), "/122", 150)
@example(ipaddress.IPv6Address("fd00:172:17::4:201"), "", 100)
@given(st.ip_addresses(network="fc00::/7"), st.sampled_from(["", "/64"]), st.integers(20, 300))
def test_a_short_ipv6_address_keeps_its_prefix_and_its_end(
    address: ipaddress.IPv6Address, length: str, width: int
) -> None:
    whole = f"{address}{length}"
    short = fit_address(whole, width)
    assert width_of(short) <= width
    assert short or width < 150 or whole.split(":")[1] == ""
    if short not in ("", whole):
        prefix, end = short.split("…")
        assert whole.startswith(f"{prefix}:")
        assert ":" in prefix
        assert whole.endswith(f":{end}")
