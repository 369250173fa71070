"""nginx over TLS: certificates by name, errors for invalid ones, and new ones after a reload."""

from __future__ import annotations

import contextlib
import ssl
import time
from typing import TYPE_CHECKING

import pytest
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    PrivateFormat,
    load_pem_private_key,
)

from podwire.emulator.userland.nginx.programs import Master
from podwire.emulator.userland.shell.run import run_command
from podwire.emulator.userland.workloads.tls_files import self_signed, tls_context
from tests.support.certificates import names_in, trusting
from tests.support.programs.shells import memory, place
from tests.unit.emulator.userland.nginx.test_programs import Pod

if TYPE_CHECKING:
    from collections.abc import Iterator

SITE = "/etc/nginx/conf.d/default.conf"
SERVERS = """
server {
  listen 443 ssl default_server; server_name a.test;
  ssl_certificate tls/a.crt; ssl_certificate_key tls/a.key;
  location / { return 200 "$scheme $https $ssl_protocol $server_name"; }
  location /old { return 301 /new; }
}
server {
  listen 443 ssl http2; server_name b.test;
  ssl_certificate /etc/nginx/tls/b.crt; ssl_certificate_key /etc/nginx/tls/b.key;
  return 200 "$server_name";
}
server { listen 80; return 200 "$scheme$https"; }
"""


@pytest.fixture
def pod() -> Iterator[Pod]:
    with contextlib.closing(Pod()) as made:
        yield made
        made.stop()


def certificates(*names: str) -> dict[str, str]:
    files = {}
    for name in names:
        certificate, key = self_signed(f"CN={name}", (f"{name}.test",), time.time())
        files |= {f"{name}.crt": certificate.decode(), f"{name}.key": key.decode()}
    return {f"/etc/nginx/tls/{name}": text for name, text in files.items()}


def ask(pod: Pod, name: str, path: str = "/") -> tuple[list[str], str]:
    """Return the names in the certificate that a client gets, and the response."""

    async def asked() -> tuple[list[str], str]:
        reader, writer = await pod.network.open_connection(
            "127.0.0.1", 443, ssl=trusting(), server_hostname=name or "127.0.0.1"
        )
        found = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
        writer.write(f"GET {path} HTTP/1.1\r\nHost: {name}\r\nConnection: close\r\n\r\n".encode())
        answer = (await reader.read()).decode()
        writer.close()
        return names_in(found), answer

    return pod.loop.run_until_complete(asked())


@pytest.mark.slow
def test_each_server_shows_its_own_certificate(pod: Pod) -> None:
    pod.run({SITE: SERVERS, **certificates("a", "b")})
    names, answer = ask(pod, "a.test")
    assert names == ["a.test"]
    assert answer.endswith("\r\n\r\nhttps on TLSv1.3 a.test")
    names, answer = ask(pod, "b.test")
    assert names == ["b.test"]
    assert answer.endswith("\r\n\r\nb.test")
    assert ask(pod, "other.test")[0] == ["a.test"]
    assert ask(pod, "")[0] == ["a.test"]
    assert "\r\nLocation: https://a.test/new\r\n" in ask(pod, "a.test", "/old")[1]
    plain = pod.ask("80", b"GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
    assert plain.endswith(b"\r\n\r\nhttp")


def test_httping_uses_tls_for_an_https_url(pod: Pod) -> None:
    pod.run({SITE: SERVERS, **certificates("a", "b")})

    async def httping(url: str) -> str:
        context = place(memory())
        context.network = pod.network
        await run_command(context, ["httping", "-c1", "-s", url])
        return context.stdout.text

    assert " 200 OK\n" in pod.loop.run_until_complete(httping("https://127.0.0.1/"))
    assert "1 connects, 0 ok" in pod.loop.run_until_complete(httping("https://127.0.0.1:80/"))


def test_a_reload_takes_a_new_certificate(pod: Pod) -> None:
    pod.run({SITE: SERVERS, **certificates("a", "b")})
    for path, text in certificates("c").items():
        pod.files.write(path.replace("/c.", "/a."), text.encode())
    assert ask(pod, "a.test")[0] == ["a.test"]
    assert pod.loop.run_until_complete(Master.running[pod.files].load())
    assert ask(pod, "a.test")[0] == ["c.test"]


@pytest.mark.parametrize(
    ("server", "problem"),
    [
        ("listen 443 ssl;", 'no "ssl_certificate" is defined for the "listen ... ssl" directive'),
        (
            "listen 443 ssl; ssl_certificate tls/a.crt;",
            'no "ssl_certificate_key" is defined for certificate "/etc/nginx/tls/a.crt"',
        ),
        (
            "listen 443 ssl; ssl_certificate tls/x; ssl_certificate_key tls/a.key;",
            'cannot load certificate "/etc/nginx/tls/x": BIO_new_file() failed',
        ),
        (
            "listen 443 ssl; ssl_certificate tls/a.key; ssl_certificate_key tls/a.key;",
            'cannot load certificate "/etc/nginx/tls/a.key": PEM_read_bio_X509_AUX() failed',
        ),
        (
            "listen 443 ssl; ssl_certificate tls/a.crt; ssl_certificate_key tls/b.key;",
            'SSL_CTX_use_PrivateKey("/etc/nginx/tls/b.key") failed (SSL: error:05800074:x509',
        ),
    ],
)
def test_invalid_certificates_are_reported_as_by_nginx(pod: Pod, server: str, problem: str) -> None:
    pod.run({SITE: f"server {{ {server} }}", **certificates("a", "b")})
    (line,) = [each for each in pod.err.text.splitlines() if each.startswith("nginx: ")]
    assert line.startswith(f"nginx: [emerg] {problem}")
    assert line.endswith(f" in {SITE}:1")


@pytest.mark.slow
def test_a_tls_upstream_does_not_load_the_system_certificates(
    pod: Pod, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Loading them takes 0.1 s, which would stall the node on each request."""
    far = "server { listen 80; location / { proxy_pass https://127.0.0.1; } }"
    pod.run({SITE: SERVERS.replace('server { listen 80; return 200 "$scheme$https"; }', far),
             **certificates("a", "b")})  # fmt: skip
    monkeypatch.setattr(ssl.SSLContext, "load_default_certs", pytest.fail)
    plain = pod.ask("80", b"GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
    assert plain.endswith(b"\r\n\r\nhttps on TLSv1.3 a.test")


def test_a_key_with_a_password_is_an_error() -> None:
    certificate, key = self_signed("CN=a", ("a.test",), time.time())
    encrypted = load_pem_private_key(key, None).private_bytes(
        Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(b"secret")
    )
    with pytest.raises(ssl.SSLError):
        tls_context(certificate, encrypted)


def test_the_default_server_decides_the_protocols_also_after_a_reload(pod: Pod) -> None:
    def site(protocols: str) -> str:
        return SERVERS.replace("server_name a.test;", f"ssl_protocols {protocols};")

    async def version(maximum: ssl.TLSVersion) -> str:
        context = trusting()
        context.maximum_version = maximum
        try:
            _, writer = await pod.network.open_connection(
                "127.0.0.1", 443, ssl=context, server_hostname="b.test"
            )
        except OSError:
            return "none"
        with contextlib.closing(writer):
            return writer.get_extra_info("ssl_object").version()

    def versions() -> list[str]:
        clients = (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3)
        return [pod.loop.run_until_complete(version(each)) for each in clients]

    pod.run({SITE: site("TLSv1.3"), **certificates("a", "b")})
    assert versions() == ["none", "TLSv1.3"]
    for protocols, expected in (("TLSv1 TLSv1.2", "TLSv1.2"), ("TLSv1.1", "none")):
        pod.files.write(SITE, site(protocols).encode())
        assert pod.loop.run_until_complete(Master.running[pod.files].load())
        assert versions() == [expected, expected]
