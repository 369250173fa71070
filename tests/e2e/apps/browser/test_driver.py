"""The tests' browser driver on a page that changes in the middle of a click."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.support.browser import CHROMIUM, browser

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.skipif(not CHROMIUM, reason="no Chromium on this machine"),
]

DOCUMENT = """<button id="wanted">x</button><button id="other">x</button>
<script>addEventListener("click", ({ target }) => clicks.push(target.id), true)</script>"""


async def test_a_click_reaches_only_its_element_and_only_once(tmp_path: Path) -> None:
    async with browser(tmp_path) as page:
        await page.go(f"data:text/html,{DOCUMENT}")
        for change in ("other.after(wanted)", "wanted.replaceWith(wanted.cloneNode(true))"):
            await page.evaluate(f"""window.clicks = [];
              addEventListener("pointerdown", () => {change}, {{ once: true }})""")
            await page.click("#wanted")
            assert await page.evaluate("clicks") == ["wanted"]
