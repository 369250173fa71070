"""The geometry checker's estimates are safe: Chromium draws no text larger than it assumes."""

from __future__ import annotations

import string
from typing import TYPE_CHECKING

import pytest

from podwire.map.core.element import element
from podwire.map.core.scene.shapes import text
from tests.support.browser import CHROMIUM, browser
from tests.support.map_geometry import shapes_of
from tests.support.map_scenarios import scenarios
from tools.screenshots.sheets import show

if TYPE_CHECKING:
    from pathlib import Path

    from tests.support.map_geometry import Tree

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not CHROMIUM, reason="no Chromium on this machine"),
]
MEASURE = """[...document.querySelectorAll("svg text")]
  .filter((each) => each.textContent && !each.closest(".labels"))
  .map((each) => {
    const { x, width } = each.getBBox();
    const size = parseFloat(getComputedStyle(each).fontSize);
    return [each.textContent, x, x + width, size, each.getScreenCTM().a];
  })"""


@pytest.fixture(scope="module")
def scenes() -> dict[str, Tree]:
    states = scenarios("flannel-3")
    characters = string.ascii_letters + string.digits + string.punctuation + "·–…✕→↔±"
    samples = (text(each * 10, 0, 20, style) for each in characters for style in ("", "strong"))
    return {
        "characters": element("svg", *samples, class_="scene", viewBox="0 0 940 556").to_json(),
        "cut": states["cut"].frame()["scene"],
        "probe": states["cut-probe"].frame(step=1)["scene"],
    }


async def test_texts_lie_within_their_estimated_boxes(
    scenes: dict[str, Tree], tmp_path: Path
) -> None:
    async with browser(tmp_path) as page:
        await show(page, scenes)
        measured = await page.evaluate(MEASURE)
    estimated = [each for scene in scenes.values() for each in shapes_of(scene).texts]
    wrong = []
    for shape, (content, left, right, size, scale) in zip(estimated, measured, strict=True):
        # The ink of some letters overhangs their advance, and a box has whole pixels.
        is_within = shape.box.left - 2 <= left and right <= shape.box.right + 2
        if not is_within or (content, size) != (shape.name, shape.size) or size * scale < 12:
            wrong.append((shape.name, shape.box, left, right, size, scale))
    assert wrong == []
