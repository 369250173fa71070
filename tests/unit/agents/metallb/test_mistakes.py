"""The field of a BGPPeer for which a node has no session."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.agents.metallb.core.mistakes import find_mistake
from podwire.emulator.kube.client.announcements import TAKEN
from podwire.emulator.net.topology import Address
from tests.support.diagnosis.obstacles import routed_topology

RACKS = routed_topology(["node-0 tor node-1", "tor spine"], tor={"asn": 65001})


def mistake(taken: tuple[str, ...] = (), **spec: Any) -> Any:
    peer = {
        "apiVersion": "metallb.io/v1beta2",
        "kind": "BGPPeer",
        "metadata": {"name": "tor", "namespace": "metallb-system"},
        "spec": {"myASN": 64500, "peerASN": 65001, "peerAddress": "10.0.0.2"} | spec,
    }
    return find_mistake(peer, "node-0", [Address.parse("10.0.0.1/24")], RACKS, taken)


def test_a_correct_peer_has_no_mistake() -> None:
    assert mistake() is None
    assert mistake(peerAddress="10.1.0.2", ebgpMultiHop=True) is None


@pytest.mark.parametrize(
    ("fields", "cause", "remedy", "argument"),
    [
        ({"taken": ("10.0.0.2",)}, f": {TAKEN}", "Delete MetalLB's BGPPeer", "delete"),
        ({"peerASN": 1}, " has peerASN 1, but the peer is in AS 65001", "Set it to 65001", "65001"),
        (
            {"peerAddress": "10.0.0.3"},
            " has peerAddress 10.0.0.3, but the router tor is 10.0.0.2",
            "Set it to 10.0.0.2",
            "/spec/peerAddress",
        ),
        (
            {"peerAddress": "10.1.0.2"},
            " is on another link, and ebgpMultiHop is not set",
            "Give it nodeSelectors",
            "edit",
        ),
        (
            {"peerPort": 1179},
            " has spec.peerPort: 1179, but it listens on port 179",
            "Remove that setting",
            "/spec/peerPort",
        ),
    ],
)
def test_a_mistake_names_its_field_and_has_one_command(
    fields: dict[str, Any], cause: str, remedy: str, argument: str
) -> None:
    reason = mistake(**fields)
    assert (reason.kind, reason.cause) == ("session-down", f"BGPPeer metallb-system/tor{cause}")
    assert reason.remedy.startswith(remedy)
    (command,) = reason.commands
    assert argument in " ".join(command)


def test_an_unused_address_is_corrected_only_to_a_router_in_the_peers_as() -> None:
    assert mistake(peerAddress="10.0.0.9").remedy == "Set it to 10.0.0.2"
    assert mistake(peerAddress="10.0.0.9", peerASN=1) is None
