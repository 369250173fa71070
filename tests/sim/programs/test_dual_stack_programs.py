"""Built-in servers, clients and DNS in a dual-stack cluster."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

import pytest

from tests.support.builders import SLEEP, pod, service

if TYPE_CHECKING:
    from podwire import Cluster

AGNHOST = "registry.k8s.io/e2e-test-images/agnhost:2.39"
PORTS = [{"name": f"p{port}", "port": port} for port in (80, 6379, 8000, 8080)]
DUAL_STACK = {"ports": PORTS, "ipFamilyPolicy": "RequireDualStack"}
SERVERS = [
    {"name": "nginx", "image": "nginx"},
    {"name": "netexec", "image": AGNHOST, "args": ["netexec"]},
    {"name": "redis", "image": "redis"},
    {"name": "python", "image": "python", "command": ["python", "-m", "http.server"]},
    {"name": "busybox", "image": "busybox", "command": ["httpd", "-f", "-p", "81", "-h", "/etc"]},
]
PROXY = """
events {}
http { server {
  listen [::]:82;
  location / { proxy_pass http://[IPV6]:8080; }
  location /me { return 200 "$remote_addr"; }
} }
"""


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=1, ip_family="dual")
async def test_servers_clients_and_names(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await cluster.apply(pod("web", containers=[*SERVERS]))
    await cluster.apply(service("web", **DUAL_STACK))
    await cluster.apply(service("each", "web", clusterIP="None", **DUAL_STACK))
    clients = {"glibc": "nginx", "musl": "nicolaka/netshoot", "busybox": "busybox", "go": AGNHOST}
    for name, image in clients.items():
        await cluster.apply(pod(name, image=image, command=SLEEP))
    for name in ("web", *clients):
        await cluster.wait(f"pod/{name}")

    async def run(where: str, script: str) -> str:
        return (await cluster.exec(where, "sh", "-c", f"{{ {script}; }} 2>&1")).stdout.strip()

    await run("musl", "until curl -6s web; do sleep 1; done")
    ipv4, ipv6 = (await run("web", "hostname -I")).split()
    own4, own6 = (await run("musl", "hostname -I")).split()
    vip4, vip6 = (await run("musl", "dig +search +short web A web AAAA")).split()

    assert await run("musl", "dig +search +short each AAAA") == ipv6
    assert await run("musl", f"dig +short -x {vip6}") == "web.default.svc.cluster.local."
    assert f"has IPv6 address {vip6}" in await run("musl", "host web")
    assert (await run("glibc", "getent hosts web")).split()[0] == vip6
    assert (await run("glibc", "getent ahosts web")).split()[0] == vip6

    # The libc chooses the family, unless a flag does; python listens on IPv4 only.
    remote = "curl -so /dev/null -w '%{remote_ip}'"
    assert await run("glibc", f"{remote} web") == vip6
    assert await run("musl", f"{remote} web") == vip4
    assert await run("musl", f"{remote} -6 web") == vip6
    assert await run("glibc", f"{remote} web:8000") == vip4
    refused = await run("musl", f"curl -sv http://[{ipv6}]:8000/")
    assert refused.startswith(f"*   Trying [{ipv6}]:8000...\n* connect to {ipv6} port 8000 failed")
    assert await run("busybox", f"wget -O- http://[{ipv6}]:8000/") == (
        f"Connecting to [{ipv6}]:8000 ([{ipv6}]:8000)\n"
        "wget: can't connect to remote host: Connection refused"
    )
    assert "localhost" in await run("busybox", f"wget -qO- http://[{ipv6}]:81/hosts")
    assert await run("musl", "printf 'PING\\r\\n' | nc -6 -w 1 web 6379") == "+PONG"

    # Go reports IPv4 peers without the mapping, and IPv6 peers in brackets.
    assert (await run("musl", f"curl -s {ipv4}:8080/clientip")).startswith(f"{own4}:")
    assert (await run("musl", f"curl -s [{ipv6}]:8080/clientip")).startswith(f"[{own6}]:")
    assert (await run("musl", f"echo clientip | nc -uw1 {ipv6} 8081")).startswith(f"[{own6}]:")
    for protocol, port in (("http", 8080), ("udp", 8081)):
        dial = f"dial?request=hostname&protocol={protocol}&host={ipv6}&port={port}"
        dialed = await run("musl", f"curl -s 'http://[{vip6}]:8080/{dial}'")
        assert json.loads(dialed) == {"responses": ["web"]}
    assert (
        await run("go", f"/agnhost connect [{vip6}]:80 && /agnhost connect [{ipv6}]:1") == "REFUSED"
    )

    # nginx listens only on the configured addresses.
    config = PROXY.replace("IPV6", ipv6)
    await run("glibc", f"echo '{config}' > /proxy.conf; nginx -c /proxy.conf > /dev/null 2>&1")
    proxy4, proxy6 = (await run("glibc", "hostname -I")).split()
    assert await run("musl", f"curl -s [{proxy6}]:82/hostname [{proxy6}]:82/me") == f"web{own6}"
    assert "Connection refused" in await run("musl", f"nc -v {proxy4} 82")
