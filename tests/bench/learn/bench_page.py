"""The download, start, memory and idle CPU time of an exported lesson in Chromium.

``python -m tests.bench.learn.bench_page [LESSON ...]``

CPU time is that of all of the browser's processes, which draw without a GPU.
The idle share is per second of the cluster's clock, which falls behind on a busy machine.
"""

from __future__ import annotations

import asyncio
import sys
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.emulator.learn.site.export import export
from tests.support.browser import browser
from tests.support.lesson_page import ELAPSED, on_map, serving, until_prompt, usage

if TYPE_CHECKING:
    from tests.support.browser import Page

# The map polls less often from half a minute after the last change.
SETTLE_S: Final = 40
IDLE_S: Final = 20


async def wait(page: Page, seconds: int) -> int:
    """Wait for at least this much of the cluster's time, and return how much has passed."""
    start = await page.evaluate(ELAPSED)
    await asyncio.sleep(seconds)
    while (passed := await page.evaluate(ELAPSED) - start) < seconds:
        await asyncio.sleep(1)
    return int(passed)


async def measure(folder: Path, lesson: str) -> None:
    async with serving(folder / "site") as server, browser(folder / f"browser-{lesson}") as page:
        await page.use_width(1280, 720)
        await page.use_animations()
        before_s, _ = await usage(page)
        await page.go(f"{server.url}#{lesson}")
        await until_prompt(page)
        prompt_s, _ = await usage(page)
        await on_map(page, "[data-connection=live]")
        await wait(page, SETTLE_S)
        settled_s, _ = await usage(page)
        passed_s = await wait(page, IDLE_S)
        idle_s, megabytes = await usage(page)
    print(
        f"{lesson}: {sum(server.sizes.values()) / 1e6:.1f} MB to download, "
        f"{prompt_s - before_s:.1f} s of CPU until the prompt, {megabytes:.0f} MB of memory, "
        f"{(idle_s - settled_s) / passed_s:.1%} of a core when idle"
    )


def main() -> None:
    start_s = time.process_time()
    sum(i * i for i in range(10**7))
    print(f"sum(i*i for i in range(10**7)): {time.process_time() - start_s:.2f} s of CPU")
    with tempfile.TemporaryDirectory() as directory:
        export(Path(directory, "site"), (), print)
        for lesson in [each for each in sys.argv[1:] if each != "page"] or ["overlay", "gossip"]:
            asyncio.run(measure(Path(directory), lesson))


if __name__ == "__main__":
    main()
