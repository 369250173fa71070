"""Pages behind the API server's proxy keep their links behind it."""

from __future__ import annotations

import pytest

from podwire.emulator.kube.apimachinery.proxiedlinks import Behind

POD = "/api/v1/namespaces/default/pods/web/proxy"
BEHIND = Behind(path=POD, target="10.244.1.2:80", request_host="127.0.0.1:6443")


@pytest.mark.parametrize(
    ("link", "behind"),
    [
        ("/next", f"{POD}/next"),
        ("/", f"{POD}/"),
        ("/a/../b/?q=1#part", f"{POD}/b/?q=1#part"),
        ("http://10.244.1.2:80/next", f"{POD}/next"),
        ("https://127.0.0.1:6443/next", f"https://127.0.0.1:6443{POD}/next"),
        (f"{POD}/next", f"{POD}/next"),
        ("next", "next"),
        ("#part", "#part"),
        ("https://example.com/next", "https://example.com/next"),
        ("http://[broken/", "http://[broken/"),
    ],
)
def test_links_to_the_server_itself_stay_behind_the_proxy(link: str, behind: str) -> None:
    assert BEHIND.link(link) == behind


def test_only_links_of_a_page_change() -> None:
    page = """<!DOCTYPE html>
<HTML><head><link rel=stylesheet href="/style.css"><script>if (a < b) { go("/x") }</script></head>
<!-- <a href="/old"> -->
<body data-url="/kept">A &amp; B <img src='/a.png?x=1&amp;y=2' alt/>
<a
  href="/next">é</a></body></HTML>
"""
    assert (
        BEHIND.page(page)
        == f"""<!DOCTYPE html>
<html><head><link rel="stylesheet" href="{POD}/style.css">\
<script>if (a < b) {{ go("/x") }}</script></head>
<!-- <a href="/old"> -->
<body data-url="/kept">A &amp; B <img src="{POD}/a.png?x=1&amp;y=2" alt=""/>
<a href="{POD}/next">é</a></body></HTML>
"""
    )


def test_a_truncated_page_is_passed_through() -> None:
    assert BEHIND.page('<p>one <a href="/two') == '<p>one <a href="/two'
