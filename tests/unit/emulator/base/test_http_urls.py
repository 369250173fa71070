"""URLs and request targets."""

from __future__ import annotations

import pytest

from podwire.emulator.base.http_urls import authority_of, origin_form, resolved, split_url


@pytest.mark.parametrize(
    ("text", "parts"),
    [
        ("HTTPS://web:1/a", ("https", "web:1", "/a")),
        ("web/login?next=ftp://b/", ("http", "web", "/login?next=ftp://b/")),
        ("web:80?u=a://b", ("http", "web:80", "?u=a://b")),
        ("[::1]#a://b", ("http", "[::1]", "#a://b")),
    ],
)
def test_only_the_start_of_a_url_is_a_scheme(text: str, parts: tuple[str, str, str]) -> None:
    assert split_url(text) == parts


@pytest.mark.parametrize(
    ("target", "authority", "origin"),
    [
        ("/a/http://b/c", "", "/a/http://b/c"),
        ("//b/c", "", "//b/c"),
        ("http://a", "a", "/"),
        ("http://a:1?x=/y", "a:1", "/?x=/y"),
        ("http://a//http://b/", "a", "//http://b/"),
        ("*", "", "*"),
    ],
)
def test_only_the_absolute_form_has_an_authority(target: str, authority: str, origin: str) -> None:
    assert (authority_of(target), origin_form(target)) == (authority, origin)


@pytest.mark.parametrize(
    ("reference", "url"),
    [
        ("", "http://a/b//c?q=/r"),
        ("?", "http://a/b//c?"),
        ("d#e/../f", "http://a/b//d#e/../f"),
        ("../x/http://y/", "http://a/b/x/http://y/"),
        ("/../d/.?/../e", "http://a/d/?/../e"),
        ("//other/d", "http://other/d"),
        ("https://other", "https://other"),
    ],
)
def test_a_redirect_keeps_empty_segments_and_queries(reference: str, url: str) -> None:
    assert resolved("a/b//c?q=/r#top", reference) == url


def test_clients_differ_in_a_base_that_ends_with_a_dot_segment() -> None:
    assert resolved("a/b/..", "c") == "http://a/c"
    assert resolved("a/b/..", "c", normalizes_base=False) == "http://a/b/c"
