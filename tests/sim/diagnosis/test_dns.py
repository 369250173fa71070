"""``trace`` and ``diagnose`` explain why a name does not resolve."""

from __future__ import annotations

import asyncio
import json
import re
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.controllers.clusterdns.core import COREFILE
from podwire.emulator.base.errors import UsageError
from tests.sim.map.test_live import watching
from tests.support.builders import pod, service
from tests.support.cluster.diagnosis import set_scene, sh

if TYPE_CHECKING:
    from podwire import Cluster


async def expect(
    cluster: Cluster, source: str, target: str, *facts: str, delivered: bool = False
) -> None:
    trace = await cluster.trace(source, target)
    said = f"{trace.cause}. {trace.remedy}"
    assert trace.delivered == delivered, said
    assert [each for each in facts if each not in said] == [], said
    assert facts or not trace.cause


async def start(cluster: Cluster) -> None:
    await set_scene(cluster)
    await cluster.wait("deployment/coredns", namespace="kube-system")
    await asyncio.sleep(2)


async def kinds(cluster: Cluster) -> list[str]:
    return [each.kind for each in await cluster.diagnose()]


async def kubectl(cluster: Cluster, arguments: str) -> None:
    await sh(cluster, "node-0", f"kubectl {arguments}")


async def client(cluster: Cluster, name: str, **spec: Any) -> str:
    manifest = pod(name, "node-0", image="nicolaka/netshoot", command=["sleep", "infinity"])
    manifest["spec"] |= spec
    await cluster.apply(manifest)
    await cluster.wait(f"pod/{name}")
    return name


async def alias(cluster: Cluster, name: str, target: str) -> str:
    await cluster.apply(service(name) | {"spec": {"type": "ExternalName", "externalName": target}})
    await asyncio.sleep(1)
    return f"{name}:80"


async def restart_dns(cluster: Cluster, corefile: str = COREFILE) -> None:
    metadata = {"name": "coredns", "namespace": "kube-system"}
    data = {"Corefile": corefile}
    await cluster.apply(
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}
    )
    await kubectl(cluster, "-n kube-system delete pod -l k8s-app=kube-dns")
    await asyncio.sleep(40)


@pytest.mark.podwire(time="virtual", nodes=2)
async def test_misspelled_external_and_wrongly_qualified_names(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await start(cluster)
    await kubectl(cluster, "create namespace shop")
    await kubectl(cluster, "-n shop create service clusterip db --tcp=80")
    await expect(cluster, "client", "db:80", "db is in namespace shop", "db.shop")
    with pytest.raises(UsageError, match="no Service wbe in namespace default; there is web"):
        await cluster.trace("client", "wbe:80")
    await expect(cluster, "client", "web.default.svc.corp:80", "web.default.svc.cluster.local")
    with pytest.raises(UsageError, match="the cluster has no upstream name server"):
        await cluster.trace("client", "example.com:80")
    await cluster.apply(service("quiet", "wbe", clusterIP="None"))
    await expect(cluster, "client", "quiet:80", "app=wbe", "has no address")

    target = await alias(cluster, "outside", "nowhere.example.com")
    await expect(cluster, "client", target, "alias of nowhere.example.com", "externalName")
    target = await alias(cluster, "typo", "wbe.default.svc.cluster.local")
    await expect(cluster, "client", target, "alias of", "there is web")
    target = await alias(cluster, "good", "web.default.svc.cluster.local")
    await expect(cluster, "client", target, delivered=True)
    assert (await kinds(cluster)).count("external-name") == 1


@pytest.mark.podwire(time="virtual", nodes=2, rbac=True)
@pytest.mark.expected_denial("kube-system:coredns")
async def test_unavailable_or_misconfigured_coredns(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await start(cluster)
    async with cluster.crash("dns"):
        await expect(cluster, "client", "web:80", "Cluster DNS does not answer", "podwire heal")
        assert await kinds(cluster) == ["dns-down"]
    async with cluster.slow("dns", delay=2):
        await expect(cluster, "client", "web:80", "takes 2.0 s", "podwire heal", delivered=True)
        assert await kinds(cluster) == ["dns-slow"]

    await kubectl(cluster, "-n kube-system scale deployment coredns --replicas=0")
    await asyncio.sleep(10)
    await expect(
        cluster, "client", "web:80", "Cluster DNS has no", "scale deployment/coredns --replicas=2"
    )
    assert await kinds(cluster) == ["scaled-to-zero"]
    await kubectl(cluster, "-n kube-system scale deployment coredns --replicas=1")

    for old, new, kind, facts in (
        ("/etc/resolv.conf", "127.0.0.1", "dns-loop", ("to itself", "127.0.0.1")),
        ("kubernetes cluster", "kubernetes corp", "dns-zone", ("corp.local", "cluster.local")),
        ("loadbalance", "lodbalance", "dns-corefile", ("rejects its Corefile", "lodbalance")),
    ):
        await restart_dns(cluster, COREFILE.replace(old, new))
        await expect(cluster, "client", "web:80", *facts)
        assert await kinds(cluster) == [kind]

    await restart_dns(cluster, COREFILE.replace("/etc/resolv.conf", "10.9.9.9"))
    await expect(cluster, "client", "example.com:80", "no answer from its upstream server 10.9.9.9")
    await expect(cluster, "client", "wbe:80", "there is web")

    binding = await cluster.get("clusterrolebinding/system:coredns")
    await kubectl(cluster, "delete clusterrolebinding system:coredns")
    await restart_dns(cluster)
    await expect(cluster, "client", "web:80", "RBAC forbids", "services")
    assert await kinds(cluster) == ["dns-forbidden"]
    await cluster.apply(binding | {"metadata": {"name": "system:coredns"}})
    await asyncio.sleep(60)
    await expect(cluster, "client", "web:80", delivered=True)
    assert await kinds(cluster) == []

    await kubectl(cluster, "-n kube-system delete service kube-dns")
    await asyncio.sleep(2)
    await expect(cluster, "client", "web:80", "kube-dns does not exist", "10.3.0.10")
    assert await kinds(cluster) == ["dns-service-missing"]


@pytest.mark.podwire(time="virtual", nodes=2, network="calico")
async def test_lost_dns_queries(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await start(cluster)
    rule = "PREROUTING -t raw -p udp --dport 53 -j DROP"
    await sh(cluster, "node-0", f"iptables -I {rule}")
    await expect(cluster, "client", "web:80", "DNS queries of client", "node-0", "--dport 53")
    await sh(cluster, "node-0", f"iptables -D {rule}")

    spec = {
        "podSelector": {"matchLabels": {"app": "client"}},
        "policyTypes": ["Egress"],
        "egress": [{"to": [{"podSelector": {"matchLabels": {"app": "web"}}}]}],
    }
    policy = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "spec": spec}
    await cluster.apply(policy | {"metadata": {"name": "to-web"}})
    await asyncio.sleep(2)
    await expect(
        cluster, "client", "web:80", "to-web drops the DNS queries of client", '"TCP","port":53'
    )
    assert await kinds(cluster) == ["policy-dns"]


async def paste_remedy(cluster: Cluster, *facts: str, wait_s: float = 15) -> None:
    """Check that the only finding has the facts, and that its command repairs the cluster."""
    (finding,) = await cluster.diagnose(notes=True)
    assert [each for each in facts if each not in finding.cause] == [], finding.cause
    await sh(cluster, "node-0", finding.remedy.partition(": ")[2])
    await asyncio.sleep(wait_s)
    assert await cluster.diagnose(notes=True) == []
    await sh(cluster, "client", "curl -fsS -m 2 http://web")


@pytest.mark.podwire(time="virtual", nodes=2)
async def test_a_wrong_answer_is_found_even_if_a_server_responds_there(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    await start(cluster)
    name, text = (
        "web.default.svc.cluster.local",
        str(await cluster.trace("client", "web.default:80")),
    )
    assert re.search(rf"→ {name} is .*, coredns-\S+, plugin kubernetes \(Corefile:7\)", text)

    entry = f"{(await cluster.get('pod/w1'))['status']['podIP']} {name}"
    hosts = f"    hosts {{\n {entry}\n fallthrough\n }}\n    ready\n"
    await restart_dns(cluster, COREFILE.replace("    ready\n", hosts))
    trace = await cluster.trace("client", "http://web/")
    assert f'was added: "hosts {{\\n{entry}' in trace.cause
    assert "plugin hosts (Corefile:7))" in str(trace)
    async with watching(cluster) as frame, asyncio.timeout(60):
        while not frame["findings"]:
            await asyncio.sleep(1)
        assert entry in frame["findings"][0]["cause"]
    await paste_remedy(cluster, entry)


@pytest.mark.podwire(time="virtual", nodes=2)
async def test_remedies_restore_the_objects_of_dns_and_the_settings_of_a_pod(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    await start(cluster)
    await kubectl(cluster, "-n kube-system run other --image=nginx -l app=other")
    for name, path, value in (
        ("service/kube-dns", "/spec/ports/0/targetPort", 5353),
        ("service/kube-dns", "/spec/ports/0/targetPort", "unnamed"),
        ("service/kube-dns", "/spec/selector", {"app": "other"}),
        ("deployment/coredns", "/spec/template/spec/containers/0/args/1", "/etc/other"),
    ):
        patch = json.dumps([{"op": "replace", "path": path, "value": value}])
        await kubectl(cluster, f"-n kube-system patch {name} --type=json -p '{patch}'")
        await asyncio.sleep(10)
        await paste_remedy(cluster, name.partition("/")[2], json.dumps(value).replace(" ", ""))

    for script, fact in (
        ("echo nameserver 10.3.0.99 > /etc/resolv.conf", "10.3.0.99"),
        ("echo 10.3.0.1 web >> /etc/hosts", "line 9 of its /etc/hosts"),
    ):
        await sh(cluster, "client", script)
        await expect(cluster, "client", "web:80", fact)
        await paste_remedy(cluster, fact, wait_s=0)

    await kubectl(cluster, "delete pod client --now")
    await client(cluster, "client", dnsPolicy="None", dnsConfig={"nameservers": ["10.3.0.10"]})
    await paste_remedy(cluster, "searches no domains", "dnsPolicy None", wait_s=5)


@pytest.mark.podwire(time="virtual", nodes=2)
async def test_an_external_name_that_is_an_address(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await start(cluster)
    for address in ("192.0.2.8", "192.0.2.7"):  # the second is an update
        with pytest.warns(UserWarning, match=f"services/db: spec.externalName: {address} is an IP"):
            await alias(cluster, "db", address)
    arguments = ("create", "service", "externalname", "dot", "--external-name=192.0.2.7.")
    created = await cluster.exec("node-0", "kubectl", *arguments)
    assert "Warning: spec.externalName: 192.0.2.7. is an IP address" in created.stderr
    await alias(cluster, "chain", "db.default.svc.cluster.local")

    for target in ("db:80", "service/db:80", "dot:80", "chain:80"):
        await expect(cluster, "client", target, "not an IP address", "EndpointSlice")
    assert await kinds(cluster) == ["external-name", "external-name"]
