"""The content of ``weave report`` for a peer in a known state."""

from __future__ import annotations

import random

import pytest

from podwire.agents.weave.core.ipam.allocator import Allocator
from podwire.agents.weave.core.ipam.messages import Entry, NodeId
from podwire.agents.weave.core.ipam.storage import Address
from podwire.agents.weave.core.mesh.switch import KnownMac
from podwire.agents.weave.core.mesh.targets import TargetState
from podwire.agents.weave.core.report import connections_report, ipam_report, make_report
from podwire.emulator.net.addr import Prefix
from tests.support.networks.weave_values import Neighbour, new_mesh, peer

NOBODY, N1, N2, N9 = (f"00:00:00:00:00:0{number}" for number in (0, 1, 2, 9))
POOL = Prefix(16, 28)


def wall_time(now: float) -> float:
    return now + 60


def allocator_of(mesh, quorum: int = 0) -> Allocator:
    allocator = Allocator(
        NodeId(1, 7), "n1", POOL, quorum=quorum, rng=random.Random(0), wall_time=float, save=len
    )
    allocator.connect(mesh.add_channel("IPallocation", allocator))
    return allocator


def test_the_router_section_has_peers_routes_and_addresses() -> None:
    mesh = new_mesh(trusted_subnets=(POOL,))
    neighbour = Neighbour(mesh, peer(2, version=0))
    neighbour.establish()
    neighbour.advertise(peer(2, [1], short_id=None))
    mesh.data_plane.switch.macs[bytes(6)] = KnownMac((9).to_bytes(6, "big"), seen_at=1.0)
    report = make_report(mesh, allocator_of(mesh), wall_time)
    router = report["Router"]

    assert (report["Ready"], router["Name"], router["NickName"]) == (False, N1, "n1")
    assert (router["ProtocolMinVersion"], router["ProtocolMaxVersion"]) == (1, 2)
    assert (router["Encryption"], router["TrustedSubnets"]) == (False, ["0.0.0.16/28"])
    link = {"Address": "10.0.0.1:6783", "Outbound": True, "Established": True}
    assert router["Peers"][1] == {
        "Name": N2,
        "NickName": "n2",
        "UID": 102,
        "ShortID": 0,
        "Version": 1,
        "Connections": [{"Name": N1, "NickName": "n1", **link}],
    }
    assert router["Peers"][0]["ShortID"] == mesh.topology.own.short_id
    assert router["UnicastRoutes"] == [{"Dest": N1, "Via": NOBODY}, {"Dest": N2, "Via": N2}]
    assert router["BroadcastRoutes"] == [{"Source": N1, "Via": [N2]}, {"Source": N2, "Via": None}]
    assert router["MACs"] == [
        {"Mac": NOBODY, "Name": N9, "NickName": "", "LastSeen": "1970-01-01T00:01:01Z"}
    ]


@pytest.mark.parametrize(
    ("password", "is_trusted", "prefix", "attributes"),
    [
        (None, False, "", {"mtu": 1438}),
        (b"secret", False, "encrypted   ", {"mtu": 1414, "encrypted": True}),
        (b"secret", True, "unencrypted ", {"mtu": 1438}),
    ],
)
def test_a_connection_shows_its_state_its_mtu_and_its_encryption(
    password, is_trusted, prefix, attributes
) -> None:
    mesh = new_mesh(password=password, trusted_subnets=(Prefix.parse("10.0.0.0/8"),))
    neighbour = Neighbour(mesh, peer(2), trusts_us=is_trusted)
    for state in ("pending", "established"):
        assert connections_report(mesh, wall_time) == [
            {
                "Address": "10.0.0.2:40000",
                "Outbound": False,
                "State": state,
                "Info": f"{prefix}sleeve {N2}(n2)",
                "Attrs": {"name": "sleeve", **attributes},
            }
        ]
        neighbour.establish()


def test_addresses_without_a_connection_show_why_and_when_they_are_tried() -> None:
    mesh = new_mesh()
    mesh.connect(list("abcdef"), now=0.0)
    states = [
        (TargetState.SUSPENDED, "", 0),
        (TargetState.ATTEMPTING, "", 0),
        (TargetState.ATTEMPTING, "refused", 0),
        (TargetState.WAITING, "", 2),
        (TargetState.WAITING, "refused", 2),
        (TargetState.WAITING, "ourself", None),
    ]
    for target, state in zip(mesh.targets.by_address.values(), states, strict=True):
        target.state, target.error, target.try_at = state
    assert [tuple(row.values()) for row in connections_report(mesh, wall_time)] == [
        ("b:6783", True, "connecting", "", None),
        ("c:6783", True, "retrying", "refused", None),
        ("d:6783", True, "waiting", "until: 1970-01-01T00:01:02Z", None),
        ("e:6783", True, "failed", "refused, retry: 1970-01-01T00:01:02Z", None),
        ("f:6783", True, "failed", "ourself, retry: never", None),
    ]


@pytest.mark.parametrize(("quorum", "known"), [(0, 0), (2, 1)])
def test_the_vote_is_shown_while_a_request_waits_for_it(quorum, known) -> None:
    mesh = new_mesh()
    allocator = allocator_of(mesh, quorum)
    assert ipam_report(mesh, allocator)["Paxos"] is None
    allocator.allocate("a", POOL, repr)
    allocator.claim("b", Address(20, 28), repr, later=True)
    report = ipam_report(mesh, allocator)
    assert report["Paxos"] == {"Elector": quorum > 0, "KnownNodes": known, "Quorum": quorum}
    assert report["PendingAllocates"] == ["a"]
    assert report["PendingClaims"] == [{"Ident": "b", "CIDR": "0.0.0.20/28"}]


def test_each_entry_of_the_ring_shows_whether_its_owner_is_reachable() -> None:
    mesh = new_mesh()
    allocator = allocator_of(mesh)
    allocator.ring.entries = [Entry(16, 1, 3, 0), Entry(20, 9, 0, 0)]
    allocator.owned = {"a": (Address(17, 28), Address(18, 28))}
    report = ipam_report(mesh, allocator)
    assert (report["RangeNumIPs"], report["ActiveIPs"]) == (16, 2)
    assert [tuple(entry.values()) for entry in report["Entries"]] == [
        ("0.0.0.16", 4, N1, "n1", True, 3),
        ("0.0.0.20", 12, N9, "", False, 0),
    ]
