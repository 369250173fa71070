"""The geometry checker finds each kind of defect that is planted in a legible picture."""

from __future__ import annotations

import pytest

from podwire.map.core.element import Element, element
from podwire.map.core.scene.geometry import Box
from podwire.map.core.scene.shapes import path, pill, rect, text
from tests.support.map_geometry import problems


def picture(*planted: Element, size: str = "940 556") -> list[str]:
    body, name = rect(Box(100, 100, 200, 100), "body"), text("node-0", 110, 120)
    legible = (
        element("g", body, name, class_="machine", data_key="card"),
        path("M0 300H900", "cable"),
        path("M200 200V300", "cable"),
        path("M50 160H120", "track"),
        pill("1 kB/s", Box(400, 290, 60, 20), "flow"),
    )
    return problems(
        element("svg", *legible, *planted, viewBox=f"0 0 {size}", class_="scene").to_json()
    )


def test_a_legible_picture_has_no_problems() -> None:
    assert picture() == []


@pytest.mark.parametrize(
    ("planted", "problem"),
    [
        (path("M250 50V250", "fault"), "runs through 'card'"),
        (path("M250 50V200", "fault"), "runs through 'card'"),
        (path("M50 250C150 100 250 100 350 250", "fault"), "runs through 'card'"),
        (path("M50 120H140", "fault"), "crosses the text 'node-0'"),
        (path("M430 250V350", "fault"), "crosses the text '1 kB/s'"),
        (path("M500 400H950", "fault"), "leaves the picture"),
        (text("other", 130, 124), "'node-0' overlaps 'other'"),
        (text("at the edge", 900, 400), "leaves the picture"),
        (pill("cut", Box(455, 290, 40, 20), "bad"), "overlaps 'pill bad cut'"),
        (pill("cut", Box(200, 160, 40, 20), "bad"), "covers 'card'"),
        (element("text", "small", x=500, y=400, font_size=11), "has 11.0 px"),
        (
            element(
                "g", rect(Box(500, 400, 30, 20), ""), text("too long", 502, 410), class_="pill"
            ),
            "does not fit",
        ),
    ],
)
def test_a_planted_defect_is_found(planted: Element, problem: str) -> None:
    (found,) = picture(planted)
    assert problem in found


def test_a_picture_that_is_scaled_down_is_reported() -> None:
    assert "'node-0' has 9.0 px" in picture(size="940 741")
