"""A review of CoreDNS reports the mistakes in a Corefile, and repairs nothing else."""

from __future__ import annotations

import json
import random
from typing import TYPE_CHECKING, Any, cast

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from podwire.agents.controllers.clusterdns.core import COREFILE
from podwire.emulator.userland.dns.core.corefile import ServerBlock, parse_corefile
from podwire.emulator.userland.dns.core.review import review
from podwire.emulator.userland.dns.core.server import Environment
from podwire.emulator.userland.dns.core.versions import Replica
from tests.support.effort import examples
from tests.support.net.dns_server import NameServer

if TYPE_CHECKING:
    from podwire.emulator.host.control.dns_review import DnsRequest, DnsReview

WEB = "web.default.svc.cluster.local"
FILES = {"/etc/resolv.conf": "nameserver 172.17.4.1\n"}
RESOLV_CONF = "search default.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n"
SPECS: dict[str, dict[str, Any]] = {
    "web": {"clusterIPs": ["10.3.0.5", "fd00::5"]},
    "db": {"clusterIP": "None"},
    "idle": {"clusterIP": "10.3.0.6"},
    "alias": {"type": "ExternalName", "externalName": "db.example.com"},
}
SERVICES = [
    {"metadata": {"name": name, "namespace": "default"}, "spec": {"ports": [{"port": 80}], **spec}}
    for name, spec in SPECS.items()
]
SLICES = [
    {
        "metadata": {
            "name": name,
            "namespace": "default",
            "labels": {"kubernetes.io/service-name": name},
        },
        "endpoints": [{"addresses": ["10.2.0.7"], "hostname": "first"}],
    }
    for name in ("web", "db")
]


def plugin(text: str) -> tuple[str, str]:
    return "    prometheus", "".join(
        f"    {line}\n" for line in text.split("; ")
    ) + "    prometheus"


def option(text: str) -> tuple[str, str]:
    return "       pods insecure\n", f"       pods insecure\n       {text}\n"


def block(text: str) -> tuple[str, str]:
    return "# end\n", text.replace("; }", "\n}").replace("; ", "\n    ") + "\n# end\n"


CUSTOMIZATIONS = (
    plugin("log"),
    plugin("rewrite name shop.example.com " + WEB),
    plugin("rewrite continue ttl regex .* 5"),
    plugin("hosts {; 192.0.2.1 db.example.com; fallthrough; }"),
    plugin('template IN A wild.example {; answer "{{ .Name }} 60 IN A 192.0.2.2"; }'),
    option("endpoint_pod_names"),
    option("ignore empty_service"),
    block("corp.example:53 {; forward . 192.0.2.53; }"),
    ("ttl 30", "ttl 5"),
)
# Each with the words that its cause must have.
MISTAKES = (
    (plugin(f"hosts {{; 10.3.0.77 {WEB}; fallthrough; }}"), f"10.3.0.77 {WEB}"),
    (plugin("hosts {; 192.0.2.3 first.db.default.svc.cluster.local; fallthrough; }"), "192.0.2.3"),
    (plugin("hosts {; 192.0.2.4 alias.default.svc.cluster.local; fallthrough; }"), "192.0.2.4"),
    (
        plugin("hosts {; 192.0.2.5 web.default.default.svc.cluster.local; fallthrough; }"),
        "192.0.2.5",
    ),
    (plugin("hosts {; 192.0.2.6 other.example; }"), "lacks 'fallthrough'"),
    (plugin(f"rewrite name {WEB} idle.default.svc.cluster.local"), "rewrite name web"),
    (plugin("rewrite type AAAA A"), "rewrite type"),
    (plugin("template ANY ANY svc.cluster.local {; rcode NXDOMAIN; }"), "template ANY"),
    (plugin("bind 127.0.0.1"), "bind"),
    (plugin("acl {; allow; }"), "acl"),
    (option("namespaces kube-system"), "namespaces kube-system"),
    (option("noendpoints"), "noendpoints"),
    (block("default.svc.cluster.local:53 {; whoami; }"), "whoami"),
    (("kubernetes cluster.local", "kubernetes corp.local"), "corp.local"),
    ((".:53 {", ".:5353 {"), "5353"),
    ((".:53 {", "example.org:53 {"), "example.org"),
    (("    ready\n", ""), "lacks 'ready'"),
    (("forward . /etc/resolv.conf", "forward . 127.0.0.1"), "127.0.0.1"),
    (("1000\n    }\n", "1000\n"), "lacks '}'"),
)


def corefile(*changes: tuple[str, str]) -> str:
    text = f"{COREFILE}# end\n"
    for old, new in changes:
        assert old in text
        text = text.replace(old, new, 1)
    return text


def running(text: str) -> NameServer:
    server = NameServer(text, files=FILES)
    server.add_namespace("default")
    for service in SERVICES:
        server.names.service_changed(None, service)
    for piece in SLICES:
        server.names.slice_changed(None, piece)
    return server


def resolver(resolv_conf: str = RESOLV_CONF, **fields: Any) -> Any:
    texts = {"resolv_conf": resolv_conf, "original": resolv_conf, "settings_time": None}
    return (
        {"namespace": "default", "pods": ["client"], "libc": "musl", "hosts": []} | texts | fields
    )


def undo_to(text: str, time: float = 10.0) -> Any:
    """Return the ``ConfigUndo`` that restores a Corefile."""
    words = {"clause": f"it changed at {time:g}", "action": "undo it", "commands": [["undo", text]]}
    return {"config_map": "coredns", "time": time, "corefile": text, "files": {}} | words


def reviewed(
    text: str, live: NameServer | None = None, loaded: str = "", **fields: Any
) -> DnsReview:
    """Review a stored Corefile, and a server that has ``loaded`` or the same one.

    Other keywords are fields of the request.
    """

    def read(path: str) -> str:
        if path not in FILES:
            raise FileNotFoundError(path)
        return FILES[path]

    def parse(text: str | None, read: Any = read, listdir: Any = list) -> list[ServerBlock]:
        return parse_corefile(text or "", "Corefile", env={}, read=read, listdir=listdir, log=print)

    server = live or running(COREFILE)
    own = "127.0.0.1", "10.2.0.2"
    environment = Environment(
        {},
        read,
        lambda _: None,
        lambda: server.now,
        random.Random(0),
        server.names,
        lambda: True,
        own,
    )
    replica = Replica(
        environment,
        parse,
        lambda _: [],
        parse(loaded or text) if live else [],
        live and live.server,
    )
    request = {
        "name": "",
        "resolvers": [resolver()],
        "services": SERVICES,
        "slices": SLICES,
        "config_map": {"metadata": {"name": "coredns"}, "data": {"Corefile": text}},
        "standard": COREFILE,
        "error": "",
        "files": {},
        "undos": [],
        "domain": "cluster.local",
    }
    return review(
        replica, cast("DnsRequest", request | fields), 53, {"health": 8080, "ready": 8181}
    )


@settings(max_examples=examples(60))
@given(
    st.lists(st.sampled_from(CUSTOMIZATIONS), max_size=3, unique=True), st.sampled_from(MISTAKES)
)
def test_a_mistake_is_named_and_repaired_without_losing_a_customization(
    customizations: list[tuple[str, str]], mistake: tuple[tuple[str, str], str]
) -> None:
    valid = corefile(*customizations)
    server = running(valid)
    logged = [*server.log]
    assert reviewed(valid, server)["reason"] is None
    assert server.log == logged

    reason = reviewed(corefile(*customizations, mistake[0]))["reason"]
    assert reason is not None
    assert mistake[1] in reason.cause
    repaired = json.loads(reason.commands[0][-1])["data"]["Corefile"]
    assert {*valid.splitlines()} <= {*repaired.splitlines(), "    }"}
    server = running(repaired)
    assert reviewed(repaired, server)["reason"] is None
    assert server.ask(WEB).answer[0].endswith(" A 10.3.0.5")
    assert server.ask("db.default.svc.cluster.local").answer[0].endswith(" A 10.2.0.7")


def test_a_replaced_block_is_restored_and_not_only_removed() -> None:
    rewrite = CUSTOMIZATIONS[1]
    before, today = corefile(rewrite, CUSTOMIZATIONS[3]), corefile(rewrite, MISTAKES[0][0])
    undos = [undo_to(corefile(rewrite)), undo_to(before)]
    reason = reviewed(today, running(today), undos=undos)["reason"]
    assert reason is not None
    assert reason.commands[0] == ["undo", before]
    assert "will not resolve" not in reason.remedy


def test_the_change_that_stops_the_server_is_undone_although_a_second_mistake_remains() -> None:
    before = corefile(CUSTOMIZATIONS[4])
    today = corefile(CUSTOMIZATIONS[4], plugin("log misspelled {; nonsense; }"))
    searcher = resolver(RESOLV_CONF.replace(" cluster.local\n", " cluster.local wild.example\n"))
    reason = reviewed(today, undos=[undo_to(before)], resolvers=[searcher])["reason"]
    assert reason is not None
    assert reason.commands[0] == ["undo", before]


def test_a_corefile_that_is_not_loaded_yet() -> None:
    wrong = corefile(MISTAKES[0][0])
    pending = reviewed(wrong, running(COREFILE), COREFILE)
    assert pending["reason"]
    assert "have not loaded it yet" in pending["reason"].cause
    assert not pending["is_in_effect"]
    outdated = reviewed(COREFILE, running(wrong), wrong)
    assert outdated["reason"]
    assert "has not loaded the current Corefile" in outdated["reason"].cause
    assert [each[3:5] for each in outdated["reason"].commands] == [("rollout", "restart")]
    assert outdated["is_in_effect"]


def test_outdated_objects_and_cache_entries_of_a_replica() -> None:
    server = running(COREFILE)
    server.names.slice_changed(SLICES[0], None)
    reason = reviewed(COREFILE, server)["reason"]
    assert reason
    assert "has not received the API's current objects" in reason.cause
    assert "first.web.default" in reason.cause

    text = corefile(("       disable denial cluster.local\n", ""))
    server = running(text)
    server.names.service_changed(SERVICES[0], None)
    assert reviewed(text, server)["reason"]
    server.names.service_changed(None, SERVICES[0])
    # The review has not cached the denial.
    assert server.ask(WEB).rcode == "NOERROR"

    server.names.service_changed(SERVICES[0], None)
    assert server.ask(WEB).rcode == "NXDOMAIN"
    server.names.service_changed(None, SERVICES[0])
    reason = reviewed(text, server)["reason"]
    assert reason
    assert "plugin cache (Corefile:16)" in reason.cause
    server.now += 30
    assert reviewed(text, server)["reason"] is None


@settings(max_examples=examples(20))
@given(
    st.lists(st.sampled_from(CUSTOMIZATIONS), max_size=3, unique=True), st.sampled_from(MISTAKES)
)
def test_only_the_newest_change_that_helps_is_undone(
    customizations: list[tuple[str, str]], mistake: tuple[tuple[str, str], str]
) -> None:
    valid, wrong = corefile(*customizations), corefile(*customizations, mistake[0])
    undos = [undo_to(f"{wrong}# harmless\n", 3), undo_to(valid, 2), undo_to(COREFILE, 1)]
    reason = reviewed(wrong, undos=undos)["reason"]
    assert reason is not None
    if "lacks 'fallthrough'" in reason.cause:
        # That keeps the name for which the block was added.
        assert "other.example" in reason.commands[0][-1]
    else:
        assert reason.cause.startswith("It changed at 2, so ")
        assert reason.commands[0] == ["undo", valid]


def traced(text: str, name: str, error: str = "", **fields: Any) -> DnsReview:
    return reviewed(text, running(text), name=name, error=error, **fields)


WILDCARD = block('corp.example:53 {; template IN A {; answer "{{ .Name }} 60 IN A 192.0.2.8"; }; }')
SHOP = plugin("hosts {; 192.0.2.1 shop.example; fallthrough; }")


@pytest.mark.parametrize(("settings_time", "is_pods_fault"), [(None, True), (11, True), (9, False)])
def test_of_a_wildcard_and_a_search_domain_the_newer_is_blamed(
    settings_time: float | None, is_pods_fault: bool
) -> None:
    searching = RESOLV_CONF.replace(" cluster.local\n", " cluster.local corp.example\n")
    resolvers = [resolver(searching, settings_time=settings_time)]
    result = traced(corefile(WILDCARD), WEB, resolvers=resolvers, undos=[undo_to(COREFILE)])
    questions = [capture["question"] for capture in result["captures"]]
    if is_pods_fault:
        assert (result["reason"], questions) == (None, [f"{WEB}.corp.example"])
    else:
        assert result["reason"]
        assert "after which *.corp.example will not resolve as now" in result["reason"].remedy
        assert questions == []


@pytest.mark.parametrize(
    "rule",
    [
        r"rewrite name regex ^(.+)\.shop\.example\.$ {1}.default.svc.cluster.local",
        r"rewrite stop {; name regex ([a-z]+)[.]shop[.]example {1}.default.svc.cluster.local; }",
        "rewrite name suffix .shop.example .default.svc.cluster.local",
    ],
)
def test_a_rewrite_whose_responses_are_discarded_gets_an_answer_rule(rule: str) -> None:
    text = corefile(plugin(rule))
    of_trace = traced(text, "web.shop.example", "NODATA")
    assert of_trace["is_served"]
    for reason in (of_trace["reason"], reviewed(text, running(text))["reason"]):
        assert reason is not None
        assert reason.remedy == "Add 'answer auto' to that rule, and restart CoreDNS"
        repaired = json.loads(reason.commands[0][-1])["data"]["Corefile"]
        assert running(repaired).ask("web.shop.example").answer[0].startswith("web.shop.example.")


def test_a_listed_name_that_another_plugin_hides_is_wrong() -> None:
    text = corefile(SHOP, plugin("template ANY ANY example {; rcode NXDOMAIN; }"))
    for result in (reviewed(text, running(text)), traced(text, "shop.example", "NXDOMAIN")):
        assert result["reason"]
        assert "answers shop.example with NXDOMAIN" in result["reason"].cause


def test_only_a_name_with_a_rule_or_a_failing_zone_is_meant_to_be_served() -> None:
    text = corefile(
        plugin("rewrite name gone.example gone.default.svc.cluster.local"),
        block("corp.example:53 {; forward . 192.0.2.53; }"),
    )
    assert traced(text, "gone.example", "NXDOMAIN")["is_served"]
    assert traced(text, "git.corp.example", "SERVFAIL")["is_served"]
    assert not traced(text, "git.corp.example", "NXDOMAIN")["is_served"]
    assert not traced(text, "never.example", "REFUSED")["is_served"]


def test_a_former_answer_is_restored_without_the_loss_of_a_name_of_the_same_change() -> None:
    alias = plugin("rewrite name store.example web.default.svc.cluster.local")
    wrong = corefile(alias, plugin("hosts {; 192.0.2.1 shop.example; 192.0.2.2 new.example; }"))
    result = traced(wrong, "store.example", "SERVFAIL", undos=[undo_to(corefile(alias, SHOP))])
    reason = result["former"]
    assert reason is not None
    assert reason.remedy == "Add 'fallthrough' to 'hosts', and restart CoreDNS"
    repaired = running(json.loads(reason.commands[0][-1])["data"]["Corefile"])
    assert repaired.ask("store.example").answer
    assert repaired.ask("new.example").answer


def test_a_former_answer_needs_an_address_or_a_server_for_the_same_zone() -> None:
    def former(text: str, earlier: str, name: str) -> str:
        reason = traced(text, name, "SERVFAIL", undos=[undo_to(earlier)])["former"]
        return reason.kind if reason else ""

    def stub(address: str) -> str:
        return corefile(block(f"corp.example:53 {{; forward . {address}; }}"))

    name = "git.corp.example"
    assert former(COREFILE, corefile(SHOP), "shop.example") == "dns-answer"
    assert former(COREFILE, corefile(SHOP), "other.example") == ""
    assert former(stub("192.0.2.35"), stub("192.0.2.53"), name) == "dns-upstream"
    assert former(stub("192.0.2.53:35"), stub("192.0.2.53"), name) == "dns-upstream"
    assert former(COREFILE, stub("192.0.2.53"), name) == "dns-upstream"
    # A new zone stays, unless a server in the cluster had its names.
    assert former(stub("192.0.2.53"), COREFILE, name) == ""
    in_cluster = corefile(("/etc/resolv.conf", "10.3.0.5"))
    assert former(stub("192.0.2.53"), in_cluster, name) == "dns-upstream"


def test_an_edit_that_makes_a_zone_fail_for_one_ip_version_is_not_harmless() -> None:
    zone = 'template IN A {; answer "{{ .Name }} 60 IN A 192.0.2.8"; }; template ANY ANY {; }'
    text = corefile(block(f"corp.example:53 {{; {zone}; }}"))
    searching = RESOLV_CONF.replace(" cluster.local\n", " cluster.local corp.example\n")
    resolvers = [resolver(searching, settings_time=1, libc="glibc")]
    reason = traced(text, WEB, resolvers=resolvers, undos=[undo_to(COREFILE)])["reason"]
    assert reason is not None
    assert "*.corp.example will not resolve" in reason.remedy


@pytest.mark.parametrize("zone", ["cluster.local", "second.test"])
def test_a_name_that_a_repair_makes_resolve_is_not_listed_as_lost(zone: str) -> None:
    rewrite = plugin(f"rewrite name old.example web.default.svc.{zone}")
    valid = corefile(rewrite, ("kubernetes cluster.local", "kubernetes cluster.local second.test"))
    wrong = corefile(rewrite, ("kubernetes cluster.local", "kubernetes cluster.locl"))
    reason = reviewed(wrong, undos=[undo_to(valid)])["reason"]
    assert reason is not None
    assert reason.remedy == "Undo it, and restart CoreDNS"


def test_a_removed_zone_and_the_removed_target_of_an_alias_have_former_answers() -> None:
    second_zone = ("kubernetes cluster.local", "kubernetes cluster.local second.test")
    target = plugin("hosts {; 192.0.2.1 db.example.com; fallthrough; }")
    for removed, name in ((second_zone, "web.default.svc.second.test"), (target, "alias")):
        former = traced(COREFILE, name, "NXDOMAIN", undos=[undo_to(corefile(removed))])["former"]
        assert former is not None
        assert former.kind == "dns-answer"


def test_a_zone_that_is_forwarded_unchanged_to_cluster_dns_loops() -> None:
    metadata = {"name": "kube-dns", "namespace": "kube-system"}
    kube_dns = {"metadata": metadata, "spec": {"ports": [{"port": 53}], "clusterIP": "10.3.0.10"}}

    def stub(lines: str) -> str:
        return corefile(block(f"corp.example:53 {{; {lines}; }}"))

    def reason_for(lines: str, *undos: Any) -> Any:
        return reviewed(stub(lines), services=[*SERVICES, kube_dns], undos=undos)["reason"]

    assert "sends *.corp.example to 10.3.0.10" in reason_for("forward . 10.3.0.10").cause
    for earlier in (stub("forward . 192.0.2.53"), COREFILE):
        reason = reason_for("forward . 10.3.0.10:53", undo_to(earlier))
        assert (reason.kind, reason.remedy) == ("dns-loop", "Undo it, and restart CoreDNS")
    assert reason_for("forward . 10.3.0.100") is None
    renaming = "rewrite name suffix .corp.example .default.svc.cluster.local answer auto"
    assert reason_for(f"{renaming}; forward . 10.3.0.10") is None


@pytest.mark.parametrize("name", ["", "web", "shop.example", "elsewhere.test"])
def test_a_loop_in_the_search_domains_is_the_cause_for_every_name(name: str) -> None:
    metadata = {"name": "kube-dns", "namespace": "kube-system"}
    kube_dns = {"metadata": metadata, "spec": {"ports": [{"port": 53}], "clusterIP": "10.3.0.10"}}
    text = corefile(SHOP, block("cluster.local:53 {; forward . 10.3.0.10; }"))
    live = running(text)
    live.names.service_changed(None, kube_dns)
    fields = {"services": [*SERVICES, kube_dns], "undos": [undo_to(corefile(SHOP))]}
    reason = reviewed(text, live, name=name, error="SERVFAIL", **fields)["reason"]
    assert reason is not None
    assert reason.kind == "dns-loop"
    assert "to 10.3.0.10, the address of Service kube-dns, where the queries loop" in reason.cause
    assert reason.commands


def test_only_the_kubernetes_plugin_may_omit_a_service_without_endpoints() -> None:
    def reason_for(change: tuple[str, str]) -> Any:
        text = corefile(change)
        return reviewed(text, running(text), name="idle", error="NXDOMAIN")["reason"]

    assert "lacks 'fallthrough'" in reason_for(plugin("hosts {; 192.0.2.6 other.example; }")).cause
    assert reason_for(option("ignore empty_service")) is None


def test_a_corefile_must_serve_the_domain_of_the_kubelets() -> None:
    domain = "corp.internal"
    text, search = (each.replace("cluster.local", domain) for each in (COREFILE, RESOLV_CONF))
    fields = {"domain": domain, "standard": text, "resolvers": [resolver(search)]}
    customized = text.replace("errors", "errors\n    log")
    assert reviewed(customized, running(customized), **fields)["reason"] is None
    assert f"svc.{domain}" in str(reviewed(COREFILE, running(COREFILE), **fields)["reason"])


def test_only_a_lookup_that_fails_without_the_upstream_servers_depends_on_them() -> None:
    text = corefile(("/etc/resolv.conf", "192.0.2.53 192.0.2.54:5353"))
    searching = RESOLV_CONF.replace("\n", " corp.example\n", 1)

    def queries(*resolvers: Any) -> list[Any]:
        fields = {"resolvers": [*resolvers], "undos": [undo_to(corefile())]}
        return reviewed(text, running(text), **fields)["upstream_queries"]

    assert queries(resolver(), resolver(searching, libc="glibc")) == []
    [query] = queries(resolver(searching))
    assert query["servers"] == [("192.0.2.53", 53), ("192.0.2.54", 5353)]
    assert f"{WEB}.corp.example to 192.0.2.53 and 192.0.2.54:5353" in query["reason"].cause
    assert query["reason"].commands[0] == ["undo", corefile()]
