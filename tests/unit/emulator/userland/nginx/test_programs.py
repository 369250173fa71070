"""nginx as a program: which code serves a pod, its entrypoint, and files it did not choose."""

from __future__ import annotations

import contextlib
import re
from typing import TYPE_CHECKING

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from podwire.emulator.base.patterns import Pattern
from podwire.emulator.userland.nginx.core.build import load
from podwire.emulator.userland.nginx.core.syntax import ConfigError
from podwire.emulator.userland.nginx.core.upstream import Peer, Upstream
from podwire.emulator.userland.nginx.core.uri import escaped, split_target
from podwire.emulator.userland.shell.files import MemoryFiles
from tests.support.effort import examples
from tests.support.programs.nginx_answers import Pod, request_bytes

if TYPE_CHECKING:
    from collections.abc import Iterator

REQUESTS = [
    "80 GET /",
    "80 HEAD /",
    "80 GET /nosuch",
    "80 GET /nosuch/",
    "80 GET /%2e%2e/x",
    "80 POST / <body",
    "80 PUT /x",
    "80 GET / [Range: bytes=1-5]",
    "80 GET / [User-Agent: me] [Referer: http://a/]",
    "80 GET / [If-Modified-Since: Tue, 28 May 2024 13:22:30 GMT]",
]


@pytest.fixture
def pod() -> Iterator[Pod]:
    with contextlib.closing(Pod()) as made:
        yield made
        made.stop()


def _told(pod: Pod) -> tuple[list[bytes], str, str]:
    answers = [pod.ask(*request_bytes(line)) for line in REQUESTS]
    pod.stop()
    return answers, pod.out.text, re.sub(r"\*\d+ ", "*1 ", pod.err.text)


def test_the_default_site_answers_like_its_configuration(pod: Pod) -> None:
    pod.run({})
    default = _told(pod)
    # A comment is enough for the code that reads configurations.
    pod.run({"/etc/nginx/conf.d/other.conf": "# nothing\n"})
    configured = _told(pod)
    assert configured == default


def test_templates_are_filled_from_the_environment(pod: Pod) -> None:
    template = 'server { listen ${PORT}; return 200 "$SAYING $uri $unknown_to_all"; }'
    files = {"/etc/nginx/templates/default.conf.template": template}
    pod.run(files, {"PORT": "81", "SAYING": "hello"})
    written = pod.files.read("/etc/nginx/conf.d/default.conf").decode()
    assert written == 'server { listen 81; return 200 "hello $uri $unknown_to_all"; }'
    assert "Running envsubst on /etc/nginx/templates/default.conf.template" in pod.out.text
    assert 'nginx: [emerg] unknown "unknown_to_all" variable' in pod.err.text


def test_logs_go_to_a_mounted_directory(pod: Pod) -> None:
    pod.run({"/var/log/nginx/old.log": ""})
    pod.ask(*request_bytes("80 GET /nosuch"))
    assert b'"GET /nosuch HTTP/1.1" 404' in pod.files.read("/var/log/nginx/access.log")
    assert b"open() " in pod.files.read("/var/log/nginx/error.log")
    assert "GET" not in pod.out.text
    assert not pod.err.text


def test_ignored_directives_cause_a_warning(pod: Pod) -> None:
    text = "limit_req_zone $remote_addr zone=a:1m rate=1r/s;\nserver { listen 80;\nhttp2 on; }"
    pod.run({"/etc/nginx/conf.d/default.conf": text})
    place = "is not emulated, ignored in /etc/nginx/conf.d/default.conf"
    assert pod.err.text.splitlines()[:2] == [
        f'nginx: [warn] "limit_req_zone" directive {place}:1',
        f'nginx: [warn] "http2" directive {place}:3',
    ]


def test_startup_is_logged_as_by_the_official_image(pod: Pod) -> None:
    pod.run({})
    assert pod.out.text.endswith("Configuration complete; ready for start up\n")
    told = [line.partition("[notice] 1#1: ")[2] for line in pod.err.text.splitlines()]
    assert [told[0], told[-1]] == ['using the "epoll" event method', "start worker processes"]


def test_a_custom_configuration_logs_no_startup_notices(pod: Pod) -> None:
    pod.run({"/etc/nginx/nginx.conf": "events {} http { server { listen 80; } }"})
    assert not pod.err.text


def test_a_large_body_is_rejected_while_it_arrives(pod: Pod) -> None:
    text = (
        "server { location / { client_max_body_size 3; proxy_pass http://127.0.0.1:81; } }"
        "server { listen 81; return 200 $http_content_length; }"
    )
    pod.run({"/etc/nginx/conf.d/default.conf": text})
    head = b"POST / HTTP/1.1\r\nHost: a\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n"
    assert pod.ask("80", head + b"3\r\nabc\r\n0\r\n\r\n").endswith(b"\r\n\r\n3")
    assert b" 413 " in pod.ask("80", head + b"4\r\nabcd\r\n0\r\n\r\n").partition(b"\r\n")[0]


WORDS = st.sampled_from(
    [
        "server",
        "location",
        "upstream",
        "map",
        "if",
        "{",
        "}",
        ";",
        ";",
        ";",
        "/",
        "~",
        "=",
        "(",
        ")",
        "listen",
        "80",
        "return",
        "200",
        "rewrite",
        "$host",
        "$a",
        "${",
        '"',
        "'",
        "#",
        "\\",
        "include",
        "/etc/nginx/nginx.conf",
        "types",
        "error_page",
        "404",
        "set",
        "proxy_pass",
        "http://a",
        "events",
        "http",
        "alias",
        "root",
        "try_files",
        "@x",
        "default",
        "\n",
    ]
)


@pytest.mark.slow
@settings(max_examples=examples(300), deadline=None)
@given(st.lists(WORDS, max_size=30))
def test_any_text_is_a_configuration_or_an_error(words: list[str]) -> None:
    text = "events { } http { " + " ".join(words) + " }"
    files = MemoryFiles(lambda: 0.0, files={"/etc/nginx/nginx.conf": (text.encode(), 0.0)})
    with contextlib.suppress(ConfigError):
        load(
            files,
            "/etc/nginx/nginx.conf",
            Pattern,
            prefix="/etc/nginx",
            extra="",
            warn=lambda _: None,
        )


@given(st.text(alphabet="/.%2ef?#a é", max_size=20))
def test_a_path_stays_below_the_root(text: str) -> None:
    found = split_target("/" + text)
    if found is not None:
        assert ".." not in found[0].split("/")
        assert split_target(escaped(found[0])) == (found[0], "")


def test_a_failed_server_is_left_out_for_a_while() -> None:
    group = Upstream("web", [Peer("a", 80), Peer("b", 80), Peer("c", 80, backup=True)])

    def next_at(now_s: float, *, fails: str = "") -> str:
        chosen = group.choose((), "10.0.0.1", now_s=now_s)
        assert chosen is not None
        group.report(chosen[1], failed=chosen[1].host in fails, now_s=now_s)
        return chosen[1].host

    assert [next_at(100.0, fails="a") for _ in range(4)] == ["a", "b", "b", "b"]
    assert {next_at(111.0) for _ in range(3)} == {"a", "b"}
    assert {next_at(112.0, fails="ab") for _ in range(3)} == {"a", "b", "c"}


def test_one_network_has_one_server() -> None:
    group = Upstream("web", [Peer("a", 80), Peer("b", 80, weight=2)], "ip_hash")
    chosen = {
        client: group.choose((), client, now_s=0.0)
        for client in ("10.0.1.1", "10.0.1.9", "9.9.9.9")
    }
    assert chosen["10.0.1.1"] == chosen["10.0.1.9"]
