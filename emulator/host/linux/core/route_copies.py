"""Marks Podwire's own real routes and rules; the runner imports this without the network stack."""

from __future__ import annotations

from typing import Final

# A routing protocol number that is unassigned in Linux.
COPY_PROTOCOL: Final = 77
