"""CoreDNS with IPv6 addresses: AAAA, ip6.arpa, dashed names, and IPv6 in the Corefile."""

from __future__ import annotations

import ipaddress

import pytest

from podwire.emulator.userland.dns.core.message import Reply, address_of_reverse
from tests.support.net.dns_server import KUBERNETES, NameServer

SVC = "default.svc.cluster.local."


def reverse(address: str) -> str:
    return f"{ipaddress.ip_address(address).reverse_pointer}."


@pytest.fixture
def server() -> NameServer:
    made = NameServer()
    made.add_service("web", "10.96.0.5", clusterIPs=["10.96.0.5", "fd00:96::5"])
    made.add_service("six", "fd00:96::6")
    made.add_service("db", "None")
    made.add_endpoints(
        "db", {"addresses": ["fd00:1::"]}, {"addresses": ["FD00:1:0::4"], "hostname": "db-0"}
    )
    return made


@pytest.mark.parametrize(
    ("name", "kind", "data"),
    [
        (f"web.{SVC}", "A", ["10.96.0.5"]),
        (f"web.{SVC}", "AAAA", ["fd00:96::5"]),
        (f"six.{SVC}", "A", []),
        (f"db.{SVC}", "AAAA", ["fd00:1::", "fd00:1::4"]),
        (f"fd00-1--0.db.{SVC}", "AAAA", ["fd00:1::"]),
        ("fd00-1--4.default.pod.cluster.local", "AAAA", ["fd00:1::4"]),
        (reverse("fd00:96::5"), "PTR", [f"web.{SVC}"]),
        (reverse("fd00:1::4"), "PTR", [f"db-0.db.{SVC}"]),
    ],
)
def test_records(server: NameServer, name: str, kind: str, data: list[str]) -> None:
    found = server.ask(name, kind)
    assert (found.rcode, [line.split()[3] for line in found.answer]) == ("NOERROR", data)


def test_srv_has_both_addresses_as_additional_records(server: NameServer) -> None:
    found = server.ask(f"_http._tcp.web.{SVC}", "SRV")
    assert found.additional == [f"web.{SVC} 30 A 10.96.0.5", f"web.{SVC} 30 AAAA fd00:96::5"]


@pytest.mark.parametrize(
    "name", ["ip6.arpa.", "1.ip6.arpa.", "g." * 32 + "ip6.arpa.", "::1.in-addr.arpa.", "."]
)
def test_incomplete_reverse_names_are_no_address(name: str) -> None:
    assert address_of_reverse(name) == ""


def test_reverse_zone_of_a_prefix() -> None:
    server = NameServer(KUBERNETES.replace("in-addr.arpa ip6.arpa", "fd00:96::/110"))
    server.add_service("six", "fd00:96::3:6")
    assert server.ask(reverse("fd00:96::3:6"), "PTR").rcode == "NOERROR"
    assert server.ask(reverse("fd00:96::4:6"), "PTR").rcode == "REFUSED"


@pytest.mark.parametrize(("to", "port"), [("fd00::53", 53), ("[fd00::53]:5353", 5353)])
def test_hosts_and_forward(to: str, port: int) -> None:
    asked = []

    def elsewhere(exchange) -> Reply:
        asked.append((exchange.server, exchange.port))
        return Reply()

    corefile = f".:53 {{\nhosts {{\nFD00:0::7 seven\nfallthrough\n}}\nforward . {to}\n}}\n"
    server = NameServer(corefile, elsewhere=elsewhere)
    assert server.ask(reverse("fd00::7"), "PTR").answer[0].endswith("PTR seven.")
    server.ask("example.com")
    assert asked == [("fd00::53", port)]
