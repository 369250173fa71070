"""Records a scenario in virtual time, and reads its Protocol view in a real browser."""

from __future__ import annotations

import asyncio
import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest_asyncio

import podwire
from tests.support.map_replay import application, show
from tests.support.protocol_view import Replay, watching

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    import pytest

    from tests.support.browser import Page

VIOLATIONS = Path(__file__).with_name("ring_geometry.js").read_text().rstrip(";\n")
# The view shows an event at most this long after it happened.
DELAY_S = 0.85


def record(scenario: Any, *file: Any, **options: Any) -> Replay:
    async def main() -> Replay:
        async with podwire.Cluster(*file, time="virtual", **options) as cluster:
            await asyncio.sleep(5)
            async with watching(cluster) as replay:
                await scenario(cluster, replay)
                await asyncio.sleep(2)
        return replay

    # Virtual time needs an event loop of its own.
    with ThreadPoolExecutor() as thread:
        return thread.submit(podwire.run, main, time="virtual").result()


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def tab(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Page]:
    async with application(tmp_path_factory.mktemp("browser")) as page:
        yield page


@pytest_asyncio.fixture(loop_scope="module")
async def page(tab: Page) -> AsyncIterator[Page]:
    tab.errors.clear()
    await tab.use_width(1280, 720)
    yield tab
    # The server has no cluster, and rejects the dashboard's own requests.
    assert [error for error in tab.errors if "401" not in error] == []


async def seek(page: Page, time: float, selected: str = "") -> None:
    await page.evaluate(f"view.change({{selected: '{selected}'}}), view.seek({time})")


async def values(page: Page, selector: str, value: str = "textContent") -> Any:
    every = f"[...document.querySelectorAll({json.dumps(selector)})]"
    return await page.evaluate(f"{every}.map((each) => each.{value})")


async def entries_at_end(page: Page, replay: Replay) -> list[str]:
    """Show the end of a recording, and return what happened, oldest first."""
    await show(page, replay.lines)
    await page.evaluate("view.seek(player.history.end)")
    return (await values(page, ".entries li"))[::-1]


async def hops(page: Page, selector: str) -> list[list[str]]:
    return await values(page, f".ring-area {selector}[data-hops]", "dataset.hops.split(' ')")


def faults(replay: Replay) -> list[float]:
    """Return when the link is cut and healed, and when the partition starts and ends."""
    return [event["t"] for event in replay.find("links") if not event.get("routine")]


async def violations_throughout(page: Page, nodes: int) -> list[str]:
    """Check the geometry at a sample of the events, from changing points of view."""
    found = await page.evaluate(f"""(() => {{
      const stops = player.history.stops("protocol");
      const sample = stops.filter((_, index) => index % Math.ceil(stops.length / 24) === 0);
      return sample.map(({{ at }}, index) => {{
        view.change({{ selected: index % 3 ? "" : `machine/node-${{index % {nodes}}}` }});
        view.seek(at + (index % 2) * 0.3);
        return ({VIOLATIONS})();
      }});
    }})()""")
    assert len(found) > 5
    return [each for moment in found for each in moment]


async def note_of(page: Page, node: str) -> list[str]:
    return await values(page, f'.ring-note[data-key="{node}"] text')
