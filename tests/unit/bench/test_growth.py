"""The growth exponents of the table of features."""

from __future__ import annotations

import pytest

from tests.bench.features.growth import growth


@pytest.mark.parametrize("size", [2, 5, 1000])
@pytest.mark.parametrize("exponent", [0.5, 1.0, 1.3, 2.0])
def test_a_fixed_cost_does_not_lower_the_exponent(size: int, exponent: float) -> None:
    least, small, large = (0.9 + each**exponent for each in (1, size, 10 * size))
    assert growth(size, (least, small, large)) == str(exponent)


def test_a_cost_that_stays_within_the_noise_is_flat() -> None:
    assert growth(10, (1.0, 0.95, 1.05)) == "flat"


def test_a_small_size_within_the_noise_gives_a_lower_bound() -> None:
    assert growth(1000, (1.0, 0.99, 2.0)) == "≥ 1.0"
