"""Writes the prefix sets of filters in BIRD's notation."""

from __future__ import annotations

from podwire.agents.bird.core.filters.language import NetIn, NetPattern
from podwire.agents.bird.core.net import Net


def net_in(*texts: str) -> NetIn:
    """``net ~ [ … ]`` of texts such as ``10.0.0.0/8``, ``10.0.0.0/8+`` and ``10.0.0.0/8{24,26}``.

    As in BIRD's prefix sets a bare prefix matches only itself; ``-`` as a suffix (shorter ones) is
    not taken.  Raises UsageError.
    """
    return NetIn(tuple(_pattern(text) for text in texts))


def _pattern(text: str) -> NetPattern:
    if text.endswith("+"):
        return NetPattern.inside(Net.parse(text[:-1]))
    net_text, brace, lengths = text.partition("{")
    net = Net.parse(net_text)
    if not brace:
        return NetPattern.exactly(net)
    low, _, high = lengths.rstrip("}").partition(",")
    return NetPattern(net, int(low), int(high))
