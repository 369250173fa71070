"""With hidden causes, the map shows that something fails, but never why."""

from __future__ import annotations

import asyncio
import contextlib
import json
import random
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pytest

from podwire.apps.learn import catalog
from podwire.apps.learn.exercise import Exercise
from podwire.apps.learn.lesson import parse
from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.net.sim.world import simulate
from podwire.map.core.frame import Observation, frame_of
from podwire.map.core.scene import layout
from podwire.map.live import LiveMap
from podwire.testing.backends.virtual import Simulated
from tests.support.cluster.diagnosis import sh
from tests.support.map_geometry import problems
from tests.support.map_scenarios import VIEW
from tests.support.map_sizes import LESSON_PANES
from tests.support.protocol_view import now

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.slow
HIDDEN = replace(VIEW, hides_causes=True)
FINDING_S = 60
TRAFFIC_S = 3
# For each lesson, texts that give its answer away, and that the map has while it shows causes.
ANSWERS = {
    "overlay": ["HARDENING", "blocked"],
    "services": ["website", "8080"],
    "dns": ["corp.local"],
    "policies": ["protect-web"],
    "bgp": ["PREROUTING", '"port": 179'],
    "gossip": ["LEGACY-APP", '"port": 7946'],
    "mtu": ["1300", "MTU"],
    "conntrack": ["nf_conntrack_max"],
    "uplink": ["eth1 of tor-0", "no carrier", '"down"'],
    "interface": ["iface"],
    "ipv6": ["ip6tables"],
    "gateway": ["ReferenceGrant", "NotAllowedByListeners"],
}


def all_surfaces(observation: Observation, *, hides_causes: bool) -> str:
    """Return the frames for every possible selection, in all namespaces, as one text."""
    view = replace(VIEW, namespace="", hides_causes=hides_causes)
    places = layout(observation.snapshot, view)
    links = [wiring.key for wiring in getattr(places, "wirings", {}).values()]
    keys = [*places.boxes, *places.homes, *links, "link/node-0/node-1"]
    frames = [frame_of(observation, view)]
    without_layers = replace(view, layers=frozenset())
    frames += [frame_of(observation, replace(without_layers, selected=key)) for key in keys]
    # Any number may occur among the picture's coordinates.
    return json.dumps([{**frame, "scene": words_of(frame["scene"])} for frame in frames])


def words_of(node: Any) -> list[str]:
    if isinstance(node, str):
        return [node]
    _, attributes, children = node
    words = [attributes.get(name, "") for name in ("class", "aria-label", "data-state")]
    return [word for word in words if word] + [w for child in children for w in words_of(child)]


async def observed_lesson(name: str) -> Observation:
    lesson = parse(catalog.read_source(name), name)
    machines = Simulated(load_spec(lesson.cluster))
    await machines.start()
    try:
        async with machines.client() as api:
            exercise = Exercise(lesson, machines, api, random.Random(0))
            await exercise.prepare()
            live = LiveMap(api, machines.status, machines.transport, clock=now)
            async with contextlib.aclosing(live), contextlib.aclosing(live.frames(VIEW)) as frames:
                async with asyncio.timeout(FINDING_S):
                    while not (await anext(frames))["findings"]:
                        pass
                # The checks' first requests give the map its flows.
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(TRAFFIC_S):
                        await exercise.check()
                return Observation(name, await live.snapshot())
    finally:
        await machines.stop()


@pytest.mark.thorough(*(name for name in ANSWERS if name != "uplink"))
@pytest.mark.parametrize("name", ANSWERS)
def test_a_lesson_s_map_fits_its_pane_and_keeps_the_answer(name: str) -> None:
    observation = simulate(lambda _: observed_lesson(name), seed=0)
    shown = all_surfaces(observation, hides_causes=False)
    hidden = all_surfaces(observation, hides_causes=True)
    assert [answer for answer in ANSWERS[name] if answer not in shown] == []
    assert [answer for answer in ANSWERS[name] if answer in hidden] == []
    for size in LESSON_PANES:
        frame = frame_of(observation, replace(HIDDEN, size=size))
        assert frame["hidden_findings"] == len(observation.snapshot.findings) > 0
        assert any("hidden finding" in word for word in words_of(frame["scene"]))
        assert "up" not in words_of(frame["scene"]), "no link claims to be up"
        assert problems(frame["scene"], area=size) == []
        assert problems(frame_of(observation, replace(VIEW, size=size))["scene"], area=size) == []


@pytest.mark.podwire(time="virtual", nodes=3, network="calico")
async def test_injected_faults_and_changes_leave_only_their_symptoms(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    machines = cluster._machines
    live = LiveMap(cluster._api.client, machines.status, machines.transport, clock=now)

    async def until(text: str) -> Any:
        async with asyncio.timeout(300), contextlib.aclosing(live.frames(VIEW)) as frames:
            async for frame in frames:
                if text in json.dumps(frame["events"]):
                    return frame
        raise AssertionError(text)

    async with contextlib.aclosing(live), contextlib.aclosing(live.frames(VIEW)) as viewer:
        await anext(viewer)
        await sh(cluster, "node-0", "ip link set tunl0 mtu 1234")
        async with cluster.crash("node-2"), cluster.cut("node-0", "node-1"):
            shown = json.dumps(await until("is cut"))
            view = replace(HIDDEN, selected="machine/node-2")
            async with contextlib.aclosing(live.frames(view)) as frames:
                frame = await anext(frames)
    hidden = json.dumps({**frame, "scene": words_of(frame["scene"])})
    for cause in ("crashed", "is cut", "1234", "podwire heal", '"change"'):
        assert cause in shown
        assert cause not in hidden
    for symptom in ("does not respond", "no reply", "hidden finding"):
        assert symptom in hidden
