"""Served code reads its pod's /etc/resolv.conf and /etc/hosts."""

from __future__ import annotations

import asyncio
import contextlib
import os
import stat
from pathlib import Path
from typing import TYPE_CHECKING

import dns.asyncresolver
import dns.exception
import dns.resolver
import pytest

from podwire import UsageError
from tests.support.builders import pod

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.podwire(time="virtual", nodes=1, dns=False)


@pytest.fixture(autouse=True)
def _no_default_resolvers(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (dns.resolver, dns.asyncresolver):
        monkeypatch.setattr(module, "default_resolver", None)


def read_in_each_way(path: str) -> set[str]:
    texts = {Path(path).read_text(), Path(path.replace("/etc", "/etc/.")).read_bytes().decode()}
    for name in (path, path.encode(), path.replace("/etc", "/etc/")):
        with open(name) as file:
            texts.add(file.read())
    with os.fdopen(os.open(path, os.O_RDONLY | os.O_NOFOLLOW)) as file:
        texts.add(file.read())
    for status in (os.stat(path), os.stat(path, follow_symlinks=False), Path(path).stat()):
        assert stat.S_ISREG(status.st_mode)
        assert status.st_size == len(Path(path).read_bytes())
    return texts


@pytest.mark.parametrize(
    ("path", "line"),
    [("/etc/resolv.conf", "nameserver 10.3.0.53"), ("/etc/hosts", "10.3.0.80\tlegacy")],
)
async def test_the_files_are_those_of_the_pod(
    podwire_cluster: Cluster, path: str, line: str
) -> None:
    own = pod("own")
    own["spec"] |= {
        "dnsPolicy": "None",
        "dnsConfig": {"nameservers": ["10.3.0.53"], "searches": ["corp.example"]},
        "hostAliases": [{"ip": "10.3.0.80", "hostnames": ["legacy"]}],
    }
    await podwire_cluster.apply(own)

    async def read() -> set[str]:
        return read_in_each_way(path) | await asyncio.to_thread(read_in_each_way, path)

    [text] = await podwire_cluster.call(read, pod="own")
    assert line in text.splitlines()
    assert text == (await podwire_cluster.exec("own", "cat", path)).stdout
    [other] = await podwire_cluster.call(read)
    assert line not in other


async def first_search_domain() -> str:
    return str(dns.asyncresolver.get_default_resolver().search[0])


async def query() -> None:
    """Send a query with the default resolver; the cluster has no DNS server that could respond."""
    with contextlib.suppress(dns.exception.DNSException):
        await dns.asyncresolver.resolve("kubernetes", lifetime=1)


async def test_a_default_resolver_of_another_pod_is_rejected(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    created = asyncio.Event()

    async def main() -> None:
        await first_search_domain()
        created.set()
        await asyncio.Event().wait()

    async with cluster.serve(main, name="first", port=None):
        await created.wait()
        await cluster.call(query)
        await cluster.call(asyncio.sleep, 0, namespace="kube-public")
        with pytest.raises(UsageError, match="default resolver, which pod/first has configured"):
            await cluster.call(query, namespace="kube-public")
    domain = await cluster.call(first_search_domain, namespace="kube-public")
    assert domain == "kube-public.svc.cluster.local."


async def test_a_default_resolver_of_the_test_is_kept(podwire_cluster: Cluster) -> None:
    own = dns.asyncresolver.default_resolver = dns.asyncresolver.Resolver(configure=False)
    own.nameservers = ["10.3.0.10"]
    await podwire_cluster.call(query)
    own.nameservers = ["10.3.0.53"]
    with pytest.raises(UsageError, match=r"the test's process has.*asyncresolver\.Resolver\(\)"):
        await podwire_cluster.call(query)
    assert dns.asyncresolver.default_resolver is own
