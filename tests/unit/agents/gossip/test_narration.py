"""The descriptions of members' updates, and the pairs that a node relays for."""

from __future__ import annotations

from podwire.agents.gossip.core.links.report import Report, with_report
from podwire.agents.gossip.core.narration import advertisements, is_refutation, relayed_pairs
from podwire.agents.gossip.core.streams import MemberRecord, MemberState
from podwire.agents.gossip.core.tags import ALL_LINKS_OK, LINKS, NodeTags, emit_tags, parse_tags
from podwire.emulator.net.addr import Prefix, parse_ip

BASE = parse_ip("127.1.1.0")


def node(number, *down, state=MemberState.ALIVE, incarnation=1, has_report=True):
    subnets = (Prefix.parse(f"10.244.{number}.0/24"),)
    meta = NodeTags(parse_ip("172.17.4.0") + number, subnets, 8472, 8473).emit()
    if has_report:
        meta = with_report(meta, Report(down=frozenset(BASE + each for each in down)))
    else:
        meta = emit_tags({name: text for name, text in parse_tags(meta).items() if name != LINKS})
    return MemberRecord(f"n{number}", BASE + number, 7946, meta, incarnation, state)


def test_only_what_has_changed_is_described():
    former_owner = node(2, state=MemberState.LEFT)._replace(name="former")

    def described(old, new):
        return [*advertisements(old, new, [node(2), former_owner])]

    assert described(None, node(1)) == ["advertises 10.244.1.0/24"]
    assert described(node(1, state=MemberState.DEAD), node(1)) == ["advertises 10.244.1.0/24"]
    assert described(node(1), node(1, 2)) == ["advertises that its link to n2 is down"]
    assert described(node(1, 2), node(1, 2, 3)) == [
        "advertises that its links to n2 and 127.1.1.3 are down"
    ]
    assert described(node(1, 2), node(1)) == ["no longer advertises a faulty link"]
    assert not described(node(1, 2), node(1, 2, state=MemberState.SUSPECT))
    assert not described(None, node(1, state=MemberState.DEAD))
    assert not described(node(1), node(1)._replace(meta=b"\xff\xc1 not tags"))


def test_a_refutation_is_a_newer_sign_of_life_of_a_suspect():
    suspect = node(1, state=MemberState.SUSPECT)
    assert is_refutation(suspect, node(1, incarnation=2))
    assert not is_refutation(suspect, node(1))
    assert not is_refutation(suspect, node(1, incarnation=2, state=MemberState.DEAD))
    assert not is_refutation(node(1), node(1, incarnation=2))
    assert not is_refutation(None, node(1))


def test_only_the_relay_that_the_ends_choose_names_them():
    def relays(second):
        members = [node(1, 4), second, node(3), node(4)]
        return {m.name: pairs for m in members if (pairs := relayed_pairs(m.ip, members))}

    assert relays(node(2)) == {"n2": [("n1", "n4")]}
    for state in (MemberState.SUSPECT, MemberState.DEAD):
        assert relays(node(2, state=state)) == {"n3": [("n1", "n4")]}
    serf_agent = node(2)._replace(meta=emit_tags({LINKS: ALL_LINKS_OK}))
    assert relays(serf_agent) == {"n3": [("n1", "n4")]}
    assert relays(node(2, has_report=False)) == {"n2": [("n1", "n4")]}
