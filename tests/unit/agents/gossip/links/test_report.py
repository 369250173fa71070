"""The format of the tag in which a node advertises its links."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.agents.gossip.core.links.report import (
    NO_PROBLEMS,
    LinkProblem,
    Report,
    parse_report,
    with_report,
)
from podwire.agents.gossip.core.messages import MAX_META
from podwire.agents.gossip.core.tags import NodeTags, emit_tags, parse_tags
from podwire.emulator.net.addr import Prefix, parse_ip

FIRST = parse_ip("127.5.1.1")
TAGS = NodeTags(parse_ip("172.17.4.201"), (Prefix.parse("10.244.0.0/24"),), 8472, 8473)
META = TAGS.emit()
ALSO_LOSSY = (LinkProblem.FLAPPING, LinkProblem.NO_LARGE_PACKETS)
DISJOINT_PROBLEMS = [problem for problem in LinkProblem if problem not in ALSO_LOSSY]


def test_a_node_starts_with_the_report_that_all_links_work() -> None:
    assert parse_tags(META)["links"] == "ok"
    assert parse_report(META) == NO_PROBLEMS
    assert with_report(META, NO_PROBLEMS) == META


def test_addresses_are_a_bitmap_from_the_first_one() -> None:
    down = frozenset(map(parse_ip, ("127.5.1.3", "127.5.1.5", "127.5.1.6", "127.5.9.1")))
    meta = with_report(META, Report(down=down, no_forwarding=frozenset({FIRST})))
    assert parse_tags(meta)["links"] == "down:127.5.1.3/d,127.5.9.1/1 no-forwarding:127.5.1.1/1"


@given(st.dictionaries(st.integers(FIRST, FIRST + 299), st.sampled_from(DISJOINT_PROBLEMS)))
def test_any_report_on_300_nodes_survives(problems: dict[int, LinkProblem]) -> None:
    groups = ({peer for peer in problems if problems[peer] is kind} for kind in DISJOINT_PROBLEMS)
    report = Report(*map(frozenset, groups))
    meta = with_report(META, report)
    assert parse_report(meta) == report
    assert report.problems() == problems
    assert NodeTags.parse(meta) == TAGS


def test_a_report_that_does_not_fit_is_shortened() -> None:
    scattered = frozenset(FIRST + 1000 * number for number in range(200))
    meta = with_report(META, Report(down=scattered))
    report = parse_report(meta)
    assert len(meta) <= MAX_META
    assert report is not None
    assert len(report.down) > 20
    assert report.down < scattered


def test_other_tags_that_fill_the_meta_displace_the_report() -> None:
    others = {"note": "x" * (MAX_META - len(META))}
    meta = TAGS.emit(others)
    assert len(meta) <= MAX_META
    assert parse_report(meta) is None
    assert with_report(meta, Report(down=frozenset({FIRST}))) == meta


@pytest.mark.parametrize("text", ["", "down", "down:", "down:1.2.3/1", "down:1.2.3.4/x", "a:b:c"])
def test_a_malformed_report_counts_as_none(text: str) -> None:
    assert parse_report(emit_tags({"links": text})) is None


def test_a_word_of_an_unknown_kind_is_skipped() -> None:
    report = parse_report(emit_tags({"links": "narrow:127.5.1.2/1 lossy:127.5.1.1/1"}))
    assert report == Report(lossy=frozenset({FIRST}))


@pytest.mark.parametrize(
    ("round_trips", "text"),
    [({}, "rtt:0.0.0.0/0"), ({FIRST + 4: 7, FIRST + 2: 40}, "rtt-40-7:127.5.1.3/5")],
)
def test_round_trips_are_in_the_order_of_their_addresses(round_trips: dict, text: str) -> None:
    meta = with_report(META, Report(round_trips=round_trips))
    assert parse_tags(meta)["links"] == text
    assert parse_report(meta) == Report(round_trips=round_trips)


@pytest.mark.parametrize("kind", ["rtt-4", "rtt-4-5-6", "rtt-4-x", "rtt-4--5"])
def test_each_address_needs_one_round_trip(kind: str) -> None:
    assert parse_report(emit_tags({"links": f"{kind}:127.5.1.3/5"})) is None


def test_every_link_of_100_distant_nodes_is_listed_by_one_of_its_ends() -> None:
    nodes, links = frozenset(range(FIRST, FIRST + 100)), set()
    for own in nodes:
        report = Report(lossy=nodes, slow=nodes, round_trips=dict.fromkeys(nodes - {own}, 2500))
        advertised = parse_report(with_report(META, report, own))
        assert advertised.groups() == report.groups()
        links.update(frozenset((own, peer)) for peer in advertised.round_trips)
    assert len(links) == 100 * 99 // 2


def test_a_node_without_room_for_its_round_trips_counts_hops_and_keeps_its_problems() -> None:
    down, round_trips = frozenset({FIRST + 1}), dict.fromkeys(range(FIRST + 2, FIRST + 300), 250)
    meta = with_report(META, Report(down, round_trips=round_trips), FIRST)
    assert parse_report(meta) == Report(down)
