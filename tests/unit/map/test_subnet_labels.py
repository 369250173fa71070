"""The label of a node's pod subnets on its card."""

from __future__ import annotations

import pytest

from podwire.map.core.scene.machine_cards import subnets_label


@pytest.mark.parametrize(
    ("room", "label"),
    [(200, "pods 192.168.139.64/26"), (130, "192.168.139.64/26"), (100, "…139.64/26")],
)
def test_a_narrow_card_keeps_the_end_of_the_subnet(room: int, label: str) -> None:
    assert subnets_label("192.168.139.64/26", room) == label
