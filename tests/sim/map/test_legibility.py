"""The pictures of running clusters are legible in a window of 1280 x 720, in every state."""

from __future__ import annotations

import functools
from dataclasses import replace

import pytest

from podwire.map.core.frame import Observation, frame_of
from podwire.map.core.snapshot import FULL_SIZE, Size
from tests.support.map_geometry import problems, shapes_of
from tests.support.map_scenarios import NETWORKS, VIEW, Scenario, grown, scenarios
from tests.support.map_sizes import LESSON_PANES

pytestmark = pytest.mark.slow
SMALL = (*(f"{each}-3" for each in NETWORKS), "racks-4", "dual-3")
states_of = functools.cache(scenarios)


def words(scenario: Scenario) -> list[str]:
    return [each.name for each in shapes_of(scenario.frame()["scene"]).texts]


@pytest.mark.thorough("flannel-3", "dual-3", "calico-3", "weave-3")
@pytest.mark.parametrize("name", SMALL)
def test_every_state_is_legible_with_3_8_and_30_nodes(name: str) -> None:
    for nodes in (3, 8, 30):
        for state, small in states_of(name).items():
            scenario = grown(small, nodes)
            for step in (None, 2) if state == "probe" else (None,):
                assert problems(scenario.frame(step)["scene"]) == [], (nodes, state, step)
            # Leaving things out would also be legible.
            shown = words(scenario)
            assert sum(each.startswith("node-") for each in set(shown)) >= nodes
            # The DNS pods that a client fails to reach may take the room of a replica.
            replicas = sum(each.startswith("shop-fronte") for each in shown)
            assert replicas == 2 or (replicas and "cut" in state), shown
            assert any(each.startswith(("LB 1", "LB fd")) for each in shown), shown
            if state == "traffic":
                assert any(each.endswith("B/s") for each in shown)
            if state == "cut":
                assert {"✕ cut", "node-0 – node-2 is cut"} & set(shown)
            if state == "cut-probe" and name[:-2] not in ("gossip", "weave"):
                assert any(each.startswith("Dropped: ") for each in shown)


@pytest.mark.thorough("*-weave-3")
@pytest.mark.parametrize("name", ["gossip-3", "weave-3"])
@pytest.mark.parametrize("nodes", [3, 8, 30])
def test_a_detour_joins_its_relay_with_both_ends(name: str, nodes: int) -> None:
    found = shapes_of(grown(states_of(name)["cut"], nodes).frame()["scene"])

    def touched(point: tuple[float, float]) -> str:
        return next(each.name for each in found.cards if each.box.inset(-1).has(point))

    legs = [each.points for each in found.lines if {"detour", "leg"} <= {*each.name.split()}]
    assert [(touched(each[0]), touched(each[-1])) for each in legs] == [
        ("machine/node-1", "machine/node-0"),
        ("machine/node-1", "machine/node-2"),
    ]
    assert "detour via node-1" in [each.name for each in found.texts]


@pytest.mark.parametrize("name", ["gossip-3", "calico-3"])
@pytest.mark.parametrize("size", [FULL_SIZE, Size(664, 556), Size(388, 556)], ids=str)
def test_the_cards_of_up_to_18_nodes_show_their_subnets(name: str, size: Size) -> None:
    for nodes in (3, 5, 8, 10, 12, 18):
        seen = Observation("podwire", grown(states_of(name)["calm"], nodes).snapshot)
        scene = frame_of(seen, replace(VIEW, size=size))["scene"]
        subnets = [each for each in shapes_of(scene).texts if each.name.endswith(("/24", "/26"))]
        owners = {each.owner.name for each in subnets if each.owner}
        assert owners >= {f"machine/node-{number}" for number in range(nodes)}, nodes
        assert problems(scene, area=size, may_shrink=True) == []


def test_twelve_nodes_fit_beside_the_packets_without_shrinking() -> None:
    pane = Size(664, 556)
    seen = Observation("podwire", grown(states_of("gossip-3")["cut"], 12).snapshot)
    assert problems(frame_of(seen, replace(VIEW, size=pane))["scene"], area=pane) == []


def test_both_ip_families_are_shown_and_subnets_differ() -> None:
    for state in ("traffic", "probe"):
        shown = words(states_of("dual-3")[state])
        for length in ("/24", "/64"):
            assert len({e for e in shown if e.endswith(length) and "Ethernet" not in e}) == 3
        (external,) = (each for each in shown if each.startswith("LB "))
        assert (external.count("."), "::" in external) == (3, True)
    assert "flannel-v6.1" in shown


def test_a_narrow_pod_shows_its_primary_address_first_and_both_if_there_is_room() -> None:
    texts = shapes_of(grown(states_of("dual-3")["calm"], 5).frame()["scene"]).texts
    lines: dict[str, list[str]] = {}
    for each in texts:
        if each.owner and each.owner.name.startswith("pod/"):
            lines.setdefault(each.owner.name, []).append(each.name)
    assert [each[1].count(".") for each in lines.values()] == [3] * 3, lines
    assert any(":" in each[-1] for each in lines.values()), lines


def test_an_address_that_does_not_fit_beside_its_pod_s_name_gets_a_second_line() -> None:
    texts = shapes_of(states_of("calico-3")["calm"].frame()["scene"]).texts
    of_pods = [each.name for each in texts if each.owner and each.owner.name.startswith("pod/")]
    assert sum(each.startswith("192.168.") for each in of_pods) == 3


@pytest.mark.parametrize("pane", [LESSON_PANES[0], Size(664, 395)])
def test_a_lesson_shows_whole_blocks_and_the_bgp_daemon(pane: Size) -> None:
    seen = Observation("podwire", states_of("calico-3")["calm"].snapshot)
    scene = frame_of(seen, replace(VIEW, size=pane))["scene"]
    shown = [each.name for each in shapes_of(scene).texts]
    assert sum(each.startswith("pods 192.168.") and each.endswith("/26") for each in shown) == 3
    assert shown.count("bird") == shown.count("tunl0") == 3
    assert problems(scene, area=pane) == []


def test_a_long_probe_has_few_numbers_and_always_the_current_one() -> None:
    scenario = states_of("racks-4")["probe"]
    assert scenario.probe is not None
    assert len(scenario.probe.legs) > 12
    for step in range(len(scenario.probe.legs)):
        labels = [each.name for each in shapes_of(scenario.frame(step)["scene"]).labels]
        assert f"probe-badge current {step + 1}" in labels
        assert sum(each.startswith("probe-badge") for each in labels) <= 10


def test_a_selection_dims_nothing_during_a_probe() -> None:
    states = states_of("flannel-3")
    for state, is_dimmed in (("traffic", True), ("probe", False)):
        scene = states[state].frame(selected="pod/default/redis-0")["scene"]
        assert ("machine node good dim" in str(scene)) == is_dimmed


@pytest.mark.parametrize("name", ["dual-3", pytest.param("dual-8", marks=pytest.mark.thorough)])
def test_every_ipv6_address_starts_with_its_prefix(name: str) -> None:
    snapshot = states_of(name)["traffic"].snapshot
    for size in (FULL_SIZE, *LESSON_PANES):
        scene = frame_of(Observation("podwire", snapshot), replace(VIEW, size=size))["scene"]
        texts = [each for each in shapes_of(scene).texts if each.owner and ":" in each.name]
        on_cards = [e.name for e in texts if e.owner and e.owner.name.startswith(("pod", "mach"))]
        # In a lesson, the cards of eight nodes have room for the primary family at most.
        has_addresses = name != "dual-8" or size == FULL_SIZE
        assert bool(on_cards) == has_addresses, size
        assert [each for each in on_cards if not each.startswith(("fd00:", "pods fd00:"))] == []
        assert problems(scene, area=size, may_shrink=size != FULL_SIZE) == []
