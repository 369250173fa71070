"""Kubernetes' policies, namespaces, accounts and labels in Calico's datastore."""

from __future__ import annotations

import asyncio
import logging
import random
from typing import Any

import pytest

from podwire.agents.calico.kubecontrollers.core.conversion import (
    account_profile,
    endpoint_labels,
    namespace_profile,
    network_policy,
)
from podwire.agents.calico.kubecontrollers.core.mirroring import Cluster, Source, plan, source_of
from podwire.agents.calico.kubecontrollers.policy import PolicyController
from podwire.agents.calico.resource_client import ResourceClient
from podwire.agents.calico.resources.kinds import (
    endpoint_name,
    key_of_resource,
    new_resource,
    resource_key,
    to_stored,
)
from podwire.agents.calico.resources.validation.resource import prepare
from podwire.agents.calico.store.datastore import KVPair
from podwire.emulator.base.clock import real_clock
from podwire.emulator.kube.apimachinery.kinds.networking.networkpolicy import KIND as NETWORK_POLICY
from podwire.emulator.kube.client import RestClient
from podwire.emulator.kube.client.informer import SharedInformers
from podwire.emulator.kube.client.resource import NAMESPACES, NETWORKPOLICIES, NODES, PODS
from tests.support.apiserver.kube_fakes import FakeApi
from tests.support.networks.calico_memory import MemoryDatastore
from tests.support.waiting import until

LOG = logging.getLogger("test")


def policy(spec: dict[str, Any], name: str = "web") -> dict[str, Any]:
    return {"metadata": {"name": name, "namespace": "shop"}, "spec": spec}


def test_a_policy_becomes_knp_default_of_its_namespace() -> None:
    calico = network_policy(
        policy(
            {
                "podSelector": {"matchLabels": {"tier": "db", "app": "shop"}},
                "policyTypes": ["Ingress"],
                "ingress": [
                    {
                        "from": [
                            {"podSelector": {"matchLabels": {"app": "api"}}},
                            {"namespaceSelector": {"matchLabels": {"team": "ops"}}},
                            {"ipBlock": {"cidr": "10.0.0.0/8", "except": ["10.1.0.0/16"]}},
                        ],
                        "ports": [{"protocol": "TCP", "port": 5432}],
                    }
                ],
            }
        )
    )
    assert calico["metadata"] == {"name": "knp.default.web", "namespace": "shop"}
    spec = calico["spec"]
    assert spec["selector"] == (
        "projectcalico.org/orchestrator == 'k8s' && app == 'shop' && tier == 'db'"
    )
    assert (spec["order"], spec["types"], "egress" in spec) == (1000.0, ["Ingress"], False)
    assert spec["ingress"] == [
        {
            "action": "Allow",
            "protocol": "TCP",
            "source": {"selector": "projectcalico.org/orchestrator == 'k8s' && app == 'api'"},
            "destination": {"ports": [5432]},
        },
        {
            "action": "Allow",
            "protocol": "TCP",
            "source": {
                "selector": "projectcalico.org/orchestrator == 'k8s'",
                "namespaceSelector": "team == 'ops'",
            },
            "destination": {"ports": [5432]},
        },
        {
            "action": "Allow",
            "protocol": "TCP",
            "source": {"nets": ["10.0.0.0/8"], "notNets": ["10.1.0.0/16"]},
            "destination": {"ports": [5432]},
        },
    ]
    prepare(calico)


def test_an_empty_policy_closes_and_an_empty_rule_opens() -> None:
    closed = network_policy(policy({"podSelector": {}, "policyTypes": ["Ingress", "Egress"]}))
    assert closed["spec"] == {
        "order": 1000.0,
        "selector": "projectcalico.org/orchestrator == 'k8s'",
        "types": ["Ingress", "Egress"],
    }
    opened = network_policy(policy({"podSelector": {}, "ingress": [{}]}))
    assert opened["spec"]["ingress"] == [{"action": "Allow", "source": {}, "destination": {}}]


def test_omitted_policy_types_are_derived_from_the_rules() -> None:
    assert network_policy(policy({"podSelector": {}}))["spec"]["types"] == ["Ingress"]
    both = network_policy(policy({"podSelector": {}, "egress": [{}]}))
    assert both["spec"]["types"] == ["Ingress", "Egress"]


def test_expressions_and_all_namespaces() -> None:
    expressions = [
        {"key": "a", "operator": "In", "values": ["x", "y"]},
        {"key": "b", "operator": "NotIn", "values": ["z"]},
        {"key": "c", "operator": "Exists"},
        {"key": "d", "operator": "DoesNotExist"},
    ]
    calico = network_policy(
        policy(
            {
                "podSelector": {"matchExpressions": expressions},
                "egress": [{"to": [{"namespaceSelector": {}}]}],
                "policyTypes": ["Egress"],
            }
        )
    )
    assert calico["spec"]["selector"].endswith(
        " && a in { 'x', 'y' } && b not in { 'z' } && has(c) && ! has(d)"
    )
    assert calico["spec"]["egress"][0]["destination"] == {
        "selector": "projectcalico.org/orchestrator == 'k8s'", "namespaceSelector": "all()"
    }  # fmt: skip
    prepare(calico)


def test_ports_of_one_protocol_share_a_rule_and_names_and_ranges_stay() -> None:
    ports = [
        {"protocol": "TCP", "port": 80},
        {"protocol": "UDP"},
        {"port": "web"},
        {"protocol": "TCP", "port": 8000, "endPort": 8080},
        {"protocol": "UDP", "port": 53},
    ]
    calico = network_policy(policy({"podSelector": {}, "ingress": [{"ports": ports}]}))
    assert [
        (rule["protocol"], rule["destination"].get("ports")) for rule in calico["spec"]["ingress"]
    ] == [("TCP", [80, "web", "8000:8080"]), ("UDP", None)]
    prepare(calico)


def test_namespaces_and_accounts_give_labels_to_their_pods() -> None:
    profile = namespace_profile({"metadata": {"name": "shop", "labels": {"team": "ops"}}})
    assert profile["metadata"]["name"] == "kns.shop"
    assert profile["spec"]["labelsToApply"] == {
        "pcns.projectcalico.org/name": "shop", "pcns.team": "ops"
    }  # fmt: skip
    assert [rule["action"] for rule in profile["spec"]["ingress"]] == ["Allow"]
    account = account_profile(
        {"metadata": {"name": "robot", "namespace": "shop", "labels": {"kind": "bot"}}}
    )
    assert account["metadata"]["name"] == "ksa.shop.robot"
    assert account["spec"]["labelsToApply"]["pcsa.kind"] == "bot"
    prepare(profile)
    prepare(account)


POD = {
    "metadata": {"name": "a-1", "namespace": "shop", "labels": {"app": "a"}},
    "spec": {"serviceAccountName": "robot", "nodeName": "kube-0"},
}


def stored(resource: dict[str, Any], revision: int = 7) -> dict[str, KVPair]:
    meta = resource["metadata"]
    key = resource_key(resource["kind"], meta["name"], meta.get("namespace", ""))
    return {key: KVPair(key, to_stored(resource), revision)}


def endpoint(labels: dict[str, str]) -> dict[str, Any]:
    spec = {"orchestrator": "k8s", "node": "kube-0", "pod": "a-1", "endpoint": "eth0"}
    return new_resource(
        "WorkloadEndpoint", "kube--0-k8s-a--1-eth0", spec, namespace="shop", labels=labels
    )


def test_only_what_differs_is_written_and_only_what_is_ours_removed() -> None:
    namespace = {"metadata": {"name": "shop"}}
    there = {
        **stored(namespace_profile(namespace)),
        **stored(new_resource("Profile", "mine", {})),
        **stored(new_resource("Profile", "kns.gone", {})),
        **stored(new_resource("NetworkPolicy", "default.own", {}, namespace="shop")),
        **stored(network_policy(policy({"podSelector": {}}, "old"))),
        **stored(endpoint(endpoint_labels(POD))),
    }
    writes = plan(Cluster((namespace,), (), (), (POD,)), there)
    assert (writes.create, writes.update) == ((), ())
    assert [each["metadata"]["name"] for each in writes.delete] == [
        "knp.default.old", "kns.gone"
    ]  # fmt: skip


def test_the_key_of_a_copy_names_its_source() -> None:
    account = {"metadata": {"name": "a.b", "namespace": "shop"}}
    for resource, source in (
        (namespace_profile({"metadata": {"name": "shop"}}), Source("Namespace", "", "shop")),
        (account_profile(account), Source("ServiceAccount", "shop", "a.b")),
        (network_policy(policy({}, "a.b")), Source("NetworkPolicy", "shop", "a.b")),
        (new_resource("Profile", "mine", {}), None),
    ):
        assert source_of(key_of_resource(resource)) == source


def test_a_pods_new_label_reaches_its_endpoint_with_its_version() -> None:
    (write,) = plan(Cluster(pods=(POD,)), stored(endpoint({"app": "other"}))).update
    assert write["metadata"]["labels"]["app"] == "a"
    assert write["metadata"]["resourceVersion"] == "7"
    assert write["spec"]["node"] == "kube-0"


def test_a_nodes_labels_are_kubernetes_and_what_people_gave_it() -> None:
    spec = {"orchRefs": [{"nodeName": "kube-0", "orchestrator": "k8s"}]}
    mine = new_resource("Node", "kube-0", spec, labels={"rack": "7", "zone": "old"})
    kube = {"metadata": {"name": "kube-0", "labels": {"zone": "a", "reflector": "yes"}}}
    (write,) = plan(Cluster(nodes=(kube,)), stored(mine)).update
    assert write["metadata"]["labels"] == {"rack": "7", "reflector": "yes", "zone": "a"}
    assert write["metadata"]["resourceVersion"] == "7"
    assert not plan(Cluster(nodes=(kube,)), stored(write)), "what is so is not written again"
    kube["metadata"]["labels"] = {"zone": "b"}
    (again,) = plan(Cluster(nodes=(kube,)), stored(write)).update
    assert again["metadata"]["labels"] == {"rack": "7", "zone": "b"}


async def test_the_controller_follows_the_api_server_and_repairs_the_datastore() -> None:
    store = MemoryDatastore()
    clock, rng = real_clock(), random.Random(1)
    synced = asyncio.Event()
    async with FakeApi() as api, RestClient(api.config, rng=rng) as client:
        await client.create(NAMESPACES, {"metadata": {"name": "shop"}})
        informers = SharedInformers(client, LOG)
        controller = PolicyController(
            ResourceClient(store, clock, rng), store, informers, LOG, on_synced=synced.set
        )
        tasks = [asyncio.create_task(informers.run()), asyncio.create_task(controller.run())]
        try:
            async with asyncio.timeout(30):
                await synced.wait()
            profile = resource_key("Profile", "kns.shop")
            assert profile in store.keys("")
            key = resource_key("NetworkPolicy", "knp.default.web", "shop")
            made = await client.create(NETWORKPOLICIES, policy({"podSelector": {}}))
            await until(lambda: key in store.keys(""), "the policy is mirrored")
            store.remove(key)
            await until(lambda: key in store.keys(""), "a removed mirror comes back")
            made["spec"]["ingress"] = [{}]
            await client.update(NETWORKPOLICIES, made)
            await until(lambda: b'"ingress"' in store.raw(key), "a change is mirrored")
            await client.delete(NETWORKPOLICIES, "shop", "web")
            await until(lambda: key not in store.keys(""), "a deletion is mirrored")
            where = resource_key("WorkloadEndpoint", "kube--0-k8s-a--1-eth0", "shop")
            store.put(where, to_stored(endpoint({})))
            await client.create(PODS, POD)
            await until(lambda: b'"app":"a"' in store.raw(where), "labels are mirrored")
            spec = {"orchRefs": [{"nodeName": "kube-0", "orchestrator": "k8s"}]}
            node = resource_key("Node", "kube-0")
            store.put(node, to_stored(new_resource("Node", "kube-0", spec)))
            await client.create(NODES, {"metadata": {"name": "kube-0", "labels": {"rr": "yes"}}})
            await until(lambda: b'"rr":"yes"' in store.raw(node), "a node's labels are mirrored")
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)


# Policies that the API server rejects ---------------------------------------------------------

REFUSED = [
    ({"ingress": [{"from": [{}]}]}, "spec.ingress[0].from[0]: Required value: must specify a peer"),
    (
        {"egress": [{"to": [{"podSelector": {}, "ipBlock": {"cidr": "10.0.0.0/8"}}]}]},
        "spec.egress[0].to[0]: Forbidden: may not specify both ipBlock and another peer",
    ),
    (
        {"ingress": [{"from": [{"ipBlock": {"cidr": "10.0.0.0/8", "except": ["11.0.0.0/16"]}}]}]},
        'spec.ingress[0].from[0].ipBlock.except[0]: Invalid value: "11.0.0.0/16": must be a strict '
        "subset of `cidr`",
    ),
    (
        {"ingress": [{"from": [{"ipBlock": {"cidr": "10.0.0.0/255.0.0.0"}}]}]},
        'spec.ingress[0].from[0].ipBlock.cidr: Invalid value: "10.0.0.0/255.0.0.0": must be a '
        "valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)",
    ),
    (
        {"ingress": [{"ports": [{"port": 80, "endPort": 70}]}]},
        "spec.ingress[0].ports[0].endPort: Invalid value: 80: must be greater than or equal to "
        "`port`",
    ),
    (
        {"ingress": [{"ports": [{"port": "web", "endPort": 70}]}]},
        "spec.ingress[0].ports[0].endPort: Invalid value: 70: may not be specified when `port` is "
        "non-numeric",
    ),
    (
        {"ingress": [{"ports": [{"protocol": "ICMP"}]}]},
        'spec.ingress[0].ports[0].protocol: Unsupported value: "ICMP": supported values: "SCTP", '
        '"TCP", "UDP"',
    ),
    (
        {"policyTypes": ["Sideways"]},
        'spec.policyTypes[0]: Unsupported value: "Sideways": supported values: "Ingress", "Egress"',
    ),
]


@pytest.mark.parametrize(("spec", "text"), REFUSED)
def test_an_invalid_policy_is_rejected_with_the_kubernetes_message(
    spec: dict[str, Any], text: str
) -> None:
    found = NETWORK_POLICY.strategy.validate(policy({"podSelector": {}, **spec}))
    assert [str(error) for error in found] == [text]


@pytest.mark.parametrize("pods", [5, 50])
async def test_a_change_examines_only_that_object(
    pods: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    looked_at: list[int] = []

    def counting(cluster: Cluster, items: dict[str, Any]) -> Any:
        looked_at.append(len(cluster.pods) + len(cluster.policies) + len(items))
        return plan(cluster, items)

    def put_endpoint(name: str) -> str:
        made = endpoint({})
        made["metadata"]["name"] = endpoint_name("kube-0", "k8s", name)
        made["spec"]["pod"] = name
        store.put(key_of_resource(made), to_stored(made))
        return key_of_resource(made)

    monkeypatch.setattr("podwire.agents.calico.kubecontrollers.policy.plan", counting)
    store, rng, synced = MemoryDatastore(), random.Random(1), asyncio.Event()
    async with FakeApi() as api, RestClient(api.config, rng=rng) as client:
        for number in range(pods):
            await client.create(
                PODS, {**POD, "metadata": {**POD["metadata"], "name": f"p{number}"}}
            )
        keys = [put_endpoint(f"p{number}") for number in range(1, pods)]
        informers = SharedInformers(client, LOG)
        resources = ResourceClient(store, real_clock(), rng)
        controller = PolicyController(resources, store, informers, LOG, on_synced=synced.set)
        tasks = [asyncio.create_task(informers.run()), asyncio.create_task(controller.run())]
        try:
            await until(synced.is_set, "all is compared")
            # The endpoint comes after its pod; what the first comparison wrote is back by then.
            late = put_endpoint("p0")
            await until(lambda: b'"app":"a"' in store.raw(late), "it has the labels")
            looked_at.clear()
            pod = await client.get(PODS, "shop", "p1")
            await client.update(
                PODS, {**pod, "metadata": {**pod["metadata"], "labels": {"x": "y"}}}
            )
            await until(lambda: b'"x":"y"' in store.raw(keys[0]), "the label is mirrored")
            # The pod and its endpoint, and perhaps the two that were written before.
            assert 2 <= max(looked_at) <= 4

            await client.create(NETWORKPOLICIES, policy({"podSelector": {}}))
            key = resource_key("NetworkPolicy", "knp.default.web", "shop")
            await until(lambda: key in store.keys(""), "the policy is mirrored")
            assert max(looked_at) <= 4
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
