"""What an UPDATE does to a session's channels."""

from __future__ import annotations

import pytest

from podwire.agents.bird.core.config import Limit, LimitAction
from podwire.agents.bird.core.messages.attribute_decoder import DecodeContext
from podwire.agents.bird.core.messages.attribute_encoder import attribute
from podwire.agents.bird.core.messages.attributes import GRACEFUL_SHUTDOWN
from podwire.agents.bird.core.messages.capabilities import Capabilities
from podwire.agents.bird.core.net import Afi, Net, parse_address
from podwire.agents.bird.core.path import NextHop
from podwire.agents.bird.core.routes.channel import Stats
from podwire.agents.bird.core.routes.update_receiver import LoopChecks, UpdateReceiver
from podwire.agents.bird.core.session.negotiation import negotiate
from tests.support.bgp.bgp_core import A, B, C, Recorder, Rib, peer_error, sequence, words
from tests.support.bgp.bgp_speakers import bgp
from tests.support.bgp.bgp_updates import AS_PATH, GOOD, NEXT_HOP, ORIGIN, update

CHECKS = LoopChecks(local_as=64512, allow_local_as=1, router_id=11, cluster_id=22)
KEY6 = Net.parse("fd00:1::/64").key
GLOBAL, LINK_LOCAL = parse_address("fd00::9"), parse_address("fe80::9")
BAD_MED = attribute(0x80, 4, b"")


def reach(nlri: bytes = KEY6, hop: bytes = GLOBAL, *, afi: int = 2, safi: int = 1) -> bytes:
    return attribute(0x80, 14, bytes((0, afi, safi, len(hop))) + hop + b"\0" + nlri)


def unreach(nlri: bytes = KEY6, *, afi: int = 2, safi: int = 1) -> bytes:
    return attribute(0x80, 15, bytes((0, afi, safi)) + nlri)


class Session:
    """A receiver with a channel for each family, of which ``families`` were negotiated."""

    def __init__(self, families=(1, 2), *, add_path=(), link="", checks=CHECKS, **changes) -> None:
        config = bgp("x", "10.0.0.9", **changes)
        capabilities = Capabilities(families=families, add_path=add_path)
        self.ipv4, self.ipv6 = (Rib(afi).channel(preference=100 + afi) for afi in Afi)
        self.ipv4.with_path_ids = bool(add_path)
        self.errors: list[str] = []
        self.ends_of_rib: list[Afi] = []
        self.receiver = UpdateReceiver(
            config,
            negotiate(config, capabilities, capabilities, 90),
            {Afi.IPV4: self.ipv4, Afi.IPV6: self.ipv6},
            DecodeContext(internal=config.internal),
            checks,
            on_end_of_rib=self.ends_of_rib.append,
            on_bad=self.errors.append,
            link=link,
        )

    def receive(self, attributes: bytes, nlri: bytes = b"", withdrawn: bytes = b"") -> list[bytes]:
        """Receive an UPDATE, and return the networks in both tables."""
        self.receiver.receive(update(attributes, nlri, withdrawn), 5.0)
        return [*self.ipv4.table.routes, *self.ipv6.table.routes]


@pytest.mark.parametrize(
    ("foreign", "looped"),
    [
        (attribute(0x80, 9, words(22)), attribute(0x80, 9, words(11))),
        (attribute(0x80, 10, words(11, 33)), attribute(0x80, 10, words(33, 22))),
        (attribute(0x40, 2, sequence(64512)), attribute(0x40, 2, sequence(64512, 1, 64512))),
    ],
    ids=["ORIGINATOR_ID", "CLUSTER_LIST", "AS_PATH"],
)
def test_a_route_that_came_from_us_replaces_the_earlier_one_with_nothing(
    foreign: bytes, looped: bytes
) -> None:
    """RFC 4456 §8 and RFC 4271 §9.1.2; a loop is no error of the peer."""
    session = Session()
    assert session.receive(foreign + GOOD + reach(), A) == [A, KEY6]
    assert session.receive(looped + GOOD, A) == [KEY6]
    assert session.receive(looped + GOOD + reach()) == []
    assert (session.errors, session.ipv4.received) == ([], {})


def test_a_route_gets_the_next_hop_and_the_preference_of_its_family() -> None:
    session = Session()
    session.receive(GOOD + reach(), A)
    ipv4, ipv6 = session.ipv4.table.best(A), session.ipv6.table.best(KEY6)
    assert (ipv4.attrs.next_hop, ipv4.attrs.preference) == (parse_address("10.0.0.9"), 101)
    assert (ipv6.attrs.next_hop, ipv6.attrs.preference, ipv6.learned_at) == (GLOBAL, 102, 5.0)
    session.ipv4.preference = 100
    session.receive(ORIGIN + AS_PATH + reach(B, b"\x0b\0\0\1", afi=1))
    assert session.ipv4.table.best(B).attrs.next_hop == b"\x0b\0\0\1"
    assert session.receiver.updates == 2


def test_one_update_can_withdraw_and_announce_in_both_families() -> None:
    session = Session()
    assert session.receive(GOOD + reach(), A + B + C) == [A, B, C, KEY6]
    assert session.receive(b"", withdrawn=A) == [B, C, KEY6]
    assert session.receive(GOOD, A, withdrawn=B) == [C, A, KEY6]
    assert session.receive(unreach(), withdrawn=C) == [A]
    assert session.receive(unreach(A, afi=1)) == []
    assert (session.errors, session.ends_of_rib) == ([], [])


def test_only_an_otherwise_empty_update_is_an_end_of_rib() -> None:
    session = Session()
    session.receive(unreach(b""), withdrawn=A)
    session.receive(unreach(b"") + GOOD, A)
    session.receive(unreach(b"") + GOOD + reach())
    assert session.ends_of_rib == []
    session.receive(b"")
    session.receive(unreach(b""))
    assert session.ends_of_rib == [Afi.IPV4, Afi.IPV6]


def test_families_that_were_not_negotiated_are_ignored() -> None:
    only_ipv6, only_ipv4, both = Session((2,)), Session((1,)), Session()
    assert only_ipv6.receive(GOOD, A, withdrawn=B) == only_ipv6.receive(b"") == []
    assert only_ipv4.receive(GOOD + reach()) == only_ipv4.receive(unreach(b"")) == []
    assert only_ipv4.ends_of_rib == only_ipv6.ends_of_rib == []
    both.receive(GOOD + reach())
    for family in ({"afi": 3}, {"safi": 2}):
        assert both.receive(GOOD + reach(b"\0", **family) + unreach(**family)) == [KEY6]


@pytest.mark.parametrize(
    ("attributes", "nlri", "errors"),
    [
        (b"", A, ["ORIGIN or AS_PATH is missing"]),
        (ORIGIN + NEXT_HOP, A, ["ORIGIN or AS_PATH is missing"]),
        (ORIGIN + AS_PATH, A, ["NEXT_HOP is missing"]),
        (BAD_MED, A, ["MULTI_EXIT_DISC of 0 octets"]),
        (BAD_MED + GOOD + attribute(0x80, 9, words(11)), A, ["MULTI_EXIT_DISC of 0 octets"]),
        (reach(), b"", ["ORIGIN or AS_PATH is missing"]),
        (unreach(), A, ["ORIGIN or AS_PATH is missing"]),
        (ORIGIN + AS_PATH + reach(), A, ["NEXT_HOP is missing"] * 2),
        (BAD_MED + reach(hop=bytes(16)), b"", ["MULTI_EXIT_DISC of 0 octets"]),
        (GOOD + b"\xc0" + reach()[1:], b"", ["attribute 14 has flags 0xc0"]),
        (GOOD + reach(hop=bytes(16)), b"", ["NEXT_HOP is not a unicast IPv6 address"]),
        (
            GOOD + reach(hop=LINK_LOCAL),
            b"",
            ["NEXT_HOP is link-local, but the neighbor is not on a link"],
        ),
    ],
)
def test_routes_with_bad_attributes_are_reported_and_not_imported(
    attributes: bytes, nlri: bytes, errors: list[str]
) -> None:
    session = Session()
    assert (session.receive(attributes, nlri), session.errors) == ([], errors)


def test_the_session_is_reset_if_the_affected_routes_are_unknown() -> None:
    """RFC 7606 §5.2 and §5.3."""
    for attributes in (BAD_MED, BAD_MED + unreach(), b"\xc0" + unreach()[1:]):
        assert peer_error(Session().receive, attributes) == (3, 1, b"")
    assert peer_error(Session().receive, GOOD, A[:-1]) == (3, 10, b"")
    assert Session().receive(BAD_MED + unreach(), A) == Session().receive(ORIGIN + unreach()) == []


def test_a_neighbor_on_the_link_is_reached_by_its_global_or_else_its_link_local_address() -> None:
    session = Session(link="eth1")
    for hop in (LINK_LOCAL, bytes(16) + LINK_LOCAL):
        session.receive(GOOD + reach(hop=hop))
        assert session.ipv6.table.best(KEY6).nexthops == (NextHop(LINK_LOCAL, "eth1"),)
    for each, resolved in ((session, GLOBAL), (Session(), GLOBAL + LINK_LOCAL)):
        each.receive(GOOD + reach(hop=GLOBAL + LINK_LOCAL))
        hop = each.ipv6.table.best(KEY6).hop
        assert (hop.address, hop.dev) == (resolved, "")


def test_graceful_shutdown_lowers_the_local_preference_of_external_routes_if_honored() -> None:
    def local_pref(community: int, **changes: object) -> int:
        session = Session(**changes)
        session.receive(GOOD + attribute(0xC0, 8, words(community)), A)
        return session.ipv4.table.best(A).attrs.local_pref

    assert local_pref(GRACEFUL_SHUTDOWN, peer_as=65001) == 0
    assert local_pref(GRACEFUL_SHUTDOWN, peer_as=65001, honor_graceful_shutdown=False) == 100
    assert local_pref(GRACEFUL_SHUTDOWN) == local_pref(5, peer_as=65001) == 100


def test_each_path_identifier_names_a_separate_route() -> None:
    session = Session(add_path=((1, 3),))
    session.receive(GOOD, words(1) + A + words(2) + A + words(1) + B)
    session.receive(b"", withdrawn=words(1) + A)
    assert set(session.ipv4.received) == {words(2) + A, words(1) + B}
    assert [path.path_id for path in session.ipv4.table.paths(A)] == [2]


def test_bogus_bad_and_excess_routes_count_as_received_and_invalid() -> None:
    session, trace = Session(), Recorder()
    session.ipv4.receive_limit, session.ipv4.trace = Limit(1, LimitAction.BLOCK), trace
    assert session.receive(GOOD, b"\x08\x7f" + A + B) == session.receive(GOOD, C) == [A]
    assert [(call[1], call[3]) for call in trace.take("import_rejected")] == [
        ("ignored [limit]", B),
        ("ignored [limit]", C),
    ]
    assert session.receive(BAD_MED, A + B) == []
    assert session.ipv4.stats == Stats(
        imp_updates_received=6, imp_updates_invalid=5, imp_updates_accepted=1
    )


def test_bad_attributes_withdraw_the_routes_of_every_path_identifier() -> None:
    session, nlri = Session(add_path=((1, 3),)), words(1) + A + words(2) + B
    assert (session.receive(GOOD, nlri), session.receive(BAD_MED, nlri)) == ([A, B], [])
