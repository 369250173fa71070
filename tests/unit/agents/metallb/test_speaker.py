"""The fields of a BGPPeer become the settings of a session, or the reason why there is none."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.metallb.core.peering import routers_of
from podwire.agents.metallb.core.speaker import speaker_config
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.default_topology import default_topology
from podwire.emulator.kube.metallb.model import Peer
from podwire.emulator.net.addr import parse_ip
from podwire.emulator.net.topology import Address

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.agents.bird.core.config import BgpConfig

FIRST, SECOND = Address.parse("10.1.0.11/24"), Address.parse("10.2.0.11/24")
PEER = Peer("tor", parse_ip("10.2.0.1"), 64500, 64501)
FAR = parse_ip("10.9.0.1")


def session(**fields: Any) -> BgpConfig:
    config, _ = speaker_config(FIRST.ip, [FIRST, SECOND], [PEER._replace(**fields)], [])
    return config.bgp[0]


def test_the_source_is_on_the_peers_link_unless_it_is_set() -> None:
    assert session().source_address == SECOND.ip
    assert session(source=FIRST.ip).source_address == FIRST.ip
    assert session(address=FAR, is_multihop=True).source_address == FIRST.ip
    assert session(address=FAR, peer_asn=64500).internal


def test_port_and_timers() -> None:
    found = session(port=1179, hold_s=12.0, keepalive_s=2.0, connect_s=30.0)
    timers = found.timers
    assert found.neighbor_port == 1179
    assert (timers.hold_s, timers.keepalive_s, timers.connect_retry_s) == (12, 2, 30.0)


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"address": FAR}, "ebgpMultiHop is not set"),
        ({"address": SECOND.ip}, "peerAddress is an address of this node"),
        ({"source": FAR}, "sourceAddress 10.9.0.1 is not an address of this node"),
        ({"router_id": 2}, "another BGPPeer sets routerID to 0.0.0.1"),
    ],
)
def test_a_rejected_peer_leaves_the_other_sessions(fields: dict[str, Any], reason: str) -> None:
    peers = [PEER._replace(router_id=1), PEER._replace(name="wrong", **fields)]
    config, (rejected,) = speaker_config(FIRST.ip, [FIRST, SECOND], peers, [])
    assert [each.neighbor for each in config.bgp] == [PEER.address]
    assert rejected.peer.name == "wrong"
    assert reason in rejected.reason


def test_the_default_as_is_not_that_of_a_router(tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text(
        "{nodes: 1, routers: [{name: r1, as: 64501}, {name: r2, as: 64500}], "
        "links: [[node-0, r1], [r1, r2]]}"
    )
    (peer,) = routers_of(default_topology(load_spec(file.read_text())), "node-0")
    assert (peer.name, peer.my_asn, peer.peer_asn) == ("r1", 64502, 64501)
