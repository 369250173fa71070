"""The notation of times in a report, which is that of the faults' schedules (pure)."""

from __future__ import annotations

from typing import NamedTuple


class Block(NamedTuple):
    """The start of a ``chaos`` or ``schedule`` block; ``number`` counts those of its method."""

    at: float
    method: str
    number: int


class Timescale(NamedTuple):
    """Times count from the start of the latest block, or without blocks from that of the test.

    Times before the first block are negative.  With several blocks, each time names its block.
    """

    start: float
    blocks: tuple[Block, ...] = ()

    def format(self, at: float, *, is_precise: bool = False) -> str:
        """Format a Unix time; with blocks or ``is_precise``, in milliseconds."""
        at = max(at, self.start)  # Kubernetes truncates times to seconds
        if not self.blocks:
            return f"+{at - self.start:.{3 if is_precise else 1}f}s"
        block = next((each for each in reversed(self.blocks) if each.at <= at), self.blocks[0])
        offset = f"{at - block.at:+z.3f}s"
        return offset if len(self.blocks) == 1 else f"{block.method} {block.number} {offset}"

    def beginnings(self) -> list[tuple[float, str]]:
        """Return the time and a line for the start of each block."""
        if len(self.blocks) == 1:
            return [(self.blocks[0].at, f"{self.blocks[0].method}() begins")]
        return [(each.at, f"{each.method}() block {each.number} begins") for each in self.blocks]
