"""Leases, refutations and special topologies in the Protocol view, each with its own recording."""

from __future__ import annotations

import asyncio
import contextlib
import re
from typing import TYPE_CHECKING

import pytest

from tests.support import protocol_page
from tests.support.browser import CHROMIUM
from tests.support.map_replay import show
from tests.support.protocol_page import (
    DELAY_S,
    entries_at_end,
    faults,
    hops,
    note_of,
    record,
    seek,
    values,
    violations_throughout,
)
from tests.support.protocol_view import Replay, now

if TYPE_CHECKING:
    import podwire
    from tests.support.browser import Page

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(not CHROMIUM, reason="no Chromium on this machine"),
]

# The fixtures.
tab, page = protocol_page.tab, protocol_page.page


async def test_a_lease_agrees_with_the_api_and_runs_out_after_its_node_stops(page: Page) -> None:
    readings = []

    async def scenario(cluster: podwire.Cluster, replay: Replay) -> None:
        await replay.until(lambda: len(replay.find("subnets", node="node-1")) == 2)  # a renewal
        readings.append((await cluster.node("node-1").subnets(), now()))
        async with cluster.poweroff("node-1"):
            await replay.until(lambda: not replay.via("node-0", "node-1"))
            await asyncio.sleep(1)

    replay = record(scenario, {"network": {"type": "flannel", "leaseDuration": "20s"}}, nodes=2)
    [([lease], read_at)] = readings
    await show(page, replay.lines)
    await seek(page, read_at + lease.expires_in - 4.5)
    assert await note_of(page, "node-1") == [lease.prefix, "5 s left"]
    await page.shows("flannel: 2 leases are in use.")
    [dropped] = replay.find("belief", tone="bad")
    await seek(page, dropped["t"] + 0.5)
    assert await note_of(page, "node-1") == [lease.prefix, "lease expired"]
    await page.shows("node-0 drops the lease of node-1", "1 lease is in use.")


async def pause_daemon_until_suspected(cluster: podwire.Cluster, replay: Replay) -> None:
    """Cause one refutation; a node whose links failed would also advertise those."""
    async with cluster.hang("node-2/gossip"):
        await replay.until(lambda: len(replay.find("belief", state="suspect")) == 3)


async def test_a_refutation_is_shown_at_its_node(page: Page) -> None:
    replay = record(pause_daemon_until_suspected, network="gossip", nodes=4)
    await show(page, replay.lines)
    [refuted] = replay.find("note", label="refuted")
    await seek(page, refuted["t"] + DELAY_S)
    assert "refuted" in await values(page, ".tag-box")
    assert any(refuted["text"] in each for each in await values(page, ".entries li"))


@pytest.mark.parametrize("offset_s", [0, 0.3])
async def test_a_refutation_before_the_first_report_is_listed_and_counted(
    page: Page, offset_s: float
) -> None:
    replay = record(pause_daemon_until_suspected, network="gossip", nodes=4)
    # A process that resumes refutes before it is subscribed to again, unlike a simulated one.
    [note] = replay.find("note", node="node-2", label="refuted")
    learned = replay.find("belief", update=note["update"])[0]
    note.update(t=learned["t"] + offset_s, routine=True)
    entries = "\n".join(await entries_at_end(page, replay))
    assert re.search(r"suspects node-2.*3 of 3 know(?s:.*)node-2 hears .*4 of 4 know", entries)


async def test_repeated_suspicions_stay_in_the_log(page: Page) -> None:
    async def scenario(cluster: podwire.Cluster, replay: Replay) -> None:
        for _ in range(3):
            async with cluster.hang("node-3/gossip"):
                await replay.until(lambda: replay.belief("node-0", "node-3") == "suspect")
            await replay.until(lambda: replay.belief("node-0", "node-3") == "alive")
            await asyncio.sleep(2)

    entries = await entries_at_end(page, record(scenario, network="gossip", nodes=4))
    found = [
        each for entry in entries for each in re.findall("suspects node-3|node-3 hears", entry)
    ]
    assert found == ["suspects node-3", "node-3 hears"] * 3


async def test_a_line_shows_its_remaining_links_and_the_longest_detour(page: Page) -> None:
    async def scenario(cluster: podwire.Cluster, replay: Replay) -> None:
        async with contextlib.AsyncExitStack() as cuts:
            for index, name in enumerate(replay.ring[:-2]):
                await cuts.enter_async_context(
                    cluster.cut(name, ",".join(replay.ring[index + 2 :]))
                )
            await asyncio.sleep(20)

    replay = record(scenario, network="gossip", nodes=8)
    await show(page, replay.lines)
    assert await violations_throughout(page, 8) == []

    await seek(page, faults(replay)[-1] - 1)
    assert await hops(page, ".detours > ") == [replay.ring]
    assert len(await values(page, ".ring-area .relay")) == 6
    assert "node-0 ↔ node-7 via 6 relays" in await values(page, ".tag-box")
    assert await values(page, ".ring-area .faults *", "classList[1]") == ["intact"] * 7
    assert await values(page, ".ring-summary li") == ["21 of 28 links cut", "20 more detours"]
    await page.shows(f"Packets take a detour: {' ↔ '.join(replay.ring)}.")
    routes = [each for each in await values(page, ".entries li") if "sends packets" in each]
    assert 1 <= len(routes) <= 5
    assert "more route changes" in " ".join(routes)


async def test_a_one_way_cut_shows_its_direction(page: Page) -> None:
    async def scenario(cluster: podwire.Cluster, replay: Replay) -> None:
        async with cluster.cut("node-2", "node-0", one_way=True):
            await asyncio.sleep(2)

    replay = record(scenario, network="gossip", nodes=3)
    await show(page, replay.lines)
    await seek(page, faults(replay)[0] + 1)
    assert "cut from node-2 to node-0" in await values(page, ".tag-box")
    assert len(await values(page, ".ring-area .faults .head")) == 1


async def test_racks_show_the_routers_and_all_their_sessions(page: Page) -> None:
    async def scenario(cluster: podwire.Cluster, replay: Replay) -> None:
        still_up = "Established", "silent"
        await asyncio.sleep(2)
        async with cluster.cut("tor-1", "spine-0"), cluster.crash("tor-0"):
            await replay.until(lambda: replay.belief("tor-1", "spine-0") not in still_up)
            await asyncio.sleep(3)
        await replay.until(lambda: replay.belief("node-0", "tor-0") == "Established")

    replay = record(scenario, network="calico", nodes=3, racks=2)
    await show(page, replay.lines)
    await seek(page, faults(replay)[0] - 0.5)
    assert sorted(await hops(page, ".sessions .good")) == [
        ["node-0", "tor-0"],
        ["node-1", "tor-1"],
        ["node-2", "tor-0"],
        *(["spine-0", tor] for tor in ("tor-0", "tor-1")),
        *(["spine-1", tor] for tor in ("tor-0", "tor-1")),
    ]
    await page.shows("7 of 7 sessions up")
    await seek(page, faults(replay)[-1] - 1)
    assert ["spine-0", "tor-1"] in await hops(page, ".sessions .bad")
    assert await values(page, ".ring-area [data-status=down]", "dataset.key") == ["machine/tor-0"]
    assert await violations_throughout(page, 3) == []
