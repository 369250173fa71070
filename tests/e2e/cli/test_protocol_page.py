"""The Protocol view and the history in a real browser, for one recorded incident per network."""

from __future__ import annotations

import asyncio
import functools
import json
import re
from typing import TYPE_CHECKING, Any

import pytest
import pytest_asyncio

from tests.support import protocol_page
from tests.support.browser import CHROMIUM
from tests.support.map_replay import FRAME, show
from tests.support.protocol_page import (
    DELAY_S,
    VIOLATIONS,
    faults,
    hops,
    note_of,
    record,
    seek,
    values,
    violations_throughout,
)

if TYPE_CHECKING:
    import podwire
    from tests.support.browser import Page
    from tests.support.protocol_view import Replay

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(not CHROMIUM, reason="no Chromium on this machine"),
]

# The fixtures.
tab, page = protocol_page.tab, protocol_page.page

HOSTILE = "</script></text><img src=x onerror=alert(1)><!--"


async def incident(cluster: podwire.Cluster, replay: Replay) -> None:
    """Cut the link from the first to the last node, stop node-1, and partition the cluster."""
    first, *_, last = names = replay.ring
    await asyncio.sleep(1)  # the recording begins at rest
    async with cluster.cut(first, last):
        await replay.until(lambda: replay.via(first, last) != last, timeout_s=600)
        await asyncio.sleep(3)
    await asyncio.sleep(3)
    async with cluster.poweroff("node-1"):
        await asyncio.sleep(6)
    await asyncio.sleep(3)
    async with cluster.cut(*halves(names)):
        await asyncio.sleep(8)
    await asyncio.sleep(3)


async def everything_at_once(cluster: podwire.Cluster, replay: Replay) -> None:
    """Crowd the picture within a few seconds, because a large cluster is slow to simulate."""
    async with cluster.cut(*halves(replay.ring)), cluster.poweroff("node-1"):
        await asyncio.sleep(3)


def halves(names: list[str]) -> tuple[str, str]:
    half = len(names) // 2
    return ",".join(names[:half]), ",".join(names[half:])


@functools.cache
def recording(network: str, nodes: int) -> Replay:
    return record(incident if nodes <= 8 else everything_at_once, network=network, nodes=nodes)


@pytest_asyncio.fixture(loop_scope="module")
async def gossip(page: Page) -> Replay:
    """The recording of eight gossip nodes, which the page shows."""
    replay = recording("gossip", 8)
    await show(page, replay.lines)
    return replay


async def without_causes(page: Page, replay: Replay) -> list[Any]:
    return await page.evaluate(f"""import("./model/protocol/symptoms.js").then(
      ({{ withoutCauses }}) => {json.dumps(replay.lines)}.map(withoutCauses))""")


@pytest.mark.thorough("gossip-3", "gossip-30", "calico-3", "weave-4")
@pytest.mark.parametrize(
    ("network", "nodes"),
    [("gossip", 3), ("gossip", 8), ("gossip", 30), ("weave", 4), ("calico", 3)],
)
async def test_the_ring_is_legible_throughout_an_incident(
    page: Page, network: str, nodes: int
) -> None:
    await show(page, recording(network, nodes).lines)
    assert await violations_throughout(page, nodes) == []
    assert len(await values(page, ".ring-area .member")) == nodes


@pytest.mark.parametrize(
    ("network", "nodes", "headline", "peers"),
    [
        ("calico", 3, "BGP: 3 sessions are Established.", "2 Established"),
        ("weave", 4, "Weave's mesh: 6 connections are established.", "3 established"),
        ("gossip", 8, "SWIM gossip: 8 members are alive.", "7 alive"),
    ],
)
async def test_a_network_at_rest_is_shown_in_its_own_terms(
    page: Page, network: str, nodes: int, headline: str, peers: str
) -> None:
    replay = recording(network, nodes)
    await show(page, replay.lines)
    await seek(page, faults(replay)[0] - 0.1)
    assert await values(page, ".headline") == [headline]
    assert await values(page, ".standing td:last-child") == [peers] * nodes
    for node in replay.ring:
        subnets = replay.find("subnets", node=node)[0]["subnets"]
        as_number = ["AS 64512"] if network == "calico" else []
        assert await note_of(page, node) == as_number + subnets
    assert await page.evaluate(f"({VIOLATIONS})()") == []


async def test_hidden_causes_leave_the_blocks_but_not_the_as_numbers(page: Page) -> None:
    replay = recording("calico", 3)
    await show(page, await without_causes(page, replay))
    await seek(page, faults(replay)[0] - 0.1)
    await page.shows("/26", "Established")
    assert "64512" not in await page.evaluate("document.body.textContent")


async def test_the_legibility_check_finds_violations(page: Page, gossip: Replay) -> None:
    await seek(page, faults(gossip)[1] - 0.1)
    found = await page.evaluate(f"""(() => {{
      const one = (selector) => document.querySelector(`.ring-area ${{selector}}`);
      const {{ cx, cy }} = one(".body");
      one(".stroke").setAttribute("d", `M0 ${{cy.baseVal.value}}L900 ${{cy.baseVal.value}}`);
      for (let copy = 0; copy < 9; copy++) one(".labels").append(one(".tag-box").cloneNode(true));
      one(".member text").setAttribute("font-size", 11);
      one(".tag-box:nth-child(2) rect").setAttribute("x", -5);
      return ({VIOLATIONS})();
    }})()""")
    for violation in ("a line crosses", "overlaps", "smaller than 12 px", "is clipped", "too many"):
        assert violation in " ".join(found)


async def test_no_curve_between_two_nodes_crosses_a_third(page: Page, gossip: Replay) -> None:
    found = await page.evaluate("""(async () => {
      const { Ring, distance } = await import("./model/protocol/geometry.js");
      const { width, height } = document.querySelector(".ring-area").getBoundingClientRect();
      const found = [];
      for (const count of [2, 3, 4, 5, 6, 8, 11, 15, 21, 32]) {
        const ring = new Ring([...Array(count).keys()], width, height);
        const places = [...ring.places.values()];
        const isClear = (point) => places.every((place) => distance(place, point) > ring.radius);
        for (const from of ring.names)
          for (const to of ring.names.filter((each) => each !== from))
            if (!ring.curve(from, to, [-1.2, 0, 1][(from + to) % 3]).every(isClear))
              found.push([count, from, to]);
      }
      return found;
    })()""")
    assert found == []


async def test_a_missed_ack_shows_the_indirect_probes_and_then_one_detour(
    page: Page, gossip: Replay
) -> None:
    missed = gossip.find("note", label="missed")[0]
    prober, silent = missed["node"], missed["peer"]
    requests = gossip.at(missed["t"] + 0.05).find("sent", node=prober, label="ping-req")
    await seek(page, missed["t"] + 0.6)
    assert await hops(page, ".lost") == [[prober, silent]]
    shown = await hops(page, ".notable[data-label=ping-req]")
    assert shown == [[prober, each["peer"]] for each in requests]
    assert len(shown) == 3
    await page.shows("Packets from node-0 to node-7 are routed into a cut link.")

    time = faults(gossip)[1] - 0.1
    await seek(page, time)
    [headline] = await values(page, ".headline")
    assert re.fullmatch(r"node-[07] advertises that its link to node-[07] is down", headline)
    await seek(page, time, "machine/node-0")
    relay = gossip.at(time).via("node-0", "node-7")
    assert await hops(page, ".detours > ") == [["node-0", relay, "node-7"]]
    assert {"link cut", "relay", f"node-0 → node-7 via {relay}"} <= {
        *await values(page, ".tag-box")
    }


async def test_a_suspicion_shows_who_suspects_whom_why_and_who_knows(
    page: Page, gossip: Replay
) -> None:
    first = gossip.find("belief", peer="node-1", state="suspect")[0]
    await seek(page, first["t"] + 0.001)
    assert await hops(page, ".doubts > ") == [[first["node"], "node-1"]]
    [headline] = await values(page, ".headline")
    assert headline.startswith(f"{first['node']} suspects node-1: no ack, directly or through")
    assert await values(page, ".reach b") == ["1 of 7 know"]
    assert await values(page, ".member:has(.timer)", "dataset.key") == ["machine/node-1"]
    assert any(re.search(r"suspect · [\d.]+ s", each) for each in await values(page, ".tag-box"))

    learned = gossip.find("belief", update=first["update"], peer="node-1")
    await seek(page, first["t"] + 2 * DELAY_S)
    assert await values(page, ".reach b") == ["7 of 7 know"]
    edges = {}
    for each in learned:
        edges.setdefault(each["node"], each.get("source"))
    expected = sorted([source, node] for node, source in edges.items() if source)
    assert sorted(await hops(page, ".spread > ")) == expected


async def test_the_reason_survives_an_origin_that_is_reported_late(page: Page) -> None:
    # On a busy host, a node can report an update after the nodes that it has told.
    replay = recording("gossip", 8)
    first = replay.find("belief", peer="node-1", state="suspect")[0]
    late = {**first, "t": first["t"] + 0.4}
    others = [each for each in replay.find("belief", update=first["update"]) if "source" in each]
    assert others[0]["t"] < late["t"]
    lines = json.dumps(replay.lines).replace(json.dumps(first), json.dumps(late))
    await show(page, json.loads(lines))
    await seek(page, late["t"] + DELAY_S)
    entries = [each for each in await values(page, ".entries li") if "suspects node-1" in each]
    assert len(entries) == 1
    assert "no ack, directly or through" in entries[0]


async def test_weave_explains_a_detour_with_the_error_of_the_connection(page: Page) -> None:
    replay = recording("weave", 4)
    await show(page, replay.lines)
    await seek(page, faults(replay)[1] - 0.1, "machine/node-0")
    [reason] = await values(page, ".facts .line")
    assert re.fullmatch(r"node-0 reaches node-3 only through node-\d: .+", reason)


async def test_the_sides_of_a_partition_disagree(page: Page, gossip: Replay) -> None:
    time = faults(gossip)[3] - 0.1
    states = [gossip.at(time - DELAY_S * step / 8) for step in range(9)]
    doubted = {}
    for observer in ("node-0", "node-7"):
        await seek(page, time)
        await page.click(f'.member[data-key="machine/{observer}"]')
        await page.shows(f"The cluster as {observer} believes it to be.", "partition")
        shown = dict(
            each.split(", ") for each in await values(page, ".ring-area .member", "ariaLabel")
        )
        assert shown.pop(observer) == "point of view"
        for peer, word in shown.items():
            assert word in {state.belief(observer, peer) or "unknown" for state in states}
        doubted[observer] = {peer for peer, word in shown.items() if word != "alive"}
    assert doubted["node-0"] & set(gossip.ring[4:])
    assert doubted["node-7"] & set(gossip.ring[:4])


async def test_a_partition_labels_the_node_in_focus_and_summarizes_the_others(
    page: Page, gossip: Replay
) -> None:
    await seek(page, faults(gossip)[3] - 0.1)
    doubted = await values(page, ".ring-area .member:not([data-tone=good])", "ariaLabel")
    assert len(doubted) > 4
    [headline] = await values(page, ".headline")
    subject = re.findall(r"(?:suspects|declares|from) (node-\d)", headline)[-1]
    [belief] = [each.partition(", ")[2] for each in doubted if each.startswith(subject)]
    [label] = [each for each in await values(page, ".tag-box") if "believe" in each]
    assert label.startswith(belief)
    summarized = 0
    for each in await values(page, ".ring-summary li"):
        if found := re.fullmatch(r"(?:suspect|failed): (?:(\d) nodes|(.*))", each):
            summarized += int(found[1] or found[2].count("node-"))
    assert summarized == len(doubted) - 1


async def test_bgp_shows_the_hold_timer_while_it_has_not_noticed_a_cut(page: Page) -> None:
    replay = recording("calico", 3)
    await show(page, replay.lines)
    await seek(page, faults(replay)[0] + 1)
    timed = await values(page, ".member:has(.timer)", "dataset.key")
    assert timed == ["machine/node-0", "machine/node-2"]
    await page.shows("node-0's BGP hold timer for node-2 expires in")
    # Each label is nearer to the timer's owner than to any other node.
    owners = await page.evaluate("""[...document.querySelectorAll(".tag-box.warn")].map((tag) => {
      const box = tag.getBoundingClientRect();
      const gap = (member) => {
        const { left, right, top, bottom } = member.getBoundingClientRect();
        const across = Math.max(0, left - box.right, box.left - right);
        return Math.hypot(across, Math.max(0, top - box.bottom, box.top - bottom));
      };
      const members = [...document.querySelectorAll(".ring-area .member")];
      const [nearest] = members.sort((one, other) => gap(one) - gap(other));
      return [nearest.dataset.key, tag.textContent.split(" · ")[0]];
    })""")
    assert owners == [
        ["machine/node-0", "node-0's hold timer for node-2"],
        ["machine/node-2", "node-2's hold timer for node-0"],
    ]


async def test_hidden_causes_leave_the_beliefs_but_not_the_faults(page: Page) -> None:
    replay = recording("gossip", 8)
    lines = await without_causes(page, replay)
    for cause in ("Injected", "powered off", "podwire heal"):
        assert cause in json.dumps(replay.lines)
        assert cause not in json.dumps(lines)
    await show(page, lines)
    await seek(page, faults(replay)[2] + 6)
    await page.shows("Injected faults are hidden", "consider")
    assert await values(page, ".ring-area .faults *") == []
    assert "No fault is injected" not in await page.evaluate("document.body.innerText")


async def test_the_timeline_steps_through_events_and_replays_slowly(
    page: Page, gossip: Replay
) -> None:
    await page.click("#step-forward")
    await page.shows("Paused", gossip.find("links", t=faults(gossip)[0])[0]["text"])
    cut = await page.evaluate("player.time")
    await page.press(".")
    assert "got no ack" in (await values(page, ".headline"))[0]
    await page.press(",")
    assert await page.evaluate("player.time") == cut

    # Exactly one second passes on the page's clock.
    await page.evaluate("""(() => {
      const speed = document.querySelector("#speed");
      speed.value = 10;
      speed.dispatchEvent(new Event("change"));
      const startMs = performance.now();
      performance.now = () => startMs;
      document.querySelector("#pause").click();
      performance.now = () => startMs + 1000;
    })()""")
    try:
        assert await page.until(f"player.time - {cut}") == pytest.approx(0.1, abs=1e-5)
    finally:
        await page.evaluate("view.seek(player.time), delete performance.now")


@pytest.mark.parametrize("limit", [{"seconds": 15}, {"events": 700}, {"frameCharacters": 9000}])
async def test_a_history_keeps_its_limit_and_the_state_at_its_start(
    page: Page, limit: dict[str, int]
) -> None:
    lines = recording("gossip", 8).lines
    peaks, starts, states = await page.evaluate(f"""(async () => {{
      const {{ LIMITS, Recorder }} = await import("./model/history.js");
      const recorders = [new Recorder({{ ...LIMITS, ...{json.dumps(limit)} }}), new Recorder()];
      const [bounded, whole] = recorders.map(({{ history }}) => history);
      const [peaks, states] = [{{}}, []];
      const tables = (history, time) => [...history.stateAt(time).members].sort().map(
        ([name, {{ status, subnets, beliefs, routes, timers }}]) => [name, status?.state,
          subnets?.subnets,
          ...[beliefs, routes, timers].map((table) =>
            [...table].map(([key, each]) => [key, each.state ?? each.via ?? each.until]).sort())]);
      for (const [index, line] of {json.dumps(lines)}.entries()) {{
        for (const recorder of recorders) {{
          recorder.addFrame({{ ...{json.dumps(FRAME)}, now: line.now }});
          recorder.addLine(line);
        }}
        const sizes = {{
          seconds: bounded.end - bounded.start,
          events: bounded.events.filter(({{ at }}) => at > bounded.start).length,
          frameCharacters: bounded.frames.reduce((sum, {{ json }}) => sum + json.length, 0),
        }};
        for (const name in sizes) peaks[name] = Math.max(peaks[name] ?? 0, sizes[name]);
        if (index % 20 === 0)
          states.push([bounded, whole].map((history) => tables(history, bounded.start)));
      }}
      return [peaks, [bounded.start, whole.start], states];
    }})()""")
    [(name, most)] = limit.items()
    assert most / 2 < peaks[name] <= most
    assert starts[0] > starts[1]
    assert [bounded for bounded, _ in states] == [whole for _, whole in states]


async def test_hostile_names_and_messages_stay_text(page: Page) -> None:
    lines = json.dumps(recording("gossip", 3).lines).replace("node-1", HOSTILE)
    await show(page, json.loads(lines))
    await page.evaluate("view.seek(player.history.end)")
    await page.shows(HOSTILE)
    assert await values(page, "main :is(img, script)") == []
