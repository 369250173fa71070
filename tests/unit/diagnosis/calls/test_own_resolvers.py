"""Lookups that fail because a program does not follow its pod's resolv.conf."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from podwire.diagnosis.core.calls.own_resolvers import cause_in_program
from podwire.diagnosis.core.calls.stale_addresses import with_stale_address
from tests.support.diagnosis.calls import connection, lookup
from tests.support.diagnosis.dns import DNS_IP, DNS_POD_IP, dns_cluster, resolv_conf, resolver
from tests.support.diagnosis.evidence import service
from tests.support.diagnosis.services import attempt, client_pod, finding

FULL_NAME = "db.default.svc.cluster.local"
CACHE_IP, WRONG_IP = "10.96.0.11", "10.96.0.53"
CLUSTER = dns_cluster(client_pod(), service("db"), resolvers=[resolver(resolv_conf(CACHE_IP))])


@pytest.mark.parametrize(
    ("server", "kind", "advice"),
    [(DNS_IP, "dns-search", FULL_NAME), (WRONG_IP, "dns-server", DNS_IP)],
)
def test_a_program_needs_cluster_dns_and_the_full_name(server: str, kind: str, advice: str) -> None:
    cause = cause_in_program(lookup(name_server=server, is_absolute=True), client_pod(), CLUSTER)
    assert cause is not None
    assert cause.kind == kind
    assert advice in cause.remedy


@pytest.mark.parametrize(
    "call",
    [
        connection(),
        lookup(name_server=DNS_POD_IP),
        lookup(name_server=CACHE_IP),
        lookup(name_server=WRONG_IP, has_succeeded=True),
        lookup("example.com", name_server=WRONG_IP),
        lookup("missing", name_server=DNS_IP, is_absolute=True),
        lookup(FULL_NAME, name_server=DNS_IP, is_absolute=True),
    ],
)
def test_settings_that_can_be_right_are_not_blamed(call: Any) -> None:
    assert cause_in_program(call, client_pod(), CLUSTER) is None


def test_a_query_to_an_unused_address_names_cluster_dns_instead_of_a_restart() -> None:
    unused = finding("unused-address", f"Address/{WRONG_IP}", "Nothing has it.", "Use a name.")
    request = attempt(is_observed=True)
    query = replace(request, destination=request.destination._replace(port=53))
    cause = with_stale_address(unused, query, CLUSTER)
    assert cause.kind == "unused-address"
    assert cause.cause.endswith(f"name server {WRONG_IP}, but cluster DNS is at {DNS_IP}.")
    assert DNS_IP not in with_stale_address(unused, request, CLUSTER).cause


@pytest.mark.parametrize(
    ("kind", "owner", "is_blamed"),
    [("no-listener", "", True), ("no-listener", "Service", False), ("firewall-drop", "", False)],
)
def test_a_query_to_no_server_names_cluster_dns(kind: str, owner: str, is_blamed: bool) -> None:
    failure = finding(kind, "Pod/client", "It fails.", "Repair it.")
    request = attempt(is_observed=True)
    target = request.destination._replace(host="127.0.0.11", port=53, kind=owner)
    cause = with_stale_address(failure, replace(request, destination=target), CLUSTER)
    assert cause.kind == kind
    assert (DNS_IP in cause.remedy) == is_blamed
