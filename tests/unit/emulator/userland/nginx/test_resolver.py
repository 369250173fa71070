"""A hostname in a variable is resolved by the servers of the ``resolver`` directive.

The results are those of nginx 1.22.1, except for ``ipv4=``, which is newer.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset
import pytest

from podwire.emulator.userland.nginx.entrypoint import local_resolvers
from tests.support.programs.image_pods import in_virtual_time

if TYPE_CHECKING:
    from tests.support.programs.image_pods import ImagePod, ImagePods

ALIASES = {"alias.test.": "web.test.", "loop.test.": "loop.test."}
# The response codes for A and for AAAA.
CODES = {"web.test.": (0, 0), "half.test.": (0, 3), "mixed.test.": (3, 2), "format.test.": (1, 1)}


class NameServer(asyncio.DatagramProtocol):
    """Knows the names above, and refuses names without a domain."""

    def connection_made(self, transport: Any) -> None:
        self.transport = transport

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        response = dns.message.make_response(dns.message.from_wire(data))
        question = response.question[0]
        name = str(question.name)
        is_ipv6 = question.rdtype == dns.rdatatype.AAAA
        if name in ALIASES:
            response.answer.append(dns.rrset.from_text(name, 5, "IN", "CNAME", ALIASES[name]))
        elif name not in CODES:
            response.set_rcode(dns.rcode.NXDOMAIN if ".test" in name else dns.rcode.REFUSED)
        elif code := CODES[name][is_ipv6]:
            response.set_rcode(dns.rcode.Rcode(code))
        elif not is_ipv6:
            response.answer.append(dns.rrset.from_text(name, 5, "IN", "A", "127.0.0.1"))
        self.transport.sendto(response.to_wire(), addr)


async def proxy(pods: ImagePods, resolver: str, host: str) -> ImagePod:
    """Start nginx in a pod whose own resolver knows the names "dns" and "web"."""
    await pods.client.create_datagram_endpoint(NameServer, local_addr=("0.0.0.0", 5353))
    pods.services |= {"dns": [pods.client_ip], "web": ["127.0.0.1"]}
    text = (
        f"events {{}} http {{ server {{ resolver {resolver}; location /ok {{ return 200; }}"
        f" location / {{ set $to {host}; proxy_pass http://$to/ok; }} }} }}"
    )
    pods.mounted["/etc/nginx/nginx.conf"] = (text.encode(), 0.0)
    pod = pods.run("nginx")
    await asyncio.sleep(1)  # virtual time
    return pod


@pytest.mark.parametrize(
    ("resolver", "host", "seconds", "error"),
    [
        ("dns:5353 valid=5s ipv6=off", "web.test", 0, ""),
        ("dns dns:5353", "web.test", 5, ""),
        ("dns", "127.0.0.1", 0, ""),
        ("dns:5353", "alias.test", 0, ""),
        ("dns:5353", "loop.test", 0, "3: Host not found"),
        ("dns:5353", "a..test", 0, "3: Host not found"),
        ("dns:5353", "half.test", 0, "3: Host not found"),
        ("dns:5353", "mixed.test", 0, "2: Server failure"),
        ("dns:5353; resolver_timeout 1s", "format.test", 1, "110: Operation timed out"),
        ("dns:5353", "web", 0, "5: Operation refused"),
        ("dns:5353", "other.test", 0, "3: Host not found"),
        ("dns:5353 ipv4=off", "web.test", 0, "3: Host not found"),
        ("127.0.0.11; resolver_timeout 7s", "web", 7, "110: Operation timed out"),
    ],
)
def test_only_the_configured_servers_resolve_a_name(
    resolver: str, host: str, seconds: int, error: str
) -> None:
    async def scenario(pods: ImagePods) -> None:
        pod = await proxy(pods, resolver, host)
        began = pods.clock.time()
        head, _ = await pods.ask(pod, "/")
        assert (head.status, round(pods.clock.time() - began)) == (502 if error else 200, seconds)
        assert (f"{host} could not be resolved ({error})" in pod.log) == bool(error)

    in_virtual_time(scenario)


@pytest.mark.parametrize(
    ("resolver", "error"),
    [
        ("missing", 'host not found in resolver "missing"'),
        ("dns:0", 'invalid port in resolver "dns:0"'),
        ("dns ipv6=no", "invalid parameter: ipv6=no"),
        ("dns ipv4=off ipv6=off", '"ipv4" and "ipv6" cannot both be "off"'),
        ("dns valid=500ms", "invalid parameter: valid=500ms"),
        ("dns; resolver dns", '"resolver" directive is duplicate'),
        ("valid=5s", "no name servers defined"),
    ],
)
def test_an_invalid_resolver_prevents_the_start(resolver: str, error: str) -> None:
    async def scenario(pods: ImagePods) -> None:
        assert f"[emerg] {error}" in (await proxy(pods, resolver, "web")).log

    in_virtual_time(scenario)


def test_the_entrypoint_offers_the_name_servers_of_the_pod() -> None:
    text = "search a.test\nnameserver 10.3.0.10\nnameserver fd00::a\n"
    assert local_resolvers(text) == "10.3.0.10 [fd00::a]"
