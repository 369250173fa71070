"""The restrictions of Ingresses and routes have their effect, or their rules serve nothing."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.kube.client.resource import CONFIGMAPS, EVENTS, SECRETS
from podwire.emulator.userland.ingress.core.access import ENFORCED, UNENFORCED
from tests.sim.programs.test_ingress import ingress
from tests.support.builders import pod, service

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings("ignore:.*(responds? with 503|not emulated)"),
]
# From ``openssl passwd -apr1 -salt salt bar``.
HASH = "$apr1$salt$KAkXNhq9RfhW/Ql.qVBCG."
BASIC = {"auth-type": "basic", "auth-secret": "users"}
LOGIN = ("-u", "foo:bar")
CONFIG_MAP = (CONFIGMAPS, "ingress-nginx", "ingress-nginx-controller")


def secret(name: str, **data: str) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": data}


class Site:
    """A server whose paths an open Ingress serves, except for those of the Ingress ``admin``."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.client = self.address = ""

    async def start(self) -> None:
        cluster = self.cluster
        idle = {"name": "main", "image": "nicolaka/netshoot", "command": ["sleep", "99999"]}
        web = {"name": "main", "image": "traefik/whoami"}
        await cluster.apply([pod("client", container=idle), pod("web", container=web)])
        await cluster.apply([service("web"), ingress("site", ("/", "Prefix", "web"))])
        await cluster.apply([secret("users", auth=f"foo:{HASH}"), secret("map", foo=HASH)])
        await cluster.wait("pod/web")
        self.client = (await cluster.wait("pod/client"))["status"]["podIP"]
        await asyncio.sleep(30)
        found = await cluster.get("service/ingress-nginx-controller", namespace="ingress-nginx")
        self.address = found["spec"]["clusterIP"]

    async def restrict(self, notes: dict[str, str], path: str = "/admin") -> None:
        admin = ingress("site", (path, "ImplementationSpecific", "web"), **notes)
        admin["metadata"]["name"] = "admin"
        await self.cluster.apply(admin)
        await asyncio.sleep(1)

    async def curl(self, *options: str, path: str = "/admin/a", host: str = "site.test") -> str:
        address = f"[{self.address}]" if ":" in self.address else self.address
        words = ("curl", "-si", "-H", f"Host: {host}", *options, f"http://{address}{path}")
        return (await self.cluster.exec("client", *words)).stdout

    async def status(self, *options: str, **target: str) -> int:
        return int((await self.curl(*options, **target)).split()[1])

    async def causes(self) -> list[str]:
        found = await self.cluster.diagnose()
        return [each.cause for each in found if each.kind == "ingress-access"]


@pytest.fixture
async def site(podwire_cluster: Cluster) -> Site:
    started = Site(podwire_cluster)
    await started.start()
    return started


@pytest.mark.podwire(time="virtual", nodes=1, dns=False)
async def test_each_enforced_annotation_has_its_effect(site: Site) -> None:
    other = {"allowlist-source-range": "203.0.113.0/24"}
    # The annotations, and the statuses without and with a password.
    cases: list[tuple[dict[str, str], int, int]] = [
        (other, 403, 403),
        ({"whitelist-source-range": "203.0.113.0/24, 2001:db8::/32"}, 403, 403),
        ({"whitelist-source-range": f"203.0.113.0/24, {site.client}"}, 200, 200),
        ({"denylist-source-range": site.client, "allowlist-source-range": "0.0.0.0/0"}, 403, 403),
        ({"denylist-source-range": "203.0.113.0/24"}, 200, 200),
        (BASIC, 401, 200),
        (BASIC | {"auth-realm": "off"}, 401, 200),
        (BASIC | {"auth-secret": "default/map", "auth-secret-type": "auth-map"}, 401, 200),
        (BASIC | other, 403, 403),
        (BASIC | other | {"satisfy": "any"}, 401, 200),
        (BASIC | {"allowlist-source-range": site.client, "satisfy": "any"}, 200, 200),
        ({"enable-global-auth": "false"}, 200, 200),
    ]
    assert {name for notes, *_ in cases for name in notes} == {*ENFORCED}
    for notes, *statuses in cases:
        await site.restrict(notes)
        assert [await site.status(), await site.status(*LOGIN)] == statuses, notes
    assert await site.causes() == []

    await site.restrict(BASIC | {"auth-realm": "Staff"})
    assert 'WWW-Authenticate: Basic realm="Staff"' in await site.curl("-u", "foo:wrong")
    assert "Authorization" not in await site.curl(*LOGIN)
    await site.cluster.apply(secret("users", auth="foo:{PLAIN}new"))
    await asyncio.sleep(1)
    assert [await site.status(*LOGIN), await site.status("-u", "foo:new")] == [401, 200]

    await site.restrict(other)
    assert await site.status("-H", "X-Forwarded-For: 203.0.113.1") == 403
    trace = await site.cluster.trace("client", "ingress/admin")
    assert "allows only 203.0.113.0/24, and its controller sees the client as" in str(trace)


@pytest.mark.podwire({"ipFamily": "ipv6"}, time="virtual", nodes=1, dns=False)
async def test_the_lists_apply_to_ipv6(site: Site) -> None:
    for ranges, status in (("0.0.0.0/0", 403), (f"{site.client}/128", 200), ("2001:db8::/64", 403)):
        await site.restrict({"allowlist-source-range": ranges})
        assert await site.status() == status, ranges


@pytest.mark.podwire(time="virtual", nodes=1, dns=False)
async def test_a_restriction_without_its_effect_closes_its_rules(site: Site) -> None:
    restricting = [each.replace("*", "novel") for each in UNENFORCED if UNENFORCED[each] != ("*",)]
    for notes in (
        *({name: "1"} for name in restricting),
        {"allowlist-source-range": "nowhere"},
        {"allowlist-source-range": ""},
        {"auth-type": "basic"},
        BASIC | {"auth-type": "digest"},
        BASIC | {"auth-secret": "missing"},
        BASIC | {"auth-secret": "map"},
        BASIC | {"auth-secret": "kube-system/users"},
    ):
        await site.restrict(notes)
        assert await site.status(*LOGIN) == 503, notes
    assert await site.status(path="/") == 200
    assert "cannot enforce auth-secret" in (await site.causes())[0]

    await site.restrict({"auth-url": "http://login.test"})
    reason = "the annotation auth-url is a restriction that is not emulated"
    events = (await site.cluster._api.client.list(EVENTS)).items
    assert any(reason in each["message"] for each in events)
    assert reason in (await site.causes())[0]
    assert reason in str(await site.cluster.trace("client", "ingress/admin"))

    await site.restrict({"allowlist-source-range": site.client})
    await site.restrict({"allowlist-source-range": "nowhere"})
    (finding,) = (each for each in await site.cluster.diagnose() if each.kind == "ingress-access")
    assert "undo that change" in finding.remedy
    assert site.client in finding.remedy

    await site.restrict({"auth-tls-secret": "default/ca"})
    assert await site.status(path="/") == 503
    await site.restrict(BASIC | {"server-alias": "a.test, b.test"})
    assert await site.status(host="b.test") == 503
    # nginx rejects the expression.
    await site.restrict(BASIC | {"use-regex": "true"}, path="/admin(")
    assert [await site.status(), await site.status(path="/")] == [503, 200]

    await site.restrict(BASIC)
    assert await site.causes() == []
    await site.cluster._api.client.delete(SECRETS, "default", "users")
    await asyncio.sleep(1)
    assert await site.status(*LOGIN) == 503


@pytest.mark.podwire(time="virtual", nodes=1, dns=False)
async def test_the_config_map_restricts_all_ingresses(site: Site) -> None:
    client = site.cluster._api.client
    await site.restrict({"allowlist-source-range": site.client, "enable-global-auth": "false"})
    for key, value, statuses in (
        ("whitelist-source-range", "203.0.113.0/24", [403, 200]),
        ("denylist-source-range", site.client, [403, 403]),
        ("global-auth-url", "http://login.test", [503, 200]),
        ("block-cidrs", "203.0.113.0/24", [503, 503]),
        ("use-forwarded-headers", "true", [200, 503]),
        ("ssl-protocols", "TLSv1.2 TLSv1.3", [200, 200]),
    ):
        await client.patch(*CONFIG_MAP, {"data": {key: value}})
        await asyncio.sleep(1)
        assert [await site.status(path="/"), await site.status()] == statuses, key
        assert len(await site.causes()) == statuses.count(503), key
        await client.patch(*CONFIG_MAP, {"data": None})
