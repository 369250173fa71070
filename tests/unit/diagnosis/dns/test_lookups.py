"""Which stage of a lookup is blamed if it fails, is slow, or gives the wrong address."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.dns.lookups import explain_lookup
from podwire.diagnosis.core.model.attempt import Lookup
from podwire.diagnosis.core.model.finding import Depth
from tests.support.diagnosis.dns import (
    DNS_IP,
    DNS_POD_IP,
    SEARCH,
    answer,
    dns_cluster,
    dns_pod,
    resolv_conf,
    resolver,
    review,
)
from tests.support.diagnosis.evidence import Fields, service
from tests.support.diagnosis.journal import journal
from tests.support.diagnosis.services import (
    CLUSTER_IP,
    POD_CLIENT,
    attempt,
    client_pod,
    finding,
    kind_of,
    probe,
    step,
)

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.attempt import Attempt, Exchange
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding

NOWHERE = "192.0.2.53"
FIREWALL = finding(
    "firewall-drop", "Machine/node-1", "A rule drops it", "Remove it", Depth.FIREWALL
)
SYMPTOM = finding("symptom", "Machine/node-1", "It is lost", "Look", Depth.UNKNOWN)
WRONG_REVIEW = {"coredns-1": review("ConfigMap/kube-system/coredns")}
OWN_SETTINGS = {"dnsPolicy": "None"}
DNS_IS_BROKEN = [dns_pod(ready=False, node="node-7")]


def query(result: str, *steps: Fields, **fields: Any) -> Exchange:
    return probe(DNS_IP, 53, result, *steps, **{"protocol": "udp", "purpose": "lookup"} | fields)


LOST_QUERY = query("timeout", step(), step("drop", "node-1", detail="filter FORWARD"))
WAITING_QUERY = query("timeout", step(), step("deliver", "node-1", detail="to a socket"))


def cluster(spec: Fields | None = None, **fields: Any) -> Evidence:
    """Return a cluster with DNS, the Service "web", and the client with fields of its spec."""
    return dns_cluster(
        service("web"), client_pod(spec=spec), **{"resolvers": [resolver()]} | fields
    )


def lookup(name: str = "web", error: str = "", server: str = DNS_IP, **fields: Any) -> Lookup:
    defaults = {"source": "dns", "servers": (server, "192.0.2.54") if server else ()}
    if not error:
        defaults["addresses"] = (CLUSTER_IP,)
    return Lookup(name, error=error, **defaults | fields)


def explain(
    result: Lookup | None,
    *exchanges: Exchange,
    evidence: Evidence | None = None,
    of_query: Finding | None = None,
    of_connection: Finding | None = None,
    **fields: Any,
) -> Finding | None:
    """Explain a lookup; the other layers give these causes for the query and the connection."""

    def other_layers(made_up: Attempt, _evidence: Evidence) -> Finding | None:
        assert made_up.lookup is None
        (connection,) = made_up.exchanges
        assert connection.purpose == "connect"
        assert connection.result != "no-reply"
        return of_query if connection.port == 53 else of_connection

    traced = attempt(*exchanges, lookup=result, **fields)
    return explain_lookup(traced, evidence or cluster(), other_layers)


def test_a_quick_correct_lookup_has_no_cause_unless_a_replica_is_wrong() -> None:
    assert explain(lookup(), probe()) is None
    assert kind_of(explain(lookup(), dns_reviews=WRONG_REVIEW)) == "dns-answer"


@pytest.mark.parametrize(
    ("name", "kind"),
    [
        ("example.org", "name-unknown"),
        ("webb", "name-misspelled"),
        ("web.svc", "name-domain"),
        ("web-0.web", "selector-mismatch"),
        ("web", "unknown"),
    ],
)
def test_with_a_working_server_the_name_is_blamed(name: str, kind: str) -> None:
    assert kind_of(explain(lookup(name, "NXDOMAIN"), LOST_QUERY, of_query=FIREWALL)) == kind


def test_a_machine_has_no_search_domains_to_blame() -> None:
    node = POD_CLIENT._replace(pod="")
    assert kind_of(explain(lookup("web.svc", "NXDOMAIN"), client=node)) == "unknown"


def test_an_external_name_is_explained_with_the_first_predicted_answer() -> None:
    reviews = {
        "a": review(),
        "b": review(answer=answer("", "hosts")),
        "c": review(answer=answer("", "file")),
    }
    result = explain(lookup("example.org", "NXDOMAIN"), dns_reviews=reviews)
    assert result is not None
    assert result.cause.endswith("hosts answers")


def test_a_failed_server_comes_before_the_name_but_a_starting_one_only_before_a_right_name() -> (
    None
):
    def kind(name: str, pods: list[Fields], **fields: Any) -> str | None:
        return kind_of(
            explain(lookup(name, "unreachable", **fields), evidence=cluster(dns_pods=pods))
        )

    starting = [dns_pod(ready=False)]
    assert kind("webb", DNS_IS_BROKEN) == "pod-node-missing"
    assert kind("web", starting) == kind("example.org", starting) == "pod-starting"
    assert kind("webb", starting) == "name-misspelled"
    assert kind("webb", DNS_IS_BROKEN, source="api") == "name-misspelled"
    assert kind_of(explain(lookup("webb", "NXDOMAIN"), dns_reviews=WRONG_REVIEW)) == "dns-answer"


def test_the_nodes_resolver_is_blamed_only_for_an_existing_service() -> None:
    evidence = cluster({"dnsPolicy": "Default"})
    assert kind_of(explain(lookup("web", "NXDOMAIN", NOWHERE), evidence=evidence)) == "dns-policy"
    assert (
        kind_of(explain(lookup("webb", "NXDOMAIN", NOWHERE), evidence=evidence))
        == "name-misspelled"
    )


@pytest.mark.parametrize(
    ("name", "error", "server", "is_blamed"),
    [
        ("example.org", "timeout", NOWHERE, True),
        ("example.org", "unreachable", "", True),
        ("web", "timeout", DNS_POD_IP, False),
        ("web", "NXDOMAIN", DNS_POD_IP, True),
        ("example.org", "NXDOMAIN", NOWHERE, False),
        ("web", "NXDOMAIN", CLUSTER_IP, False),
    ],
)
def test_another_server_is_blamed_if_it_cannot_exist_or_denies_an_existing_service(
    name: str, error: str, server: str, is_blamed: bool
) -> None:
    result = explain(lookup(name, error, server), evidence=cluster(OWN_SETTINGS))
    assert (kind_of(result) == "dns-server") is is_blamed


@pytest.mark.parametrize("result", ["timeout", "no-reply"])
def test_a_lost_query_is_explained_as_a_packet(result: Any) -> None:
    lost = replace(LOST_QUERY, result=result)
    assert explain(lookup(error="timeout"), lost, of_query=FIREWALL) == replace(
        FIREWALL,
        cause="The DNS queries of pod/client are lost: A rule drops it",
        effects=("the DNS queries of pod/client are lost",),
    )


@pytest.mark.parametrize("kind", ["policy-dns", "dns-down"])
def test_a_cause_that_mentions_dns_is_not_prefixed(kind: Any) -> None:
    cause = replace(FIREWALL, kind=kind)
    assert explain(lookup(error="timeout"), LOST_QUERY, of_query=cause) == cause


def test_a_query_that_is_lost_for_an_unknown_reason_is_not_blamed_on_the_name() -> None:
    assert explain(lookup("webb", "timeout"), LOST_QUERY, of_query=SYMPTOM) == finding(
        "unknown",
        "Name/webb",
        f"The cause is unknown: asking {DNS_IP} and 192.0.2.54 for webb ends with timeout; last "
        "seen on node-1: filter FORWARD",
        "Read the log of CoreDNS: kubectl -n kube-system logs -l k8s-app=kube-dns",
        Depth.UNKNOWN,
    )
    for result, ending in [
        (
            explain(lookup(error="SERVFAIL", server=""), LOST_QUERY),
            "no name server for web ends with SERVFAIL",
        ),
        (explain(lookup(error="timeout"), query("timeout")), "for web ends with timeout"),
        (explain(lookup(error="timeout")), "for web ends with timeout"),
    ]:
        assert result is not None
        assert result.cause.endswith(ending)


@pytest.mark.parametrize(
    ("traced", "kind"),
    [
        (WAITING_QUERY, "dns-upstream"),
        (query("ok"), "dns-upstream"),
        (query("timeout", step()), "firewall-drop"),
        (query("timeout", step("deliver"), step("drop")), "firewall-drop"),
        (query("timeout", step("deliver"), step(direction="reply")), "firewall-drop"),
    ],
)
def test_a_server_that_received_the_query_and_sent_nothing_waits_for_its_upstream(
    traced: Exchange, kind: str
) -> None:
    assert kind_of(explain(lookup("example.org", "timeout"), traced, of_query=FIREWALL)) == kind


def test_without_the_api_only_the_path_of_the_query_is_examined() -> None:
    evidence = cluster(api_error="refused")
    assert kind_of(explain(lookup("webb", "NXDOMAIN"), evidence=evidence)) == "unknown"
    result = explain(lookup(error="timeout"), LOST_QUERY, evidence=evidence, of_query=FIREWALL)
    assert kind_of(result) == "firewall-drop"


@pytest.mark.parametrize(
    ("subject", "depth", "wins"),
    [
        ("Machine/node-1", Depth.WORKLOAD, True),
        ("Machine/node-1", Depth.SERVICE, False),
        ("Pod/client", Depth.KERNEL, True),
        ("Pod/kube-system/coredns-1", Depth.KERNEL, True),
        ("Pod/web-1", Depth.KERNEL, False),
    ],
)
def test_a_cause_of_the_connection_wins_if_it_is_as_deep_and_not_about_the_server(
    subject: str, depth: Depth, wins: bool
) -> None:
    other = finding("link", subject, "It is cut", "Heal it", depth)
    evidence = cluster(dns_pods=DNS_IS_BROKEN)
    result = explain(
        lookup(error="timeout"), LOST_QUERY, probe(), evidence=evidence, of_connection=other
    )
    if wins:
        assert result == replace(other, effects=("web does not resolve",))
    else:
        assert kind_of(result) == "pod-node-missing"


def test_any_known_cause_of_a_failed_connection_explains_an_unanswered_lookup() -> None:
    def kind(error: str, connection: Exchange, cause: Finding | None) -> str | None:
        return kind_of(explain(lookup(error=error), LOST_QUERY, connection, of_connection=cause))

    of_server = finding("link", "Pod/web-1", "It is cut", "Heal it")
    assert kind("timeout", probe(), of_server) == "link"
    assert kind("timeout", probe(), SYMPTOM) == kind("timeout", probe(), None) == "unknown"
    assert kind("timeout", probe(result="ok"), of_server) == "unknown"
    assert kind("SERVFAIL", probe(), of_server) == "unknown"


def test_a_foreign_address_is_blamed_on_the_search_domains_or_the_hosts_file() -> None:
    own = resolver(resolv_conf(search="example.org"), hosts=[(7, "192.0.2.9", "web")])

    def kind(name: str = "web", address: str = "192.0.2.9", **fields: Any) -> str | None:
        result = lookup(name, addresses=(address,), **fields)
        return kind_of(explain(result, evidence=cluster(resolvers=[own])))

    assert kind() == "dns-search"
    assert kind(source="hosts") == "hosts-shadow"
    assert kind(address=CLUSTER_IP) is None
    assert kind(aliases=("example.org",)) is None
    assert kind(source="api") is None
    assert kind("other") is None


def test_a_pods_own_hostname_hides_a_service_only_if_the_connection_fails() -> None:
    def result(name: str, hostname: str, outcome: str) -> Finding | None:
        evidence = dns_cluster(service(name), client_pod(spec={"hostname": hostname}))
        own = lookup(name, source="hosts", addresses=(POD_CLIENT.ip,))
        exchanges = probe(result="ok"), probe(result=outcome)
        return explain(own, *exchanges, evidence=evidence)

    assert result("web", "web", "refused") == finding(
        "hosts-shadow",
        "Pod/client",
        f"In pod client, web is {POD_CLIENT.ip} because that is its hostname, which hides Service "
        "web",
        "Use the name web.default",
        Depth.WORKLOAD,
    )
    assert kind_of(result("client", "", "refused")) == "hosts-shadow"
    assert result("web", "web", "ok") is None
    assert result("web", "", "refused") is None


@pytest.mark.parametrize(
    ("duration_s", "round_trips_s", "is_slow"),
    [
        (0.49, [], False),
        (0.5, [], True),
        (0.5, [None], True),
        (4.99, [0.01, 0.25], False),
        (5, [0.25], True),
    ],
)
def test_a_lookup_is_slow_from_half_a_second_and_twenty_round_trips(
    duration_s: float, round_trips_s: list[float | None], is_slow: bool
) -> None:
    probes = [probe(result="ok", round_trip_s=time_s) for time_s in round_trips_s]
    assert (explain(lookup(duration_s=duration_s), *probes) is not None) is is_slow


def test_a_slow_lookup_is_reported_only_if_the_connection_is_healthy() -> None:
    slow, connection = lookup(duration_s=5), probe(result="ok", round_trip_s=0.002)
    assert explain(slow, connection) == finding(
        "dns-slow",
        "Name/web",
        "The lookup of web takes 5.0 s, the connection only 2.0 ms: DNS queries or their responses "
        "are lost or late",
        "Trace it again, or watch the queries with 'podwire capture'",
        Depth.UNKNOWN,
    )
    assert explain(slow, connection, lost=1) is None
    assert explain(slow, probe()) is None


def test_a_slow_lookup_is_blamed_on_a_fault_a_dead_first_server_or_the_querys_path() -> None:
    def cause(*exchanges: Exchange, server: str = DNS_IP, **fields: Any) -> str:
        slow, evidence = lookup(server=server, duration_s=5), cluster(OWN_SETTINGS, **fields)
        result = explain(slow, *exchanges, evidence=evidence, of_query=FIREWALL)
        assert result is not None
        return result.cause.removeprefix(
            "The lookup of web takes 5.0 s, the connection only 0.0 ms"
        )

    unknown = ": DNS queries or their responses are lost or late"
    delayed = {"dns_port": {"loss": 0, "delay_s": 5}}
    assert cause(LOST_QUERY, node_state=delayed).startswith(". Cluster DNS is slow")
    assert cause(server=DNS_POD_IP, node_state=delayed) == unknown
    assert cause(LOST_QUERY, server=NOWHERE).startswith(". Pod client asks the name server")
    assert cause(LOST_QUERY) == ". The DNS queries of pod/client are lost: A rule drops it"
    assert cause(query("ok", round_trip_s=0.5)) == ". A rule drops it"
    assert cause(query("ok", round_trip_s=0.49)) == cause(query("ok")) == unknown


def test_a_trace_to_cluster_dns_itself_is_explained_by_the_server() -> None:
    def kind(*exchanges: Exchange, **fields: Any) -> str | None:
        return kind_of(explain(None, *exchanges, evidence=cluster(**fields)))

    assert (
        kind(probe(DNS_POD_IP, 53, "timeout", step(), step("drop", origin="dns-fault")))
        == "dns-down"
    )
    assert kind(LOST_QUERY, dns_pods=DNS_IS_BROKEN) == "pod-node-missing"
    for other in (
        probe(DNS_IP, 53),
        probe(DNS_IP, 54, protocol="udp"),
        probe(CLUSTER_IP, 53, protocol="udp"),
    ):
        assert kind(other, dns_pods=DNS_IS_BROKEN) is None
    assert kind(LOST_QUERY, dns={}) is None
    assert kind(WAITING_QUERY, dns_reviews=WRONG_REVIEW) == "dns-answer"
    assert kind(WAITING_QUERY, LOST_QUERY, dns_reviews=WRONG_REVIEW) is None


def test_a_short_name_means_the_service_that_the_pods_own_search_domain_has_led_to() -> None:
    right, wrong = (f"{namespace}.svc.cluster.local" for namespace in ("shop", "shpo"))
    before, now = (client_pod(spec={"dnsConfig": {"searches": [each]}}) for each in (right, wrong))
    cart = service("cart", namespace="shop")

    def cause(domain: str, *objects: Fields, write: Any) -> str:
        resolvers = [resolver(resolv_conf(search=f"{SEARCH} {domain}"))]
        evidence = dns_cluster(*objects, resolvers=resolvers, **journal(write))
        result = explain(lookup("cart", "NXDOMAIN"), evidence=evidence)
        assert result is not None
        return result.cause

    assert f"never asks for cart.{right}" in cause(wrong, now, cart, write=(before, now))
    assert "was deleted" in cause(right, before, write=(cart, None))
    assert "There is no Service cart" in cause(wrong, now, cart, write=(None, now))
