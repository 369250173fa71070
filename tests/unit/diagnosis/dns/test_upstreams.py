"""A query that CoreDNS forwards is a call of its pod."""

from __future__ import annotations

from podwire.diagnosis.core.dns.upstreams import forwarded, unanswered
from podwire.diagnosis.core.model.finding import Depth
from podwire.emulator.host.control.reasons import Reason
from tests.support.diagnosis.dns import DNS_POD_IP, dns_cluster, review
from tests.support.diagnosis.services import finding

SERVERS = [("192.0.2.53", 53), ("192.0.2.54", 5353)]
QUERY = {
    "servers": SERVERS,
    "protocol": "udp",
    "reason": Reason("dns-upstream", "CoreDNS gets no response", "Undo the edit"),
}


def test_each_server_of_a_query_gets_a_flow_from_the_replica():
    reviews = dict.fromkeys(("coredns-1", "deleted"), review(upstream_queries=[QUERY]))
    [(_, flows)] = forwarded(reviews, dns_cluster())
    assert [flow[1:5] for flow in flows] == [(DNS_POD_IP, *server, "udp") for server in SERVERS]


def test_the_corefile_is_blamed_only_if_no_server_is_at_its_address():
    absent = finding(
        "unused-address", "Address/192.0.2.53", "Nothing has it", "Look", Depth.SERVICE
    )
    found = unanswered(QUERY, absent)
    assert (found.cause, found.remedy) == (
        "CoreDNS gets no response; nothing has it.",
        "Undo the edit",
    )
    rule = finding(
        "firewall-drop", "Machine/node-1", "A rule drops it", "Remove it", Depth.FIREWALL
    )
    found = unanswered(QUERY, rule)
    assert (found.kind, found.remedy) == ("firewall-drop", "Remove it")
    assert found.cause.endswith("no response from its upstream server 192.0.2.53.")
