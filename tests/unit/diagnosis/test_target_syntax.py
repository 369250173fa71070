"""The target of a trace is a URL, ``KIND/NAME`` or ``NAME[:PORT]``."""

from __future__ import annotations

import pytest

from podwire.diagnosis.core.probes.target_syntax import (
    parse_url,
    routing_kind_of,
    split_port,
)
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.client.resource import INGRESSES
from podwire.emulator.kube.gateway.kinds import ROUTES


def test_ingresses_and_routes_are_named_as_for_kubectl():
    assert routing_kind_of("ing/shop") is INGRESSES
    assert routing_kind_of("HTTPRoute.gateway.networking.k8s.io/shop") is ROUTES
    assert routing_kind_of("service/shop") is None
    assert routing_kind_of("gateway") is None


@pytest.mark.parametrize(
    ("label", "parts"),
    [
        ("web", ("web", "", "")),
        ("web:http", ("web", ":", "http")),
        ("fd00::80", ("fd00::80", "", "")),
        ("[fd00::1]", ("fd00::1", "", "")),
        ("[fd00::1]:80", ("fd00::1", ":", "80")),
    ],
)
def test_an_ipv6_address_has_a_port_only_after_brackets(label, parts):
    assert split_port(label) == parts


@pytest.mark.parametrize("label", ["[fd00::1", "[fd00::1]80", "[10.0.0.1]", "[x:y]", "web:80:81"])
def test_a_malformed_ipv6_address_is_rejected(label):
    with pytest.raises(UsageError, match="not an IPv6 address"):
        split_port(label)


@pytest.mark.parametrize(
    ("url", "parts"),
    [
        ("http://Web", ("web", 80, "/")),
        ("https://web/a b%20c?x=1#top", ("web", 443, "/a%20b%20c?x=1")),
        ("http://[fd00::1]:8080/", ("fd00::1", 8080, "/")),
    ],
)
def test_a_url_gives_the_request_that_a_browser_would_send(url, parts):
    target = parse_url(url)
    assert (target.host, target.port, target.path) == parts


@pytest.mark.parametrize(
    ("url", "message"),
    [
        ("http://web:99999", "not a valid URL"),
        ("ftp://web", "use HOST:PORT"),
        ("http://", "of the form"),
        ("http://a b", "of the form"),
        ("http://web:0", "of the form"),
        ("http://user@web", "of the form"),
    ],
)
def test_an_unusable_url_is_rejected(url, message):
    with pytest.raises(UsageError, match=message):
        parse_url(url)
