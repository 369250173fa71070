"""Writes the manual's picture of a lesson in a browser, after the learner's first commands."""

from __future__ import annotations

import asyncio
import sys
import tempfile
from pathlib import Path
from typing import Final

from podwire.apps.learn.site.export import export
from tests.support.browser import CHROMIUM, browser
from tests.support.lesson_page import SCREEN, WAIT_S, enter, on_map, serving, until_prompt
from tests.support.paths import ROOT

PICTURE: Final = ROOT / "docs/img/lesson-page.png"
LESSON: Final = "overlay"
# Each command, and a word in the last line of its output.
COMMANDS: Final = {
    "kubectl get pods": "web",
    "kubectl exec client -- curl -sS -m 2 http://10.3.0.80": "terminated",
}


async def take(site: Path, profile: Path) -> bytes:
    """Return a screenshot of the lesson while its map shows dropped traffic."""
    async with serving(site) as server, browser(profile) as page:
        await page.use_width(1280, 720)
        await page.go(f"{server.url}#{LESSON}")
        await until_prompt(page)
        await on_map(page, "[data-connection=live]")
        for command, word in COMMANDS.items():
            await enter(page, command)
            await page.until(f"{SCREEN}.includes('{word}')", WAIT_S)
            await until_prompt(page)
        await on_map(page, ".flows .drops")
        return await page.screenshot()


def main() -> None:
    """Export the lessons, and write the picture."""
    if not CHROMIUM:
        sys.exit("Chromium is not installed")
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as directory:
        site = Path(directory, "site")
        export(site, (), print)
        PICTURE.write_bytes(asyncio.run(take(site, Path(directory))))
    print(PICTURE)


if __name__ == "__main__":
    main()
