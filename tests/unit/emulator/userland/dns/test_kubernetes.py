"""The plugin ``kubernetes``: the responses that the DNS specification requires."""

from __future__ import annotations

import pytest

from tests.support.net.dns_server import KUBERNETES, NameServer

SOA = (
    "cluster.local. 30 SOA ns.dns.cluster.local. hostmaster.cluster.local. "
    "1800000000 7200 1800 86400 30"
)


@pytest.fixture
def server() -> NameServer:
    made = NameServer()
    made.add_service("web", "10.96.0.5")
    made.add_service("db", "None")
    made.add_endpoints(
        "db",
        {"addresses": ["10.244.1.3"], "conditions": {"ready": True}},
        {"addresses": ["10.244.2.4"], "hostname": "db-0"},
        {"addresses": ["10.244.2.5"], "conditions": {"ready": False}},
    )
    return made


def test_the_cluster_address_keeps_the_case_of_the_query(server: NameServer) -> None:
    found = server.ask("Web.default.svc.cluster.local")
    assert found.answer == ["Web.default.svc.cluster.local. 30 A 10.96.0.5"]
    assert found.reply.authoritative


def test_other_type_is_no_data(server: NameServer) -> None:
    found = server.ask("web.default.svc.cluster.local", "AAAA")
    assert (found.rcode, found.answer, found.authority) == ("NOERROR", [], [SOA])


@pytest.mark.parametrize(
    "name",
    [
        "nope.default.svc.cluster.local",
        "web.nowhere.svc.cluster.local",
        "web.default.cluster.local",
        "a.b.c.web.default.svc.cluster.local",
        "_x._tcp.web.default.svc.cluster.local",
        "10-244-1.default.pod.cluster.local",
        "10-244-1-3.nowhere.pod.cluster.local",
    ],
)
def test_unknown_names(server: NameServer, name: str) -> None:
    found = server.ask(name)
    assert (found.rcode, found.answer, found.authority) == ("NXDOMAIN", [], [SOA])


@pytest.mark.parametrize(
    "name", ["cluster.local", "svc.cluster.local", "default.svc.cluster.local"]
)
def test_names_above_a_service_exist(server: NameServer, name: str) -> None:
    found = server.ask(name)
    assert (found.rcode, found.answer) == ("NOERROR", [])


def test_headless_service_has_its_ready_endpoints(server: NameServer) -> None:
    name = "db.default.svc.cluster.local"
    assert server.ask(name).answer == [f"{name}. 30 A 10.244.1.3", f"{name}. 30 A 10.244.2.4"]


@pytest.mark.parametrize(("host", "ip"), [("db-0", "10.244.2.4"), ("10-244-1-3", "10.244.1.3")])
def test_endpoints_by_name(server: NameServer, host: str, ip: str) -> None:
    name = f"{host}.db.default.svc.cluster.local"
    assert server.ask(name).answer == [f"{name}. 30 A {ip}"]


def test_service_records(server: NameServer) -> None:
    name = "_http._tcp.web.default.svc.cluster.local"
    found = server.ask(name, "SRV")
    assert found.answer == [f"{name}. 30 SRV 0 100 80 web.default.svc.cluster.local."]
    assert found.additional == ["web.default.svc.cluster.local. 30 A 10.96.0.5"]


def test_service_records_of_a_headless_service(server: NameServer) -> None:
    name = "_http._tcp.db.default.svc.cluster.local"
    assert server.ask(name, "SRV").answer == [
        f"{name}. 30 SRV 0 50 8080 10-244-1-3.db.default.svc.cluster.local.",
        f"{name}. 30 SRV 0 50 8080 db-0.db.default.svc.cluster.local.",
    ]


def test_pods_by_address_are_not_looked_up(server: NameServer) -> None:
    name = "10-9-9-9.default.pod.cluster.local"
    assert server.ask(name).answer == [f"{name}. 30 A 10.9.9.9"]


@pytest.mark.parametrize(
    ("ip", "names"),
    [
        ("10.96.0.5", ["web.default.svc.cluster.local."]),
        ("10.244.2.4", ["db-0.db.default.svc.cluster.local."]),
        ("10.244.1.3", ["10-244-1-3.db.default.svc.cluster.local."]),
        ("10.244.2.5", []),
        ("192.0.2.1", []),
    ],
)
def test_names_of_addresses(server: NameServer, ip: str, names: list[str]) -> None:
    question = ".".join(reversed(ip.split("."))) + ".in-addr.arpa."
    found = server.ask(question, "PTR")
    assert found.answer == [f"{question} 30 PTR {name}" for name in names]
    assert found.rcode == ("NOERROR" if names else "NXDOMAIN")


def test_external_names_are_followed_inside_the_cluster(server: NameServer) -> None:
    server.add_service("alias", type="ExternalName", externalName="web.default.svc.cluster.local")
    name = "alias.default.svc.cluster.local"
    assert server.ask(name).answer == [
        f"{name}. 30 CNAME web.default.svc.cluster.local.",
        "web.default.svc.cluster.local. 30 A 10.96.0.5",
    ]


def test_a_cycle_of_external_names(server: NameServer) -> None:
    for name, other in (("a", "b"), ("b", "a")):
        target = f"{other}.default.svc.cluster.local"
        server.add_service(name, type="ExternalName", externalName=target)
    found = server.ask("a.default.svc.cluster.local")
    assert (found.rcode, found.answer) == ("NOERROR", [])


def test_version_and_start_of_authority(server: NameServer) -> None:
    name = "dns-version.cluster.local"
    assert server.ask(name, "TXT").answer == [f'{name}. 28800 TXT "1.1.0"']
    assert server.ask("cluster.local", "SOA").answer == [SOA]


def test_deleted_service_is_forgotten(server: NameServer) -> None:
    meta = {"name": "web", "namespace": "default"}
    server.names.service_changed({"metadata": meta}, None)
    assert server.ask("web.default.svc.cluster.local").rcode == "NXDOMAIN"
    assert server.ask("5.0.96.10.in-addr.arpa", "PTR").rcode == "NXDOMAIN"


def test_before_syncing_unknown_names_get_servfail(server: NameServer) -> None:
    server.synced = False
    assert server.ask("nope.default.svc.cluster.local").rcode == "SERVFAIL"


def test_verified_pods() -> None:
    server = NameServer(KUBERNETES.replace("insecure", "verified"))
    server.add_namespace("default")
    pod = {"metadata": {"name": "p", "namespace": "default"}, "status": {"podIP": "10.1.2.3"}}
    server.names.pod_changed(None, pod)
    assert server.ask("10-1-2-3.default.pod.cluster.local").rcode == "NOERROR"
    assert server.ask("10-1-2-4.default.pod.cluster.local").rcode == "NXDOMAIN"


@pytest.mark.parametrize("port", [-1, 0, 1, 65535, 65536, 70000])
def test_a_port_out_of_range_has_no_service_record(server: NameServer, port: int) -> None:
    server.add_service("odd", "None")
    server.add_endpoints("odd", {"addresses": ["10.244.3.3"], "hostname": "a"}, port=port)
    name = "odd.default.svc.cluster.local"
    found = server.ask(f"_http._tcp.{name}", "SRV")
    records = [f"_http._tcp.{name}. 30 SRV 0 100 {port} a.{name}."] if port in (1, 65535) else []
    assert (found.rcode, found.answer) == ("NOERROR", records)
    assert server.ask(name).answer == [f"{name}. 30 A 10.244.3.3"]


@pytest.mark.parametrize("kind", ["A", "AAAA", "CNAME", "SRV", "TXT", "MX"])
def test_an_external_name_that_is_an_address_does_not_exist(server: NameServer, kind: str) -> None:
    server.add_service("alias", type="ExternalName", externalName="192.0.2.7")
    found = server.ask("alias.default.svc.cluster.local", kind)
    assert (found.rcode, found.answer) == ("NXDOMAIN", [])


def test_an_address_with_a_trailing_dot_is_a_name(server: NameServer) -> None:
    server.add_service("alias", type="ExternalName", externalName="192.0.2.7.")
    name = "alias.default.svc.cluster.local"
    assert server.ask(name).answer == [f"{name}. 30 CNAME 192.0.2.7."]


def test_an_external_name_has_no_names_for_ports(server: NameServer) -> None:
    server.add_service("alias", type="ExternalName", externalName="web.default.svc.cluster.local")
    assert server.ask("_http._tcp.alias.default.svc.cluster.local", "SRV").rcode == "NXDOMAIN"
