"""Both views fit their pane in any window, and show sessions and detours unambiguously."""

from __future__ import annotations

import asyncio
import functools
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any

import pytest

from tests.support import protocol_page
from tests.support.browser import CHROMIUM
from tests.support.map_replay import show
from tests.support.map_scenarios import grown, scenarios
from tests.support.protocol_page import VIOLATIONS, faults, hops, record, seek, values

if TYPE_CHECKING:
    import podwire
    from tests.support.browser import Page
    from tests.support.map_scenarios import Scenario
    from tests.support.protocol_view import Replay

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(not CHROMIUM, reason="no Chromium on this machine"),
]

# The fixtures.
tab, page = protocol_page.tab, protocol_page.page

PHONE = (390, 844)
# The side panel is widest with the list of packets.
WINDOWS = (
    (1280, 720, ""),
    (1280, 720, "packets"),
    (1000, 1200, "packets"),
    (1000, 500, ""),
    (*PHONE, ""),
)
PANES = {"": ".picture", "protocol": ".ring-area"}
# Whether a pane shows its whole picture, and all cards or nodes in it, within the window's width.
FITS = """(pane) => {
  const outer = pane.getBoundingClientRect();
  const boxes = [...pane.querySelectorAll(".body")].map((each) => each.getBoundingClientRect());
  return boxes.length > 0 && outer.right <= innerWidth
    && pane.scrollWidth === pane.clientWidth && pane.scrollHeight === pane.clientHeight
    && boxes.every(({ left, right, top, bottom }) => right - left > 10
      && outer.left <= left && right <= outer.right && outer.top <= top && bottom <= outer.bottom);
}"""


@functools.cache
def cut_link(network: str) -> Replay:
    """Record three nodes, until both ends of a cut link have reacted."""

    async def scenario(cluster: podwire.Cluster, replay: Replay) -> None:
        await asyncio.sleep(1)
        async with cluster.cut("node-0", "node-2"):
            await replay.until(lambda: replay.via("node-0", "node-2") != "node-2", timeout_s=600)
            await replay.until(lambda: replay.via("node-2", "node-0") != "node-0", timeout_s=600)
            await asyncio.sleep(10)

    return record(scenario, network=network, nodes=3)


@functools.cache
def detour() -> Scenario:
    # Virtual time needs an event loop of its own.
    with ThreadPoolExecutor() as thread:
        return thread.submit(scenarios, "gossip-3").result()["cut"]


async def show_detour(page: Page, nodes: int) -> None:
    await show(page, cut_link("gossip").lines, grown(detour(), nodes).frame()["scene"])
    await seek(page, faults(cut_link("gossip"))[-1] - 1)


def fits(pane: str) -> str:
    return f"({FITS})(document.querySelector('{pane}'))"


async def style_of(page: Page, selector: str, name: str) -> Any:
    return await page.evaluate(f"getComputedStyle(document.querySelector('{selector}')).{name}")


@pytest.mark.parametrize("view", PANES)
async def test_the_picture_fits_its_pane_after_each_resize(page: Page, view: str) -> None:
    await show_detour(page, 12)
    for width, height, side_tab in WINDOWS:
        await page.evaluate(f"view.change({{view: '{view}', tab: '{side_tab}'}})")
        await page.use_width(width, height)
        await page.until(fits(PANES[view]))


@pytest.mark.parametrize("view", PANES)
async def test_a_shrunken_picture_can_be_zoomed_and_fitted_again(page: Page, view: str) -> None:
    await show_detour(page, 3)
    await page.evaluate(f"view.change({{view: '{view}'}})")
    assert await values(page, ".zoom", "checkVisibility()") == [False]
    await page.use_width(*PHONE)
    await page.until("document.querySelector('.zoom').checkVisibility()")
    await page.click(".zoom", "Zoom")
    [scale] = await values(page, f"{PANES[view]} > svg", "getScreenCTM().a")
    assert scale == pytest.approx(1, abs=0.01)
    await page.click(".zoom", "Fit")
    await page.until(fits(PANES[view]))


async def test_a_detour_has_the_same_color_in_both_views(page: Page) -> None:
    await show_detour(page, 3)
    color = await style_of(page, ".picture .detour .leg", "stroke")
    assert color.startswith("rgb")
    assert await style_of(page, ".ring-area .detours .stroke:not(.halo)", "stroke") == color
    assert await style_of(page, ".ring-area .tag-box.detour rect", "fill") == color


async def test_a_broken_session_has_its_own_shape_and_the_others_keep_their_labels(
    page: Page,
) -> None:
    replay = cut_link("calico")
    await show(page, replay.lines)
    moment = faults(replay)[-1] - 1
    await seek(page, moment)
    assert await hops(page, ".sessions .bad") == [["node-0", "node-2"]]
    assert len(await hops(page, ".sessions .good")) == 2
    for tone, is_broken in (("good", False), ("bad", True)):
        session = f".ring-area .sessions .{tone}"
        dashes = await style_of(page, f"{session} .stroke", "strokeDasharray")
        assert (dashes != "none") == is_broken
        assert bool(await values(page, f"{session} .cross")) == is_broken
    assert (await values(page, ".ring-note")).count("Established") == 2
    assert replay.at(moment).belief("node-0", "node-2") in await values(page, ".tag-box.bad")
    await page.shows("2 of 3 sessions up", "session down")
    assert await page.evaluate(f"({VIOLATIONS})()") == []
