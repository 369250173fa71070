"""The headers that proxies pass on."""

from __future__ import annotations

from podwire.emulator.base.http_forwarding import HOP_BY_HOP, Forwarding, canonical_name


def test_empty_and_repeated_headers_keep_their_order_and_spelling() -> None:
    headers = [("b", "1"), ("A", ""), ("B", "\udcff\xa0"), ("b", "1")]
    assert Forwarding().apply(iter(headers)) == headers


def test_hop_by_hop_headers_are_dropped_in_any_case() -> None:
    headers = [(name.upper(), "x-other") for name in sorted(HOP_BY_HOP)]
    assert Forwarding().apply([*headers, ("A", "1")]) == [("A", "1")]


def test_every_connection_header_names_headers_to_drop() -> None:
    named = [("A", "1"), ("b", "2"), ("C", "3"), ("a", "4")]
    kept = [("Host", "h"), ("AB", "5")]
    headers = [*named, ("Connection", "a ,\tB,, host"), *kept, ("connection", "c")]
    assert Forwarding().apply(headers) == kept
    assert Forwarding(obeys_connection=False).apply(headers) == [*named, *kept]


def test_a_proxy_may_pass_and_drop_further_headers() -> None:
    headers = [("Connection", "Upgrade"), ("Upgrade", "websocket"), ("Expect", "1"), ("A", "2")]
    forwarding = Forwarding(drops=("expect",), passes=("upgrade",))
    assert forwarding.apply(headers) == [("Upgrade", "websocket"), ("A", "2")]


def test_a_list_of_allowed_headers_excludes_all_others() -> None:
    headers = [("A", "1"), ("B", "2"), ("C", "3"), ("Connection", "b")]
    assert Forwarding(only=("a", "b")).apply(headers) == [("A", "1")]
    assert Forwarding(only=()).apply(headers) == []


def test_go_capitalizes_only_after_hyphens() -> None:
    assert [*map(canonical_name, ("x-b3TRACE", "x_a.b"))] == ["X-B3trace", "X_a.b"]
    assert Forwarding(canonical_names=True).apply([("x-a", "b")]) == [("X-A", "b")]
