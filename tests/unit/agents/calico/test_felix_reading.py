"""The datastore's resources as felix understands them."""

from __future__ import annotations

from typing import Any

from podwire.agents.calico.felix.core.entities import entity_selector, policy_selector
from podwire.agents.calico.felix.core.state_reader import StateReader, read_state
from podwire.agents.calico.kubecontrollers.core.conversion import endpoint_labels, namespace_profile
from podwire.agents.calico.resources.kinds import endpoint_name, new_resource, resource_key
from podwire.agents.calico.store.datastore import KVPair
from podwire.emulator.net.addr import Prefix, parse_ip


def kvp(resource: dict[str, Any], revision: int = 1) -> dict[str, KVPair]:
    meta = resource["metadata"]
    key = resource_key(resource["kind"], meta["name"], meta.get("namespace", ""))
    return {key: KVPair(key, resource, revision)}


def endpoint(pod: str, node: str) -> dict[str, Any]:
    spec = {
        "orchestrator": "k8s", "node": node, "pod": pod, "endpoint": "eth0",
        "interfaceName": f"cali{pod}", "ipNetworks": ["192.168.0.2/32"], "profiles": ["kns.shop"],
        "ipNATs": [{"internalIP": "192.168.0.2", "externalIP": "172.18.1.1"}],
    }  # fmt: skip
    labels = endpoint_labels({"metadata": {"name": pod, "namespace": "shop"}, "spec": {}})
    name = endpoint_name(node, "k8s", pod)
    return new_resource("WorkloadEndpoint", name, spec, namespace="shop", labels=labels)


def space(**labels: str) -> dict[str, Any]:
    return namespace_profile({"metadata": {"name": "shop", "labels": labels}})


def test_selectors_of_a_namespaced_policy_stay_in_its_namespace() -> None:
    assert str(policy_selector({"selector": "app == 'a'"}, "shop")) == (
        '(app == "a" && projectcalico.org/namespace == "shop")'
    )
    assert str(entity_selector({"selector": "has(x)"}, "shop")) == (
        '(projectcalico.org/namespace == "shop" && has(x))'
    )
    assert str(entity_selector({"namespaceSelector": "team == 'b'"}, "shop")) == (
        'pcns.team == "b"'
    )
    assert str(entity_selector({"namespaceSelector": "all()"}, "")) == (
        "has(projectcalico.org/namespace)"
    )
    assert str(entity_selector({"namespaceSelector": "global()"}, "")) == (
        "!has(projectcalico.org/namespace)"
    )
    assert entity_selector({"nets": ["10.0.0.0/8"]}, "shop") is None


def test_service_accounts_are_labels_too() -> None:
    accounts = {"serviceAccounts": {"names": ["b", "a"], "selector": "kind == 'bot'"}}
    assert str(entity_selector(accounts, "")) == (
        '(projectcalico.org/serviceaccount in {"a", "b"} && pcsa.kind == "bot")'
    )
    assert "pcsa.kind" in str(policy_selector({"serviceAccountSelector": "kind == 'bot'"}, "shop"))


def test_a_profile_supplies_labels_and_only_changed_items_are_reread() -> None:
    reader = StateReader("kube-0")
    items = {**kvp(endpoint("web", "kube-0")), **kvp(space(team="a"))}
    assert reader.note(items, items)
    (first,) = reader.read(items).endpoints
    assert first.labels["pcns.team"] == "a"
    assert first.nats == ((parse_ip("172.18.1.1"), parse_ip("192.168.0.2")),)
    assert reader.read(items).endpoints[0] is first
    changed = kvp(space(team="b"), revision=2)
    items |= changed
    assert reader.note(items, changed)
    assert reader.read(items).endpoints[0].labels["pcns.team"] == "b"


def test_changes_that_felix_ignores_trigger_no_update() -> None:
    node = new_resource("Node", "kube-1", {"bgp": {"ipv4Address": "10.10.95.205/20"}})
    changed = kvp(node)
    items = {**changed, **kvp(space())}
    reader = StateReader("kube-0")
    assert reader.note(items, items)
    assert not reader.note(items, items)
    labelled = {**node, "metadata": {**node["metadata"], "labels": {"rack": "1"}}}
    items |= kvp(labelled, revision=2)
    assert not reader.note(items, changed)
    assert [each.name for each in reader.read(items).nodes] == ["kube-1"]
    for key in changed:
        del items[key]
    assert reader.note(items, changed)
    assert reader.read(items).nodes == ()
    assert not reader.note(items, changed)


def test_only_borrowed_addresses_of_a_block_trigger_an_update() -> None:
    key = "/calico/ipam/v2/assignment/ipv4/block/192.168.0.0-26"
    reader = StateReader("kube-0")

    def is_news(*holders: str) -> bool:
        block = {
            "cidr": "192.168.0.0/26",
            "affinity": "host:kube-1",
            "allocations": list(range(len(holders))),
            "attributes": [{"secondary": {"node": node}} for node in holders],
        }
        return reader.note_blocks({key: KVPair(key, block, len(holders))}, [key])

    assert is_news()
    assert not is_news("kube-1")
    assert is_news("kube-1", "kube-2")
    assert reader.note_blocks({}, [key])


def test_node_settings_override_global_ones() -> None:
    default = {"defaultEndpointToHostAction": "Drop", "ipipMTU": 1440, "vxlanPort": 4790}
    items = {
        **kvp(new_resource("FelixConfiguration", "default", default)),
        **kvp(new_resource("FelixConfiguration", "node.kube-0", {"ipipMTU": 1400})),
        **kvp(new_resource("FelixConfiguration", "node.kube-1", {"ipipMTU": 1300})),
    }
    settings = read_state(items, "kube-0").settings
    assert (settings.endpoint_to_host, settings.ipip_mtu, settings.vxlan_port) == (
        "DROP", 1400, 4790
    )  # fmt: skip


def test_blocks_record_their_owner_and_borrowed_addresses() -> None:
    key = "/calico/ipam/v2/assignment/ipv4/block/192.168.0.0-26"
    block = {
        "cidr": "192.168.0.0/26",
        "affinity": "host:kube-0",
        "allocations": [None, 0, 1] + [None] * 61,
        "attributes": [
            {"handle_id": "a", "secondary": {"node": "kube-0"}},
            {"handle_id": "b", "secondary": {"node": "kube-1"}},
        ],
    }
    blocks = {key: KVPair(key, block, 1)}
    assert read_state(blocks, "kube-0").blocks == ()
    pool = new_resource("IPPool", "all", {"cidr": "192.168.0.0/16", "vxlanMode": "Always"})
    (found,) = read_state({**blocks, **kvp(pool)}, "kube-0").blocks
    assert (found.cidr, found.node) == (Prefix.parse("192.168.0.0/26"), "kube-0")
    assert found.borrowed == ((parse_ip("192.168.0.2"), "kube-1"),)


def test_host_endpoints_are_not_enforced_but_policies_of_a_missing_tier_are() -> None:
    items = {
        **kvp(new_resource("HostEndpoint", "eth0", {"node": "kube-0", "interfaceName": "eth0"})),
        **kvp(
            new_resource(
                "GlobalNetworkPolicy", "security.deny", {"tier": "security", "selector": "all()"}
            )
        ),
    }
    state = read_state(items, "kube-0")
    assert [each.tier for each in state.policies] == ["security"]
    assert any("not on host endpoints" in text for text in state.rejected)
    assert len(state.rejected) == 1


def test_an_endpoint_s_own_labels_come_before_its_profiles() -> None:
    profile = new_resource("Profile", "kns.shop", {"labelsToApply": {"app": "profile", "a": "b"}})
    web = endpoint("web", "kube-0")
    web["metadata"]["labels"] = {"app": "own"}
    (found,) = read_state({**kvp(profile), **kvp(web)}, "kube-0").endpoints
    assert found.labels == {"app": "own", "a": "b"}


def test_a_rule_that_cannot_be_matched_on_packets_is_omitted_not_widened() -> None:
    rules = [
        {"action": "Allow", "http": {"methods": ["GET"]}},
        {"action": "Allow", "source": {"services": {"name": "web"}}},
        {"action": "Allow", "source": {"nets": ["10.0.0.0/8"]}},
    ]
    policy = new_resource("GlobalNetworkPolicy", "default.p", {"ingress": rules})
    state = read_state(kvp(policy), "a")
    (read,) = state.policies
    assert [rule.source.nets for rule in read.ingress] == [("10.0.0.0/8",)]
    assert [text.partition(" is ignored: ")[0] for text in state.rejected] == [
        "GlobalNetworkPolicy default.p: ingress rule 1",
        "GlobalNetworkPolicy default.p: ingress rule 2",
    ]
