"""The messages of events that have a computed part."""

from __future__ import annotations

from podwire.agents.kubelet.core import texts


def test_a_pull_takes_whole_milliseconds_and_at_least_one() -> None:
    template = "{image} in {took}, {size} bytes"
    assert texts.pulled(template, "nginx", 1.23412, 7) == "nginx in 1.234s, 7 bytes"
    assert texts.pulled(template, "nginx", 0, 7) == "nginx in 1ms, 7 bytes"


def test_a_container_id_has_twelve_digits() -> None:
    assert texts.of_container("{name} {id}", "app", "0123456789abcdef") == "app 0123456789ab"


def test_a_failed_port_forward_names_the_error_of_each_family() -> None:
    only_ipv4 = texts.forward_failed(80, "s1", "cni-1", "connection refused")
    assert only_ipv4.endswith("IPv6 dial tcp6: address localhost: no suitable address ")
    both = texts.forward_failed(80, "s1", "cni-1", "connection refused", "timed out")
    assert both.endswith("connection refused IPv6 dial tcp6 [::1]:80: connect: timed out ")
