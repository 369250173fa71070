"""The handshake that two peers exchange first: a gob map of strings."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.weave.core.channel import MeshError, Peer
from podwire.agents.weave.core.gob import STRING, Decoder, GobError, Map, encode
from podwire.agents.weave.core.mesh.names import format_name, parse_name
from podwire.agents.weave.core.mesh.records import MAX_TEXT, SHORT_ID_BITS
from podwire.emulator.base.go.booleans import TRUE, parse_bool

if TYPE_CHECKING:
    from collections.abc import Mapping

_FLAVOUR: Final = "mac"
_REQUIRED: Final = ("PeerNameFlavour", "Name", "NickName", "UID", "ConnID")
_FEATURES: Final = Map(STRING, STRING)


class Introduction(NamedTuple):
    """The identity and features of the peer at the other end of a connection.

    ``overlays`` is None for a peer that does not name any.  ``trusts_us`` decides about the data
    plane only: it is encrypted unless both ends trust each other.
    """

    peer: Peer
    connection_id: int
    trusts_us: bool = False
    overlays: tuple[str, ...] | None = None

    def emit(self) -> bytes:
        """Write it as a frame."""
        peer = self.peer
        features = {
            "PeerNameFlavour": _FLAVOUR,
            "Name": format_name(peer.name),
            "NickName": peer.nickname,
            "UID": str(peer.uid),
            "ConnID": str(self.connection_id),
            "Trusted": "true" if self.trusts_us else "false",
        }
        if peer.short_id is not None:
            features["ShortID"] = str(peer.short_id)
        if self.overlays is not None:
            features["Overlays"] = " ".join(self.overlays)
        return encode((_FEATURES, features))

    @classmethod
    def parse(cls, data: bytes) -> Introduction:
        """Read a frame; raises MeshError."""
        try:
            features = Decoder(data).read(_FEATURES) or {}
        except GobError as error:
            raise MeshError(f"features: {error}") from None
        for key in _REQUIRED:
            if key not in features:
                raise MeshError(f"field {key} is missing")
        flavour, nickname = features["PeerNameFlavour"], features["NickName"]
        if flavour != _FLAVOUR:
            raise MeshError(
                f"Peer name flavour mismatch (ours: '{_FLAVOUR}', theirs: '{flavour[:80]}')"
            )
        if len(nickname) > MAX_TEXT:
            raise MeshError(f"nickname too long: {len(nickname)} characters")
        trusted = features.get("Trusted", "false")
        if parse_bool(trusted) is None:
            raise MeshError(f'field Trusted is neither true nor false: "{trusted[:80]}"')
        has_short_id = "ShortID" in features
        peer = Peer(
            parse_name(features["Name"]),
            nickname,
            _number(features, "UID", 64),
            short_id=_number(features, "ShortID", SHORT_ID_BITS) if has_short_id else None,
        )
        overlays = features.get("Overlays")
        return cls(
            peer,
            _number(features, "ConnID", 64),
            trusted in TRUE,
            None if overlays is None else tuple(overlays.split()),
        )


def _number(features: Mapping[str, str], key: str, bits: int) -> int:
    text = features[key]
    # The largest number of 64 bits has 20 digits.
    if not (text.isascii() and text.isdigit() and len(text) <= 20 and int(text) < 1 << bits):
        raise MeshError(f'field {key} is not a {bits}-bit number: "{text[:80]}"')
    return int(text)
