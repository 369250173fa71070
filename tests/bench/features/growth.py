"""The exponent with which a cost grows, without its fixed part."""

from __future__ import annotations

from typing import Final

FACTOR: Final = 10
# On an idle host, equal runs differ by about this share,
# so a smaller difference is no measurement.
NOISE: Final = 0.1
EXPONENTS: Final = tuple(tenths / 10 for tenths in range(1, 41))


def growth(size: int, costs: tuple[float, float, float]) -> str:
    """Format the k of ``fixed + a * n ** k``, from the costs of 1, ``size`` and ten times that.

    If the cost of ``size`` is lost in the noise of the fixed cost, only a lower bound is known.
    """
    least, small, large = costs
    noise = NOISE * least
    if large - least <= noise:
        return "flat"
    measured = (large - least) / max(small - least, noise)

    def error(exponent: float) -> float:
        expected = float(((FACTOR * size) ** exponent - 1) / (size**exponent - 1))
        return max(expected / measured, measured / expected)

    return f"{'≥ ' if small - least < noise else ''}{min(EXPONENTS, key=error)}"
