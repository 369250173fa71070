"""What each condition and statement of the filter language means."""

from __future__ import annotations

from podwire.agents.bird.core.filters import language as lang
from podwire.agents.bird.core.filters.evaluation import (
    FRESH_MED,
    FRESH_NEXT_HOP,
    FilterContext,
    FilterVerdict,
    evaluate,
    finish,
    specialise,
)
from podwire.agents.bird.core.filters.language import (
    Accept,
    Attr,
    CommunityKind,
    Const,
    Filter,
    If,
    NetPattern,
    Reject,
    Set,
    Source,
)
from podwire.agents.bird.core.messages.attributes import Attrs
from podwire.agents.bird.core.net import Afi, Net, parse_address
from tests.support.bgp.bgp_core import NET_A, NET_B, A, B, rejecting, sequence, words

CONTEXT = FilterContext(Source.BGP, "eth0")
IS_A, IS_B = (lang.NetIn((NetPattern.exactly(net),)) for net in (NET_A, NET_B))


def run(*statements: lang.Statement, **attrs: object) -> FilterVerdict:
    return evaluate(Filter(statements), NET_A, Attrs(**attrs), CONTEXT)


def is_true(condition: lang.Condition, **attrs: object) -> bool:
    return run(If(condition, (Accept(),)), **attrs).accept


def test_a_comparison_with_a_missing_attribute_is_false() -> None:
    matching = {"=": [5], "!=": [4, 6], "<": [4], "<=": [4, 5], ">": [6], ">=": [5, 6]}
    for operator, expected in matching.items():
        condition = lang.Compare(Attr.MED, operator, 5)
        assert [med for med in (None, 4, 5, 6) if is_true(condition, med=med)] == expected
    assert is_true(lang.Compare(Attr.PATH_LEN, "=", 2), as_path=sequence(1, 2))
    assert is_true(lang.Compare(Attr.SOURCE, "=", Source.BGP))
    assert is_true(lang.Compare(Attr.IFNAME, "=", "eth0"))


def test_zero_is_defined_and_an_empty_value_is_not() -> None:
    assert is_true(lang.Defined(Attr.MED), med=0)
    assert not is_true(lang.Defined(Attr.MED))
    assert not is_true(lang.Defined(Attr.NEXT_HOP))


def test_a_list_in_a_condition_matches_if_any_member_does() -> None:
    hops = lang.NextHopIn((Net.parse("10.0.0.0/24"), Net.parse("fd00::/64"), Net.parse("::/8")))
    assert is_true(hops, next_hop=parse_address("10.0.0.9"))
    assert is_true(hops, next_hop=parse_address("fd00::9") + parse_address("fe80::9"))
    assert not is_true(hops, next_hop=parse_address("10.0.1.9"))
    assert not is_true(hops)
    assert is_true(lang.IfnameMatches(("cali*", "eth?")))
    assert not is_true(lang.IfnameMatches(("cali*",)))
    assert is_true(lang.SourceIn((Source.STATIC, Source.BGP)))
    assert not is_true(lang.SourceIn((Source.STATIC,)))
    assert is_true(lang.NetIn(IS_B.patterns + IS_A.patterns))


def test_path_conditions_look_at_any_position_or_at_the_start() -> None:
    path = sequence(1) + sequence(2, 3)
    assert [is_true(lang.PathContains(asn), as_path=path) for asn in (3, 4)] == [True, False]
    starts = [is_true(lang.PathStartsWith(asns), as_path=path) for asns in [(1, 2), (2, 3)]]
    assert starts == [True, False]


def test_logic_is_the_same_for_constants_and_for_conditions_on_the_network() -> None:
    values = {Const(True): True, Const(False): False, IS_A: True, IS_B: False}
    assert (is_true(lang.All(())), is_true(lang.AnyOf(()))) == (True, False)
    for left, left_value in values.items():
        assert is_true(lang.Not(left)) is not left_value
        for right, right_value in values.items():
            assert is_true(lang.All((left, right))) is (left_value and right_value)
            assert is_true(lang.AnyOf((left, right))) is (left_value or right_value)


def test_a_pattern_limits_the_length_on_both_sides() -> None:
    def lengths(pattern: NetPattern) -> list[int]:
        return [n for n in range(7, 33) if pattern.matches(Net.parse(f"10.0.0.0/{n}"))]

    net = Net.parse("10.0.0.0/30")
    assert lengths(NetPattern(Net.parse("10.0.0.0/8"), 10, 12)) == [10, 11, 12]
    assert (lengths(NetPattern.inside(net)), lengths(NetPattern.exactly(net))) == (
        [30, 31, 32],
        [30],
    )


def test_return_leaves_only_the_innermost_function() -> None:
    leave = If(Const(True), (If(Const(False), (), (lang.Return(),)), Reject()))
    function = lang.Call("f", (Set(Attr.LOCAL_PREF, 7), leave, Reject()))
    assert run(function, Accept()) == FilterVerdict(True, Attrs(local_pref=7))
    assert run(leave, Accept()) == run() == FilterVerdict(False, Attrs())


def test_a_med_or_next_hop_that_the_filter_set_is_marked_as_fresh() -> None:
    med, hop = Set(Attr.MED, 5), Set(Attr.NEXT_HOP, b"abcd")
    assert (run(med).fresh, run(hop).fresh) == (FRESH_MED, FRESH_NEXT_HOP)
    assert run(med, If(IS_A, (hop,)), Accept()).fresh == FRESH_MED | FRESH_NEXT_HOP
    assert run(lang.Unset(Attr.MED), med=5) == FilterVerdict(False, Attrs())


def test_a_community_is_added_once_and_a_path_is_prepended_as_often_as_requested() -> None:
    for kind, value, attrs in [
        (CommunityKind.STANDARD, (1, 2), Attrs(communities=words(0x10002))),
        (CommunityKind.EXTENDED, (5,), Attrs(ext_communities=words(0, 5))),
        (CommunityKind.LARGE, (1, 2, 3), Attrs(large_communities=words(1, 2, 3))),
    ]:
        add, has = lang.AddCommunity(kind, value), lang.HasCommunity(kind, value)
        assert run(add, add, If(has, (Accept(),))) == FilterVerdict(True, attrs)
        assert not is_true(has)
    assert run(lang.PrependAs(7, 2), as_path=sequence(1)).attrs.as_path == sequence(7, 7, 1)


def test_networks_on_one_side_of_a_branch_share_their_verdict() -> None:
    branch = specialise(rejecting(NET_A), Attrs(), CONTEXT)
    for key in (A, B):
        assert finish(branch, Afi.IPV4, key) is finish(branch, Afi.IPV4, key)


def test_a_filter_without_a_name_is_labeled_as_unnamed() -> None:
    assert (Filter(()).label, lang.ACCEPT_ALL.label) == ("(unnamed)", "ACCEPT")
