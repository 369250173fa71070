"""The plugins that people add to the Corefile."""

from __future__ import annotations

from typing import TYPE_CHECKING

import dns.rcode
import pytest

from podwire.emulator.userland.dns.core.corefile import CorefileError
from podwire.emulator.userland.dns.core.message import Record, Reply
from podwire.emulator.userland.dns.core.rdata import address
from tests.support.net.dns_server import NameServer

if TYPE_CHECKING:
    from podwire.emulator.userland.dns.core.message import Exchange

KUBERNETES = "kubernetes cluster.local {\n ttl 30\n}\n"


def block(text: str) -> str:
    return f".:53 {{\n{text}\n}}\n"


def upstream(exchange: Exchange) -> Reply:
    """A name server that answers everything with its own address."""
    return Reply(answer=[Record(exchange.request.qname, 300, address(exchange.server))])


def test_a_rewritten_name_is_answered_under_the_queried_name() -> None:
    server = NameServer(
        block(f"rewrite name shop.example.com web.default.svc.cluster.local\n{KUBERNETES}")
    )
    server.add_service("web", "10.96.0.5")
    assert server.ask("shop.example.com").answer == ["shop.example.com. 30 A 10.96.0.5"]


@pytest.mark.parametrize(
    ("rule", "asked"),
    [
        ("name suffix .corp.example .svc.cluster.local answer auto", "web.default.corp.example."),
        (
            r"name regex (.*)\.(.*)\.shop {1}.{2}.svc.cluster.local "
            r"answer name (.*)\.(.*)\.svc\.cluster\.local {1}.{2}.shop",
            "web.default.shop.",
        ),
        (
            "stop {\n name regex ^(.*)\\.lan\\.$ {1}.default.svc.cluster.local\n"
            " answer name ^(.*)\\.default\\.svc\\.cluster\\.local\\.$ {1}.lan\n}",
            "web.lan.",
        ),
    ],
)
def test_rewritten_patterns(rule: str, asked: str) -> None:
    server = NameServer(block(f"rewrite {rule}\n{KUBERNETES}"))
    server.add_service("web", "10.96.0.5")
    assert server.ask(asked).answer == [f"{asked} 30 A 10.96.0.5"]


def test_rewrite_continues_with_the_next_rule() -> None:
    text = "rewrite continue type ANY A\nrewrite ttl exact web.default.svc.cluster.local 7\n"
    server = NameServer(block(text + KUBERNETES))
    server.add_service("web", "10.96.0.5")
    found = server.ask("web.default.svc.cluster.local", "ANY").answer
    assert found == ["web.default.svc.cluster.local. 7 A 10.96.0.5"]


def test_hosts_of_the_corefile_and_of_a_file() -> None:
    text = "hosts /hosts example.org {\n 10.1.1.1 a.example.org\n fallthrough\n}\nwhoami\n"
    server = NameServer(block(text), files={"/hosts": "10.2.2.2 b.example.org  # comment\n"})
    assert server.ask("a.example.org").answer == ["a.example.org. 3600 A 10.1.1.1"]
    assert server.ask("B.example.org").answer == ["B.example.org. 3600 A 10.2.2.2"]
    assert server.ask("a.example.org", "AAAA").rcode == "NOERROR"
    name = "2.2.2.10.in-addr.arpa."
    assert server.ask(name, "PTR").answer == [f"{name} 3600 PTR b.example.org."]
    assert server.ask("c.example.org").additional[0] == "c.example.org. 0 A 10.244.1.9"


def test_hosts_without_fallthrough() -> None:
    server = NameServer(block("hosts {\n 10.1.1.1 a.example.org\n}\nwhoami"))
    assert server.ask("c.example.org").rcode == "SERVFAIL"


def test_template_of_addresses() -> None:
    text = (
        "template IN A example {\n"
        "  match ^ip-(?P<a>[0-9]*)-(?P<b>[0-9]*)[.]example[.]$\n"
        '  answer "{{ .Name }} 60 IN A 10.0.{{ .Group.a }}.{{ .Group.b }}"\n'
        "  fallthrough\n}\n"
        "template ANY ANY {\n  rcode NXDOMAIN\n}\n"
    )
    server = NameServer(block(text))
    assert server.ask("ip-3-4.example").answer == ["ip-3-4.example. 60 A 10.0.3.4"]
    assert server.ask("other.example").rcode == "NXDOMAIN"


def test_patterns_have_the_syntax_of_go() -> None:
    text = (
        "rewrite name regex ^([[:alpha:]]+)[.]old[.]$ {1}.new\n"
        "template IN A new {\n"
        "  match ^\\p{Latin}+[.]new[.]\\z\n"
        '  answer "{{ .Name }} 60 IN A 10.0.0.1"\n}\n'
    )
    server = NameServer(block(text))
    assert server.ask("web.old").answer == ["web.new. 60 A 10.0.0.1"]
    assert server.ask("w3b.new").rcode == "SERVFAIL"
    with pytest.raises(CorefileError, match="invalid or unsupported Perl syntax"):
        NameServer(block("template IN A {\n match (?!a)\n}"))


def test_forward_takes_the_next_server_when_one_is_silent() -> None:
    tried: list[str] = []

    def silent_first(exchange: Exchange) -> Reply | None:
        tried.append(exchange.server)
        return upstream(exchange) if exchange.server == "10.0.0.2" else None

    text = "errors\nforward . 10.0.0.1 10.0.0.2:5353 {\n policy sequential\n}"
    server = NameServer(block(text), elsewhere=silent_first)
    assert server.ask("example.com").answer == ["example.com. 300 A 10.0.0.2"]
    assert tried == ["10.0.0.1", "10.0.0.2"]


def test_forward_without_a_response_logs_an_error() -> None:
    server = NameServer(block("errors\nforward . 10.0.0.1"))
    assert server.ask("example.com").rcode == "SERVFAIL"
    assert server.log == [
        "[ERROR] plugin/errors: 2 example.com. A: read udp 10.0.0.1:53: i/o timeout"
    ]


def test_forward_reads_resolv_conf() -> None:
    server = NameServer(
        block("forward . /etc/resolv.conf {\n except corp.example\n}"),
        files={"/etc/resolv.conf": "search lan\nnameserver 10.9.9.9\n"},
        elsewhere=upstream,
    )
    assert server.ask("example.com").answer == ["example.com. 300 A 10.9.9.9"]
    assert server.ask("x.corp.example").rcode == "REFUSED"


def test_external_name_outside_the_cluster_goes_to_forward() -> None:
    server = NameServer(block(f"{KUBERNETES}forward . 10.9.9.9"), elsewhere=upstream)
    server.add_service("out", type="ExternalName", externalName="www.example.com")
    name = "out.default.svc.cluster.local."
    assert server.ask(name).answer == [
        f"{name} 30 CNAME www.example.com.",
        "www.example.com. 300 A 10.9.9.9",
    ]


def test_cache_ages_and_forgets() -> None:
    asked: list[str] = []

    def counted(exchange: Exchange) -> Reply:
        asked.append(exchange.request.name)
        return upstream(exchange)

    server = NameServer(block("cache 30\nforward . 10.0.0.1"), elsewhere=counted)
    server.ask("example.com")
    server.now += 10
    assert server.ask("Example.com").answer == ["Example.com. 20 A 10.0.0.1"]
    assert len(asked) == 1
    server.now += 21
    server.ask("example.com")
    assert len(asked) == 2
    server.now -= 8 * 3600
    server.ask("example.com")
    assert len(asked) == 3, "a clock that was set back does not prolong the TTL"


def test_cache_can_leave_denials_of_a_zone_out() -> None:
    text = f"cache 30 {{\n disable denial cluster.local\n}}\n{KUBERNETES}"
    server = NameServer(block(text))
    name = "late.default.svc.cluster.local"
    server.add_namespace("default")
    assert server.ask(name).rcode == "NXDOMAIN"
    server.add_service("late", "10.96.0.9")
    assert server.ask(name).answer == [f"{name}. 30 A 10.96.0.9"]


def test_log_has_the_common_format_and_classes() -> None:
    text = 'log . "{remote} {type} {name} {rcode} {>rflags}" {\n class denial\n}\n'
    server = NameServer(block(text + KUBERNETES))
    server.add_service("web", "10.96.0.5")
    server.ask("web.default.svc.cluster.local")
    server.ask("nope.default.svc.cluster.local")
    assert server.log == ["[INFO] 10.244.1.9 A nope.default.svc.cluster.local. NXDOMAIN qr,aa,rd"]


def test_load_balance_changes_only_the_order() -> None:
    server = NameServer(block(f"loadbalance\n{KUBERNETES}"))
    server.add_service("db", "None")
    server.add_endpoints("db", *({"addresses": [f"10.244.1.{each}"]} for each in range(4)))
    seen = [tuple(server.ask("db.default.svc.cluster.local").answer) for _ in range(20)]
    assert len({frozenset(each) for each in seen}) == 1
    assert len(set(seen)) > 5


def test_server_blocks_are_chosen_by_the_longest_zone() -> None:
    text = block("template ANY ANY {\n rcode NXDOMAIN\n}") + "lab.example {\n whoami\n}\n"
    server = NameServer(text)
    assert server.ask("a.lab.example").rcode == "NOERROR"
    assert server.ask("a.example").rcode == "NXDOMAIN"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("frobnicate", "Corefile:2 - Error during parsing: Unknown directive 'frobnicate'"),
        (
            "kubernetes cluster.local {\n pods sometimes\n}",
            "Corefile:3 - Error during parsing: plugin/kubernetes: wrong value for pods: "
            "sometimes,  must be one of: disabled, verified, insecure",
        ),
        (
            "forward . nonsense",
            'Corefile:2 - Error during parsing: plugin/forward: not an IP address or file: '
            '"nonsense"',
        ),
        ("forward .", "Corefile:2 - Error during parsing: Wrong argument count or unexpected "
         "line ending after '.'"),
        ("hosts {", "Corefile:2 - Error during parsing: Unexpected EOF, expecting '}'"),
        ("dnssec", "plugin 'dnssec' is not emulated"),
    ],
)  # fmt: skip
def test_invalid_corefiles_report_the_position(text: str, message: str) -> None:
    with pytest.raises(CorefileError) as caught:
        NameServer(f".:53 {{\n{text}\n}}\n" if text != "hosts {" else f".:53 {{\n{text}\n")
    assert message in str(caught.value)


def test_rcode_is_refused_if_no_plugin_responds() -> None:
    server = NameServer(block("errors"))
    assert server.ask("example.com").reply.rcode == dns.rcode.REFUSED
