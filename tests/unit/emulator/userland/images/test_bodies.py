"""Programs take a request's whole body, also if it comes in many packets."""

from __future__ import annotations

import asyncio

import pytest

from tests.support.programs.image_pods import ImagePod, ImagePods, in_virtual_time

BODY = b"0123456789" * 2_000
PROXY = """
ServerName proxy
Listen 80
LoadModule mpm_event_module modules/mod_mpm_event.so
LoadModule authz_core_module modules/mod_authz_core.so
LoadModule unixd_module modules/mod_unixd.so
LoadModule proxy_module modules/mod_proxy.so
LoadModule proxy_http_module modules/mod_proxy_http.so
ProxyPass / http://echo:8080/
"""


async def post(pods: ImagePods, pod: ImagePod, port: int) -> bytes:
    """Send a request whose body arrives in three parts, and return the response."""
    reader, writer = await pods.client.open_connection(pod.ip, port)
    head = f"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: {len(BODY)}\r\nConnection: close\r\n\r\n"
    for part in (head.encode(), BODY[:5000], BODY[5000:12000], BODY[12000:]):
        writer.write(part)
        await asyncio.sleep(0.1)
    answer = await reader.read(-1)
    writer.close()
    return answer


@pytest.mark.parametrize("image", ["jmalloc/echo-server", "registry.k8s.io/echoserver:1.10"])
def test_an_echo_has_the_whole_body(image: str) -> None:
    async def scenario(pods: ImagePods) -> None:
        pod = pods.run(image)
        await asyncio.sleep(1)
        assert BODY in await post(pods, pod, 8080)

    in_virtual_time(scenario)


def test_apache_passes_on_the_whole_body() -> None:
    async def scenario(pods: ImagePods) -> None:
        pods.services["echo"] = [pods.run("jmalloc/echo-server").ip]
        pods.mounted["/usr/local/apache2/conf/httpd.conf"] = (PROXY.encode(), 0.0)
        proxy = pods.run("httpd")
        await pods.until(lambda: "resuming normal operations" in proxy.log)
        assert BODY in await post(pods, proxy, 80)

    in_virtual_time(scenario)
