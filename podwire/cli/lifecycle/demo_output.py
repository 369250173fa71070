"""The output that ``podwire demo --overview`` shares with the ``welcome`` service of Compose."""

from __future__ import annotations

import textwrap
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.tables import aligned
from podwire.emulator.net.wire.dissection.dissector import HEADERS
from podwire.emulator.net.wire.dissection.layer import OPAQUE

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.emulator.net.wire.dissection.layer import Layer

# Longer lines are wrapped.
WIDTH: Final = 100


def show(lines: Iterable[str]) -> None:
    """Print indented lines; a long one continues below its last column before any comment."""
    for line in (f"  {each}" for each in lines):
        indent = " " * (line.partition("  #")[0].rfind("  ", 0, WIDTH // 2) + 2)
        text = textwrap.fill(line, WIDTH, subsequent_indent=indent, break_on_hyphens=False)
        print(text, flush=True)


def show_headers(packet: bytes, notes: Mapping[object, str]) -> None:
    """Print each header below the one that carries it.

    ``notes`` has comments for the headers with certain pairs of source and destination address.
    """
    rows = []
    for depth, layer in enumerate(HEADERS.packet(packet).walk()):
        branch = "└ ".rjust(2 * depth) if depth else ""
        addresses = layer.fields.get("src"), layer.fields.get("dst")
        rows.append((branch + _layer_text(layer), notes.get(addresses, "")))
    show(aligned(rows))


def _layer_text(layer: Layer) -> str:
    if layer.protocol == OPAQUE:
        first_line = layer.data.decode(errors="replace").partition("\r\n")[0]
        return first_line if first_line.isprintable() else f"{len(layer.data)} bytes of data"
    return f"{layer.protocol}  {layer.summary}"
