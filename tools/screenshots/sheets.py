"""Draws contact sheets: one cluster in each state, as a window of 1280 x 720 shows it."""

from __future__ import annotations

import asyncio
import html
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.map.core.element import Element
from podwire.map.core.scene.markup import markup
from podwire.map.styles import stylesheet
from tests.support.browser import browser
from tests.support.map_geometry import AREA, problems

if TYPE_CHECKING:
    from collections.abc import Mapping

    from tests.support.browser import Page
    from tests.support.map_geometry import Tree
    from tests.support.map_scenarios import Scenario

_CAPTION: Final = 20
_STYLE: Final = f"""
body {{ display: flex; flex-wrap: wrap; margin: 0; background: var(--page); color: var(--text); }}
figure {{ margin: 0; outline: 1px solid var(--edge); font: 14px/{_CAPTION}px sans-serif; }}
.picture {{ width: {AREA[0]}px; height: {AREA[1]}px; overflow: hidden; }}
.picture > svg {{ display: block; width: 100%; height: 100%; }}
"""


def _element(tree: Tree) -> Element:
    tag, attributes, children = tree
    return Element(
        tag, attributes, tuple(e if isinstance(e, str) else _element(e) for e in children)
    )


async def show(page: Page, scenes: Mapping[str, Tree]) -> None:
    """Show pictures with their captions, in two columns."""
    figures = "".join(
        f"<figure><figcaption>{html.escape(caption)}</figcaption>"
        f'<div class="picture">{markup(_element(scene))}</div></figure>'
        for caption, scene in scenes.items()
    )
    await page.use_width(2 * AREA[0], -(-len(scenes) // 2) * (AREA[1] + _CAPTION))
    frame = (await page.call("Page.getFrameTree"))["frameTree"]["frame"]["id"]
    document = f"<!doctype html><style>{stylesheet('probe.css')}{_STYLE}</style>{figures}"
    await page.call("Page.setDocumentContent", frameId=frame, html=document)


async def _save(scenes: Mapping[str, Tree], stem: Path) -> None:
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as profile:
        async with browser(Path(profile)) as page:
            await show(page, scenes)
            for theme in ("light", "dark"):
                await page.use_colours(theme)
                path = stem.with_name(f"{stem.name}-{theme}.png")
                await asyncio.to_thread(path.write_bytes, await page.screenshot())
                print(path)


def write(directory: Path, name: str, states: Mapping[str, Scenario]) -> list[str]:
    """Write the sheet of a cluster in each theme, and return what is illegible on it."""
    scenes = {f"{name}: {state}": each.frame()["scene"] for state, each in states.items()}
    scenes[f"{name}: probe, third stage"] = states["probe"].frame(step=2)["scene"]
    asyncio.run(_save(scenes, directory / name))
    return [f"{caption}: {each}" for caption, scene in scenes.items() for each in problems(scene)]
