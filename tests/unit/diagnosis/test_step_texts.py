"""Routes, rules and times are printed as the usual tools print them, but shorter."""

from __future__ import annotations

import pytest

from podwire.diagnosis.core.packets.step_texts import (
    duration,
    route_text,
    rule_text,
    service_of,
)
from tests.support.diagnosis.evidence import route
from tests.support.diagnosis.packets import rule


@pytest.mark.parametrize(
    ("chosen", "text"),
    [
        (route("0.0.0.0/0", "10.0.0.1"), "default via 10.0.0.1 dev eth0"),
        (route("::/0"), "default dev eth0"),
        (route("10.0.0.1/32", type="local", table="local"), "local 10.0.0.1 dev eth0"),
        (route("fd00::1/128", table="7"), "fd00::1 dev eth0 table 7"),
        (route("fd00::/32", device="", type="blackhole"), "blackhole fd00::/32"),
    ],
)
def test_a_route_is_printed_as_by_ip_route(chosen, text):
    assert route_text(chosen) == text


@pytest.mark.parametrize(
    ("saved", "shown"),
    [
        ("-p tcp -m tcp --dport 80 -j DROP", "-p tcp --dport 80 -j DROP"),
        (r'-m comment --comment "a \" b" -j DROP', "-j DROP"),
        ("drop comment word", "drop"),
        ("--probability 0.29999999981 -j DROP", "--probability 0.3 -j DROP"),
    ],
)
def test_a_rule_is_printed_without_what_adds_nothing(saved, shown):
    assert rule_text(rule(text=saved, number=3)) == f"filter FORWARD rule 3: {shown}"


def test_rule_zero_is_the_policy_of_its_chain():
    assert rule_text(rule(number=0)) == "the policy DROP of filter FORWARD"


@pytest.mark.parametrize(
    ("fields", "service"),
    [
        ({"comment": "shop/web:http", "chain": "endpoint-AB12-a/b/tcp/"}, "shop/web"),
        ({"chain": "endpoint-AB12-shop/web/tcp/http__10.0.0.1/80"}, "shop/web"),
        ({"comment": "kubernetes service portals"}, ""),
        ({"comment": "shop/web", "owner": "user"}, ""),
    ],
)
def test_only_kube_proxy_names_a_service_in_a_comment_or_chain(fields, service):
    assert service_of(rule("DNAT", **{"owner": "kube-proxy"} | fields)) == service


def test_a_time_has_at_least_two_digits():
    texts = list(map(duration, (1, 0.9994, 0.01, 0.0099, 0.0004)))
    assert texts == ["1.0 s", "999 ms", "10 ms", "9.9 ms", "0.4 ms"]
