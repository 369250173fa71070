"""The CoreDNS plugins file, autopath and bind."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.userland.dns.core.corefile import CorefileError
from podwire.emulator.userland.dns.core.message import Reply
from tests.support.net.dns_server import CLIENT, KUBERNETES, NameServer
from tests.support.programs.image_pods import in_virtual_time

if TYPE_CHECKING:
    from tests.support.programs.image_pods import ImagePods

ZONE = """\
$TTL 1m
@       IN SOA ns admin ( 7 ; serial
            7200 3600 1209600 3600 )
        IN NS ns
        MX 10 www

ns      A 10.0.0.1
WWW  30 IN A 10.0.0.2
alias   CNAME www
web     CNAME web.default.svc.cluster.local.
loop    CNAME loop
sub     NS ns.sub
ns.sub  A 10.0.0.3
$ORIGIN apps.corp.
*       A 10.0.0.4"""
WITH_FILE = KUBERNETES.replace(".:53 {", ".:53 {\nfile /db corp\n")
WWW = "www.corp. 30 A 10.0.0.2"


@pytest.mark.parametrize(
    ("query", "rcode", "answer", "authority", "additional"),
    [
        ("www.corp A", "NOERROR", [WWW], "NS", []),
        ("www.corp TXT", "NOERROR", [], "SOA", []),
        ("apps.corp A", "NOERROR", [], "SOA", []),
        ("none.corp A", "NXDOMAIN", [], "SOA", []),
        ("corp MX", "NOERROR", ["corp. 60 MX 10 www.corp."], "NS", [WWW]),
        ("alias.corp A", "NOERROR", ["alias.corp. 60 CNAME www.corp.", WWW], "NS", []),
        ("a.b.apps.corp A", "NOERROR", ["a.b.apps.corp. 60 A 10.0.0.4"], "NS", []),
        ("x.sub.corp A", "NOERROR", [], "NS", ["ns.sub.corp. 60 A 10.0.0.3"]),
    ],
)
def test_file_responses(
    query: str, rcode: str, answer: list[str], authority: str, additional: list[str]
) -> None:
    found = NameServer(WITH_FILE, files={"/db": ZONE}).ask(*query.split())
    assert (found.rcode, found.answer, found.additional) == (rcode, answer, additional)
    assert [line.split()[2] for line in found.authority] == [authority]


def test_file_follows_aliases_and_reloads_only_a_new_serial() -> None:
    files = {"/db": ZONE}
    server = NameServer(WITH_FILE, files=files)
    server.add_service("web", "10.96.0.5")
    assert server.ask("web.corp").answer[-1].endswith("A 10.96.0.5")
    assert set(server.ask("loop.corp").answer) == {"loop.corp. 60 CNAME loop.corp."}
    changed = ZONE.replace("10.0.0.2", "10.0.0.9")
    for text, ip in ((changed, "2"), ("bad", "2"), (changed.replace("( 7", "( 8"), "9")):
        files["/db"] = text
        server.now += 60
        assert server.ask("www.corp").answer == [f"www.corp. 30 A 10.0.0.{ip}"]


def test_a_missing_zone_file_fails_its_queries() -> None:
    server = NameServer(WITH_FILE)
    assert server.ask("www.corp").rcode == "SERVFAIL"
    assert "Failed to open" in server.log[0]


@pytest.mark.parametrize(
    ("directive", "zone", "error"),
    [
        ("file /db", "www A 10.0.0.1", "has no SOA record"),
        ("file /db", "\nwww A 10.0.0", "at line: 2"),
        ("file /db", "$INCLUDE other", "$INCLUDE is not emulated"),
        ("file /none {\nreload 0\n}", "", "open /none: no such file"),
        ("file /db {\ntransfer to *\n}", "", "unknown property 'transfer'"),
        ("autopath", "", "no resolv-conf specified"),
        ("autopath @erratic", "", "@erratic is not emulated"),
        ("bind", "", "at least one address"),
        ("bind eth7", "", "not a valid IP address or interface name"),
        ("bind lo {\nexcept 127.0.0.1\n}", "", "no address is left"),
        ("bind lo\n}\nother {", "", "both 127.0.0.1 and all addresses is not emulated"),
    ],
)
def test_invalid_settings(directive: str, zone: str, error: str) -> None:
    with pytest.raises(CorefileError, match=re.escape(error)):
        NameServer(f"corp {{\n{directive}\n}}\n", files={"/db": zone})


def test_autopath_walks_the_search_list_of_the_pod() -> None:
    corefile = WITH_FILE.replace("file /db", "autopath @kubernetes\nfile /db")
    assert "pods verified" in NameServer(corefile, files={"/db": ZONE}).log[0]
    server = NameServer(corefile.replace("insecure", "verified"), files={"/db": ZONE})
    server.add_service("web", "10.96.0.5")
    first = "web.default.shop.svc.cluster.local."
    assert server.ask(first).rcode == "NXDOMAIN"
    pod = {"metadata": {"name": "a", "namespace": "shop"}, "status": {"podIP": CLIENT.ip}}
    server.names.pod_changed(None, pod)
    web = "web.default.svc.cluster.local."
    assert server.ask(first).answer == [f"{first} 30 CNAME {web}", f"{web} 30 A 10.96.0.5"]
    assert server.ask("www.corp.shop.svc.cluster.local").answer[-1] == WWW
    assert server.ask("none.corp.shop.svc.cluster.local").rcode == "NXDOMAIN"


def test_autopath_with_a_file() -> None:
    files = {"/db": ZONE, "/resolv.conf": "search one.corp corp"}
    server = NameServer(". {\nautopath corp /resolv.conf\nfile /db corp\n}", files=files)
    assert server.ask("www.one.corp").answer == ["www.one.corp. 30 CNAME www.corp.", WWW]


def test_bind_limits_the_addresses_also_after_a_reload() -> None:
    async def scenario(pods: ImagePods) -> None:
        pods.mounted["/Corefile"] = (b". {\nreload 2s\n}\n", 0.0)
        pod = pods.run("coredns/coredns")
        await pods.until(lambda: "CoreDNS-" in pod.log)

        async def accepts_after(bind: str, outcome: str) -> bool:
            before = pod.log.count(outcome)
            pod._ctx.files.write("/Corefile", f". {{\nreload 2s\nbind {bind}\n}}\n".encode())
            await pods.until(lambda: pod.log.count(outcome) > before)
            try:
                _, writer = await pods.client.open_connection(pod.ip, 53)
            except ConnectionRefusedError:
                return False
            writer.close()
            return True

        assert await accepts_after("192.0.2.1", "reload failed")
        assert not await accepts_after("lo", "Reloading complete")
        assert await accepts_after("eth0", "Reloading complete")

    in_virtual_time(scenario)


def test_a_plugin_that_is_accepted_without_effect_warns() -> None:
    (line,) = NameServer(". {\nbufsize 1232\n}").log
    assert line == "[WARNING] plugin/bufsize: this plugin is not emulated and has no effect"


@pytest.mark.parametrize("name", ["out.default.svc.cluster.local", "out.apps.corp", "out.lan"])
@pytest.mark.parametrize("truncated", [False, True])
def test_an_alias_of_a_truncated_response_is_truncated(name: str, truncated: bool) -> None:
    template = 'template IN A lan {\nanswer "out.lan. 60 IN CNAME big.example."\n}'
    server = NameServer(
        WITH_FILE.replace(".:53 {", f".:53 {{\nforward . 192.0.2.53\n{template}"),
        files={"/db": f"{ZONE}\nout CNAME big.example.\n"},
        elsewhere=lambda _: Reply(truncated=truncated),
    )
    server.add_service("out", type="ExternalName", externalName="big.example")
    assert server.ask(name).reply.truncated is truncated
