"""The download, start, memory and idle CPU time of an exported lesson in Chromium.

``python -m tests.bench.learn.bench_page [LESSON ...]``

CPU time is that of all of the browser's processes, which draw without a GPU.
The idle share is per second of the cluster's clock, which falls behind on a busy machine.
"""

from __future__ import annotations

import asyncio
import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.apps.learn.site.export import export
from tests.support.browser import browser
from tests.support.lesson_page import ELAPSED, on_map, serving, until_prompt, usage

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from tests.support.browser import Page

# The map polls less often from half a minute after the last change.
SETTLE_S: Final = 40
IDLE_S: Final = 20


class Visit(NamedTuple):
    """The costs of one lesson."""

    download_mb: float
    prompt_s: float  # CPU time until the prompt
    memory_mb: float  # of the page's process without mapped files, at the end
    idle_share: float | None  # of a core


async def wait(page: Page, seconds: int) -> int:
    """Wait for at least this much of the cluster's time, and return how much has passed."""
    start = await page.evaluate(ELAPSED)
    await asyncio.sleep(seconds)
    while (passed := await page.evaluate(ELAPSED) - start) < seconds:
        await asyncio.sleep(1)
    return int(passed)


async def measure(folder: Path, lesson: str, *, idle: bool) -> Visit:
    profile = Path(tempfile.mkdtemp(dir=folder))  # without the cache of an earlier visit
    async with serving(folder / "site") as server, browser(profile) as page:
        await page.use_width(1280, 720)
        await page.use_animations()
        before_s, _ = await usage(page)
        await page.go(f"{server.url}#{lesson}")
        await until_prompt(page)
        prompt_s, _ = await usage(page)
        await on_map(page, "[data-connection=live]")
        idle_share = None
        if idle:
            await wait(page, SETTLE_S)
            settled_s, _ = await usage(page)
            passed_s = await wait(page, IDLE_S)
            idle_s, _ = await usage(page)
            idle_share = (idle_s - settled_s) / passed_s
        _, megabytes = await usage(page)
    return Visit(sum(server.sizes.values()) / 1e6, prompt_s - before_s, megabytes, idle_share)


def visits(lessons: Sequence[str], *, idle: bool) -> Iterator[tuple[str, Visit]]:
    """Export the lessons, and open each of these in a new browser."""
    with tempfile.TemporaryDirectory() as directory:
        export(Path(directory, "site"), (), lambda text: print(text, file=sys.stderr))
        for lesson in lessons:
            yield lesson, asyncio.run(measure(Path(directory), lesson, idle=idle))


def main() -> None:
    lessons = [each for each in sys.argv[1:] if each != "page"] or ["overlay", "gossip"]
    for lesson, found in visits(lessons, idle=True):
        print(
            f"{lesson}: {found.download_mb:.1f} MB to download, "
            f"{found.prompt_s:.1f} s of CPU until the prompt, {found.memory_mb:.0f} MB of memory, "
            f"{found.idle_share:.1%} of a core when idle"
        )


if __name__ == "__main__":
    main()
