"""A combination of a link and a workload, and random ones."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    import random

SEGMENT_BYTES: Final = 1400
# What a random bulk transfer should take, and its largest size.
BULK_S: Final = 6
MAX_BULK_BYTES: Final = 2_000_000


class Row(NamedTuple):
    """``rate`` is in kbit/s, times are in ms, and the others in percent; 0 disables a setting.

    Without ``load``, the workload is one transfer of ``size`` bytes.  Otherwise, requests of that
    size take this share of the rate.
    """

    rate: float = 0
    delay: float = 0
    jitter: float = 0
    reorder: float = 0
    loss: float = 0
    size: float = 0
    load: float = 0

    @classmethod
    def parse(cls, text: str) -> Row:
        """Parse the result of ``str``; raises ValueError."""
        settings = dict(word.split("=") for word in text.split())
        if unknown := settings.keys() - cls._fields:
            raise ValueError(f"unknown settings: {unknown}")
        row = cls(**{name: float(value) for name, value in settings.items()})
        if not row.size or (row.load and not row.rate):
            raise ValueError("a row needs a size, and a load needs a rate")
        return row

    def __str__(self) -> str:
        return " ".join(f"{name}={value:.10g}" for name, value in self._asdict().items() if value)

    @property
    def is_random(self) -> bool:
        """True if the link treats packets by chance."""
        return bool(self.jitter or self.reorder or self.loss)

    @property
    def netem(self) -> str:
        """The link as the parameters of tc-netem(8)."""
        parameters = {
            f"delay {self.delay:g}ms {self.jitter:g}ms": self.delay,
            f"reorder {self.reorder:g}%": self.reorder,
            f"loss {self.loss:g}%": self.loss,
            f"rate {self.rate:g}kbit": self.rate,
        }
        return " ".join(text for text, value in parameters.items() if value)

    @property
    def expected_kbit(self) -> float:
        """A rough goodput: the rate, Mathis's formula, or slow start's last round trip."""
        limits = [self.rate * (self.load or 100) / 100 or self.size * 2 / (self.delay or 1)]
        if self.loss and self.delay:
            limits.append(1.22 * SEGMENT_BYTES * 8 / (2 * self.delay) / math.sqrt(self.loss / 100))
        return min(limits)


def random_row(rng: random.Random) -> Row:
    """Return a row from the ranges of the table."""

    def between(low: float, high: float) -> float:
        return float(f"{math.exp(rng.uniform(math.log(low), math.log(high))):.2g}")

    delay = between(5, 150)
    row = Row(
        rate=between(128, 20_000),
        delay=delay,
        jitter=between(delay / 20, delay / 3) if rng.random() < 0.4 else 0,
        reorder=between(1, 25) if rng.random() < 0.25 else 0,
        loss=between(0.1, 5) if rng.random() < 0.5 else 0,
    )
    if rng.random() < 0.3:
        # Each request takes 20 to 250 ms at a goodput that the link allows.
        kbit = row.expected_kbit * rng.uniform(0.3, 0.7)
        size = round(kbit * between(20, 250) / 8, -2)
        return row._replace(size=max(size, 200), load=max(round(100 * kbit / row.rate), 1))
    return row._replace(size=min(round(row.expected_kbit * 125 * BULK_S, -4), MAX_BULK_BYTES))
