"""Durations are formatted as Go formats them."""

from __future__ import annotations

import pytest

from podwire.emulator.base.go.durations import format_duration


@pytest.mark.parametrize(
    ("seconds", "digits", "text"),
    [
        (0, 9, "0s"), (1e-9, 9, "1ns"), (1.1e-6, 9, "1.1µs"), (0.0022, 9, "2.2ms"),
        (0.25, 9, "250ms"), (1.5, 9, "1.5s"), (10, 9, "10s"), (60, 9, "1m0s"), (3600, 9, "1h0m0s"),
        (-5, 9, "-5s"), (82799.94, 1, "22h59m59.9s"), (59.9996, 3, "1m0s"), (-0.4, 0, "0s"),
    ],
)  # fmt: skip
def test_format_duration(seconds: float, digits: int, text: str) -> None:
    assert format_duration(seconds, digits) == text
