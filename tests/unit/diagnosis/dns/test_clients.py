"""The settings of a pod that keep it from resolving the names of Services."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.dns import clients
from podwire.diagnosis.core.model.finding import Depth
from podwire.diagnosis.core.views import resolvers
from tests.support.diagnosis.dns import (
    DNS_IP,
    DNS_POD_IP,
    SEARCH,
    dns_cluster,
    installed_dns,
    resolv_conf,
    resolver,
)
from tests.support.diagnosis.evidence import Fields, cluster, node, service
from tests.support.diagnosis.services import (
    CLUSTER_IP,
    client_pod,
    compact,
    dual_stack,
    finding,
    kind_of,
    slice_of,
    web_pod,
    workload,
)

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.finding import Finding

WEB = service("web")
FULL_NAME = "web.default.svc.cluster.local"
OWN_SETTINGS = client_pod(spec={"dnsPolicy": "None"})
OTHER_SERVER = "192.0.2.53"


def recreated(**spec: Any) -> str:
    """Return the command that replaces the pod "client" with one that has these fields."""
    return (
        "kubectl patch pod client --dry-run=client -o json --type=merge "
        f"-p '{compact({'spec': spec})}' | kubectl replace --force -f -"
    )


def with_policy(policy: str) -> str:
    return f"Recreate the pod with dnsPolicy {policy}: {recreated(dnsPolicy=policy)}"


def about_client(kind: str, cause: str, remedy: str, so: str = "") -> Finding:
    return finding(kind, "Pod/client", cause, remedy, Depth.WORKLOAD, so=so)


def test_resolvers_that_differ_only_in_their_pods_count_once() -> None:
    usual, same, other = resolver(), resolver(pods=["web"]), resolver(libc="musl")
    evidence = cluster(
        node("node-0", resolvers=[usual, other]), node("node-1", resolvers=[same]), "node-2"
    )
    assert resolvers.distinct_resolvers(evidence) == [same, other]


def test_the_resolver_of_a_pod_is_found_by_its_node_namespace_and_name() -> None:
    own = resolver(pods=["web", "client"])
    reported = [resolver(namespace="shop"), resolver(pods=["other"]), own]
    evidence = cluster(node("node-0", resolvers=reported), "node-1")
    assert resolvers.resolver_of(client_pod(), evidence) == own
    assert resolvers.resolver_of(client_pod(node="node-1"), evidence) is None
    assert resolvers.resolver_of(None, evidence) is None


def test_only_the_first_name_server_counts() -> None:
    def asks_dns(text: str) -> bool:
        own: Any = resolver(text)
        return resolvers.asks(own, installed_dns()["Service"])

    assert asks_dns(f"nameserver {DNS_IP}\nnameserver {OTHER_SERVER}\n")
    assert not asks_dns(f"nameserver {OTHER_SERVER}\nnameserver {DNS_IP}\n")
    assert not asks_dns(resolv_conf(server=""))


@pytest.mark.parametrize(
    ("spec", "setting", "policy"),
    [
        ({"dnsPolicy": "Default"}, "dnsPolicy Default", "ClusterFirst"),
        (
            {"dnsPolicy": "Default", "hostNetwork": True},
            "dnsPolicy Default",
            "ClusterFirstWithHostNet",
        ),
        (
            {"hostNetwork": True},
            "hostNetwork with dnsPolicy ClusterFirst",
            "ClusterFirstWithHostNet",
        ),
    ],
)
def test_a_pod_asks_its_node_with_the_policy_default_or_on_the_host_network(
    spec: Fields, setting: str, policy: str
) -> None:
    assert clients.asks_node(client_pod(spec=spec), cluster()) == about_client(
        "dns-policy",
        f"Pod client has {setting}",
        with_policy(policy),
        so="it asks the node's resolver instead of cluster DNS, and that knows no Services",
    )


def test_other_pods_do_not_ask_their_node() -> None:
    for spec in ({}, {"hostNetwork": True, "dnsPolicy": "ClusterFirstWithHostNet"}):
        assert clients.asks_node(client_pod(spec=spec), cluster()) is None


@pytest.mark.parametrize(
    ("kind", "name", "changed"),
    [
        ("ReplicaSet", "my-shop-5d4f", "deployment my-shop"),
        ("StatefulSet", "my-shop", "statefulset my-shop"),
        ("DaemonSet", "my-shop", ""),
        ("CronJob", "my-shop", ""),
    ],
)
def test_a_pods_spec_is_changed_in_its_workload_if_that_exists(
    kind: str, name: str, changed: str
) -> None:
    owners = [{"kind": "Node", "name": "node-0"}, {"kind": kind, "name": name, "controller": True}]
    metadata = {"ownerReferences": owners, "labels": {"pod-template-hash": "5d4f"}}
    client = client_pod(spec={"dnsPolicy": "Default"}, metadata=metadata)
    workloads = [workload("my-shop", each) for each in ("Deployment", "StatefulSet", "CronJob")]
    result = clients.asks_node(client, cluster(objects=workloads))
    assert result is not None
    patch = compact({"spec": {"template": {"spec": {"dnsPolicy": "ClusterFirst"}}}})
    command = f"kubectl patch {changed} --type=merge -p '{patch}'"
    assert result.remedy.partition(": ")[2] == (
        command if changed else recreated(dnsPolicy="ClusterFirst")
    )


def test_a_pod_that_has_chosen_another_first_server_should_use_cluster_dns() -> None:
    evidence = dns_cluster()
    for servers, asked in [
        ([OTHER_SERVER, DNS_IP], f"the name server {OTHER_SERVER}"),
        ([], "no name server"),
    ]:
        assert clients.wrong_server(OWN_SETTINGS, servers, evidence) == about_client(
            "dns-server",
            f"Pod client asks {asked}, but cluster DNS is at {DNS_IP} (set by its dnsPolicy None "
            "and dnsConfig)",
            with_policy("ClusterFirst"),
        )
    assert clients.wrong_server(OWN_SETTINGS, [DNS_IP, OTHER_SERVER], evidence) is None
    assert clients.wrong_server(OWN_SETTINGS, [OTHER_SERVER], dns_cluster(dns={})) is None
    of_node = client_pod(spec={"dnsPolicy": "Default"})
    assert clients.wrong_server(of_node, [OTHER_SERVER], evidence) is None


def test_an_edited_resolv_conf_is_restored() -> None:
    edited = resolver(resolv_conf(OTHER_SERVER), is_edited=True)
    script = (
        f"(echo nameserver {DNS_IP}; echo search {SEARCH}; echo options ndots:5) > /etc/resolv.conf"
    )
    evidence = dns_cluster(resolvers=[edited])
    assert clients.wrong_server(client_pod(), [OTHER_SERVER], evidence) == about_client(
        "dns-server",
        f"Pod client asks the name server {OTHER_SERVER}, but cluster DNS is at {DNS_IP}; its "
        "/etc/resolv.conf is not the one that the kubelet wrote",
        f"Restore the file: kubectl exec client -- sh -c '{script}'",
    )


def test_the_kubelets_choice_of_a_server_blames_the_service_if_none_has_the_address() -> None:
    def kind(servers: list[str], dns: dict[str, Fields]) -> str | None:
        evidence = dns_cluster(WEB, dns=dns, resolvers=[resolver()])
        return kind_of(clients.wrong_server(client_pod(), servers, evidence))

    assert kind([DNS_IP], {}) == "dns-service-missing"
    assert kind([CLUSTER_IP], installed_dns()) is None
    assert kind([], installed_dns()) is None
    without_resolver = dns_cluster()
    assert (
        kind_of(clients.wrong_server(client_pod(), [OTHER_SERVER], without_resolver))
        == "dns-server"
    )
    moved = dns_cluster(dns=installed_dns("10.96.0.99"), resolvers=[resolver()])
    result = clients.wrong_server(client_pod(), [DNS_IP, OTHER_SERVER], moved)
    assert result is not None
    assert result.consequence == f"nothing answers the queries of pods at {DNS_IP}"


def search_problem(
    name: str, text: str = "", pod: Fields = OWN_SETTINGS, **fields: Any
) -> Finding | None:
    return clients.wrong_search(
        pod, name, FULL_NAME, dns_cluster(resolvers=[resolver(text, **fields)])
    )


@pytest.mark.parametrize(
    "name", ["WEB", "web.default", "web.default.svc", FULL_NAME, f"{FULL_NAME}."]
)
def test_the_default_search_domains_complete_each_prefix_of_the_full_name(name: str) -> None:
    assert search_problem(name) is None


def test_nothing_is_known_of_a_pod_without_a_reported_resolver() -> None:
    assert search_problem("web.", pods=["other"]) is None


def test_a_name_that_is_no_prefix_of_the_full_name_cannot_be_completed() -> None:
    has_full_name = f"does not exist; the Service's full name is {FULL_NAME}"
    assert search_problem("web.svc") == about_client(
        "name-domain", f"web.svc {has_full_name}", f"Use the name {FULL_NAME}"
    )
    assert search_problem("web.") == about_client(
        "dns-search",
        f"web. {has_full_name}, and search domains do not apply after a final dot",
        f"Use the name {FULL_NAME}",
    )


@pytest.mark.parametrize(
    ("search", "domains"), [("example.org", "only example.org"), ("", "no domains")]
)
def test_missing_search_domains_are_listed(search: str, domains: str) -> None:
    assert search_problem("web", resolv_conf(search=search)) == about_client(
        "dns-search",
        f"Pod client searches {domains}, so it never asks for {FULL_NAME} (set by its dnsPolicy "
        "None and dnsConfig)",
        with_policy("ClusterFirst"),
    )


def test_a_low_ndots_fails_only_with_musl_and_is_reset_without_losing_other_options() -> None:
    edns, text = {"name": "edns0"}, resolv_conf(options="ndots:1")
    client = client_pod(spec={"dnsConfig": {"options": [{"name": "ndots", "value": "1"}, edns]}})
    assert search_problem("web.default", text, client) is None
    command = recreated(dnsConfig={"options": [edns, {"name": "ndots", "value": "5"}]})
    assert search_problem("web.default", text, client, libc="musl") == about_client(
        "dns-search",
        "Pod client has ndots:1, so its resolver takes web.default for a full name (set by its "
        "dnsConfig)",
        f"Recreate the pod with ndots:5: {command}",
    )


def test_no_aaaa_fails_only_with_glibc_in_an_ipv6_cluster() -> None:
    client = client_pod(spec={"dnsConfig": {"options": [{"name": "no-aaaa"}]}})

    def result(
        versions: tuple[int, ...], options: str = "no-aaaa", libc: str = "glibc"
    ) -> Finding | None:
        evidence = dns_cluster(resolvers=[resolver(resolv_conf(options=options), libc=libc)])
        evidence = replace(evidence, ranges=dict.fromkeys(versions, ("", "")))
        return clients.wrong_search(client, "web", FULL_NAME, evidence)

    assert result((6,)) == about_client(
        "dns-search",
        "Pod client has the option no-aaaa, so it never asks for IPv6 addresses (set by its "
        "dnsConfig)",
        f"Recreate the pod with other options: {recreated(dnsConfig={'options': []})}",
    )
    assert result((6, 4)) is None
    assert result((6,), libc="musl") is None
    assert result((6,), options="ndots:5") is None


def test_resolver_variables_are_blamed_for_the_search_but_not_for_the_server() -> None:
    env = [{"name": name} for name in ("RES_OPTIONS", "HOME", "LOCALDOMAIN")]
    client = client_pod(spec={"dnsPolicy": "None", "containers": [{"name": "main", "env": env}]})
    result = search_problem("web", resolv_conf(search=""), client)
    assert result is not None
    assert result.cause.endswith("(set by its LOCALDOMAIN and RES_OPTIONS)")
    assert result.remedy == "Remove that from its environment"
    result = clients.wrong_server(client, [OTHER_SERVER], dns_cluster())
    assert result is not None
    assert result.remedy == with_policy("ClusterFirst")


def test_the_addresses_of_a_service_and_of_its_endpoints_in_each_family_are_not_foreign() -> None:
    web = service("web", externalIPs=["192.0.2.1"], ipFamilies=["IPv4", "IPv6"])
    ipv6 = slice_of(web_pod(ip="fd00::1"), name="web-6", addressType="IPv6")
    evidence = dual_stack(cluster(objects=[web, slice_of(web_pod()), ipv6]))
    for address in (CLUSTER_IP, "192.0.2.1", "10.244.1.1", "fd00::1"):
        assert not clients.is_foreign(["192.0.2.9", address], web, evidence)
    assert clients.is_foreign(["192.0.2.9"], web, evidence)


def test_a_hosts_entry_with_a_foreign_address_hides_a_service() -> None:
    hosts = [(7, "192.0.2.1", "db"), (8, CLUSTER_IP, "web"), (9, "192.0.2.9", "web")]
    evidence = dns_cluster(resolvers=[resolver(hosts=hosts)])
    other_alias = {"ip": "192.0.2.1", "hostnames": ["db"]}
    assert clients.shadowed(
        client_pod(spec={"hostAliases": [other_alias]}), "Web.", WEB, evidence
    ) == about_client(
        "hosts-shadow",
        "In pod client, Web. is 192.0.2.9 because of line 9 of its /etc/hosts, which hides "
        "Service web",
        "Remove the entry: kubectl exec client -- sed -i 9d /etc/hosts",
    )
    aliases = [
        other_alias,
        {"ip": "192.0.2.9", "hostnames": ["web", "www"]},
        {"ip": "::9", "hostnames": ["web"]},
    ]
    kept = [other_alias, {"ip": "192.0.2.9", "hostnames": ["www"]}]
    assert clients.shadowed(
        client_pod(spec={"hostAliases": aliases}), "web", WEB, evidence
    ) == about_client(
        "hosts-shadow",
        "In pod client, web is 192.0.2.9 because of its hostAliases, which hides Service web",
        f"Remove the entry: {recreated(hostAliases=kept)}",
    )
    assert (
        clients.shadowed(
            client_pod(), "web", WEB, dns_cluster(resolvers=[resolver(hosts=hosts[:2])])
        )
        is None
    )


def report(client: Fields, own: Fields, *objects: Fields, **fields: Any) -> list[str]:
    """Return the kinds that ``diagnose`` reports for one pod, and mark the notes."""
    of_deleted_pod = resolver(resolv_conf(search="gone"), pods=["gone", "client"], namespace="gone")
    evidence = dns_cluster(client, *objects, resolvers=[of_deleted_pod, own], **fields)
    return [
        f"{result.kind}{' (note)' * result.is_note}" for result in clients.check_clients(evidence)
    ]


def test_diagnose_reports_hidden_services_even_without_cluster_dns() -> None:
    hosts = [(7, "192.0.2.1", name) for name in ("example.org", "gone", "web")]
    assert report(client_pod(), resolver(), WEB) == []
    assert report(client_pod(), resolver(hosts=hosts), WEB) == ["hosts-shadow"]
    assert report(client_pod(), resolver(resolv_conf(search=""), hosts=hosts), WEB, dns={}) == [
        "hosts-shadow"
    ]


def test_diagnose_checks_each_distinct_resolver() -> None:
    hiding = resolver(hosts=[(7, "192.0.2.1", "web")])
    resolvers = [resolver(pods=["web-1"]), hiding]
    evidence = dns_cluster(client_pod(), web_pod(), WEB, resolvers=resolvers, dns={})
    assert [result.kind for result in clients.check_clients(evidence)] == ["hosts-shadow"]


def test_asking_the_node_is_a_note_except_for_the_pods_that_usually_do() -> None:
    of_node, on_host = {"dnsPolicy": "Default"}, {"hostNetwork": True}
    assert report(client_pod(spec=of_node), resolver()) == ["dns-policy (note)"]
    assert report(client_pod(spec=on_host), resolver(), WEB) == ["dns-policy (note)"]
    assert report(client_pod(spec=on_host), resolver()) == []
    for namespace in ("kube-system", "metallb-system"):
        assert (
            report(client_pod(spec=of_node, namespace=namespace), resolver(namespace=namespace))
            == []
        )


def test_another_server_is_a_finding_if_it_cannot_work_or_the_spec_does_not_ask_for_it() -> None:
    other_dns = service("other-dns", ip="10.96.0.53", port=53)

    def asking(server: str, *, is_edited: bool = False) -> list[str]:
        return report(
            OWN_SETTINGS, resolver(resolv_conf(server), is_edited=is_edited), other_dns, WEB
        )

    assert asking(OTHER_SERVER) == asking(CLUSTER_IP) == asking("") == ["dns-server"]
    assert asking(DNS_POD_IP) == ["dns-server (note)"]
    assert asking(DNS_POD_IP, is_edited=True) == ["dns-server"]
    assert asking("10.96.0.53") == []


@pytest.mark.parametrize(
    ("client", "search", "is_edited", "services", "expected"),
    [
        (client_pod(), "", False, [WEB], ["dns-search"]),
        (OWN_SETTINGS, "", False, [WEB], ["dns-search (note)"]),
        (OWN_SETTINGS, "", True, [WEB], ["dns-search"]),
        (client_pod(), "default.svc.cluster.local", False, [WEB], ["dns-search (note)"]),
        (client_pod(), "default.svc.cluster.local", True, [WEB], ["dns-search"]),
        (client_pod(), "", False, [], ["dns-search (note)"]),
        (client_pod(), "svc.cluster.local", False, [], []),
    ],
)
def test_a_failing_search_is_a_finding_for_short_names_or_after_an_edit(
    client: Fields, search: str, is_edited: bool, services: list[Fields], expected: list[str]
) -> None:
    own = resolver(resolv_conf(search=search), is_edited=is_edited)
    assert report(client, own, *services) == expected


@pytest.mark.parametrize(
    ("searched", "kinds"), [("corp.internal", []), ("cluster.local", ["dns-search"])]
)
def test_pods_must_search_the_domain_of_the_kubelets(searched: str, kinds: list[str]) -> None:
    own = resolver(resolv_conf(search=SEARCH.replace("cluster.local", searched)))
    state = {"cluster_domain": "corp.internal"}
    evidence = dns_cluster(WEB, OWN_SETTINGS, resolvers=[own], node_state=state)
    assert [each.kind for each in clients.check_clients(evidence)] == kinds
