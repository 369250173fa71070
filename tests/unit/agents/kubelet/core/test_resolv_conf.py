"""A pod's /etc/resolv.conf, as Kubernetes' page "DNS for Services and Pods" describes it."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from podwire.agents.kubelet.core.resolv_conf import ResolvConf, resolv_conf
from tests.support.cluster.kubelet_values import CONFIG, pod_spec

OF_NODE = "search lan\nnameserver 192.0.2.1\nnameserver 192.0.2.2\noptions ndots:1 edns0\n"
OF_CLUSTER = (
    "search shop.svc.cluster.local svc.cluster.local cluster.local lan\n"
    "nameserver 10.3.0.10\n"
    "options ndots:5\n"
)


def file_of(**spec: Any) -> ResolvConf:
    return resolv_conf(pod_spec(**spec), CONFIG, OF_NODE)


def only(**dns_config: Any) -> ResolvConf:
    return file_of(dnsPolicy="None", dnsConfig=dns_config)


def test_the_policy_chooses_between_the_cluster_and_the_node() -> None:
    of_cluster, of_node = ResolvConf(OF_CLUSTER.encode()), ResolvConf(OF_NODE.encode())
    assert file_of() == of_cluster
    assert file_of(dnsPolicy="ClusterFirstWithHostNet", hostNetwork=True) == of_cluster
    assert file_of(dnsPolicy="Default") == of_node
    assert file_of(hostNetwork=True) == of_node
    assert resolv_conf(pod_spec(), replace(CONFIG, cluster_dns=""), OF_NODE) == of_node


def test_dns_config_adds_entries_once_and_replaces_options() -> None:
    dns_config = {
        "nameservers": ["192.0.2.2", "192.0.2.3"],
        "searches": ["corp", "lan"],
        "options": [{"name": "ndots", "value": "2"}, {"name": "rotate"}],
    }
    assert file_of(dnsPolicy="Default", dnsConfig=dns_config) == ResolvConf(
        b"search lan corp\n"
        b"nameserver 192.0.2.1\nnameserver 192.0.2.2\nnameserver 192.0.2.3\n"
        b"options ndots:2 edns0 rotate\n"
    )


def test_a_fourth_server_is_omitted_with_a_warning() -> None:
    warning = (
        "Nameserver limits were exceeded, some nameservers have been omitted, "
        "the applied nameserver line is: ::1 ::2 ::3"
    )
    assert only(nameservers=["::1", "::2", "::3", "::4"]) == ResolvConf(
        b"nameserver ::1\nnameserver ::2\nnameserver ::3\n", (warning,)
    )


def test_search_domains_beyond_the_limits_are_omitted_with_a_warning() -> None:
    short = [f"d{number}" for number in range(33)]
    # With their separators, these have 2,032 of the 2,048 characters.
    long = [letter * 253 for letter in "abcdefgh"]
    for given, kept in (
        (short, short[:32]),
        (["x" * 254, "y" * 253], ["y" * 253]),
        ([*long, "z" * 17], long),
        ([*long, "z" * 16, "last"], [*long, "z" * 16]),
    ):
        text = f"search {' '.join(kept)}\n".encode()
        warning = (
            "Search Line limits were exceeded, some search paths have been omitted, "
            f"the applied search line is: {' '.join(kept)}"
        )
        assert only(searches=given) == ResolvConf(text, (warning,))
        assert only(searches=kept) == ResolvConf(text)
