"""The error for invalid messages."""

from __future__ import annotations

from podwire.emulator.base.errors import WireError


class GossipMessageError(WireError):
    """A packet or stream that is not memberlist's, or not for this cluster; names the error."""
