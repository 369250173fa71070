"""Peers with routes, for sessions that close and come back."""

from __future__ import annotations

from podwire.agents.bird.core.config import GracefulRestart
from podwire.agents.bird.core.messages.capabilities import Capabilities, Restart
from podwire.agents.bird.core.messages.message import (
    UPDATE,
)
from podwire.agents.bird.core.net import Net
from tests.support.bgp.bgp_speakers import HandPeer, bgp, speaker_config
from tests.support.bgp.bgp_updates import update

BOTH = ("192.168.1.0/24", "192.168.2.0/24")


INSIDE = bytes.fromhex("40010100 400200 4003040a000009 40050400000064")


RESTART = Restart(120, False, False, ((1, True),))


def keys(*nets: str) -> bytes:
    return b"".join(Net.parse(net).key for net in nets)


def capable(**changes: object) -> Capabilities:
    settings: dict[str, object] = {
        "families": (1,),
        "route_refresh": True,
        "as4": 64512,
        "enhanced_refresh": True,
        "restart": RESTART,
        **changes,
    }
    return Capabilities(**settings)  # type: ignore[arg-type]


def with_routes(capabilities: Capabilities, **changes: object) -> HandPeer:
    settings: dict[str, object] = {"graceful_restart": GracefulRestart.ON, **changes}
    config = bgp("x", "10.0.0.9", passive=True, **settings)
    peer = HandPeer(speaker_config("10.0.0.1", [config], ["10.1.0.0/24"]))
    peer.establish(capabilities)
    peer.send(UPDATE, update(INSIDE, keys(*BOTH)))
    return peer


def learnt(peer: HandPeer) -> list[str]:
    return sorted(net for net in peer.nets() if net in BOTH)
