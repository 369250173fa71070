"""The addresses at which the outside reaches a Service, and those from which it may."""

from __future__ import annotations

from typing import Any

from podwire.apps.reach.blueprint.balancers import assign_addresses, without_assumed_addresses
from podwire.apps.reach.core.entrances import own_addresses, source_ranges
from podwire.apps.reach.core.ranges import address_spans


def balancer(*ingress: Any) -> Any:
    status = {"loadBalancer": {"ingress": list(ingress)}}
    return {"kind": "Service", "spec": {"type": "LoadBalancer"}, "status": status}


def test_source_ranges_may_have_spaces_host_bits_and_ipv6() -> None:
    spec = {"loadBalancerSourceRanges": [" 198.51.100.7/24 ", "2001:db8::/32", "192.0.2.1/32"]}
    assert address_spans(source_ranges({"spec": spec})) == ["192.0.2.1", "198.51.100.0/24"]


def test_a_load_balancer_without_an_ipv4_address_gets_one_that_causes_hide() -> None:
    services = [
        balancer({"ip": "192.0.2.1"}),
        balancer({"hostname": "lb.example.com"}),
        balancer({"ip": "2001:db8::1"}),
    ]
    assign_addresses(services)
    addresses = [own_addresses(service)["load-balancer"][0] for service in services]
    assert len(set(addresses)) == 3
    shown = list(map(without_assumed_addresses, addresses))
    assert shown == ["192.0.2.1", "<load balancer>", "<load balancer>"]
