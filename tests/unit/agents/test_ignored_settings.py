"""Each setting of a system pod has its effect, makes no difference, or is reported."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.flannel.node.system_pod import read_backend
from podwire.agents.kubeproxy.configuration import read_configuration
from podwire.agents.kubeproxy.core.ruleset import NodeConfig
from podwire.agents.node.system_pods.kube_proxy import system_pods
from podwire.agents.node_base.core.ignored_settings import ignored_settings
from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.base.eras import MODERN
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix
from podwire.emulator.userland.dns.core import fixed_settings as coredns
from podwire.emulator.userland.dns.core.server import IGNORED

if TYPE_CHECKING:
    from collections.abc import Iterator

PODS = Prefix.parse("10.2.0.0/16")
PROXY, FLANNEL = system_pods(load_spec(None).network, "iptables", MODERN)
_, CALICO = system_pods(load_spec(None, network="calico").network, "iptables", MODERN)
SYSTEMS = {"kube-proxy": PROXY, "flannel": FLANNEL, "calico": CALICO}
NODE_NAME = {"fieldRef": {"fieldPath": "spec.nodeName"}}
PORTMAP = {"type": "portmap", "snat": True, "capabilities": {"portMappings": True}}

# Settings that ask for what a cluster does.  A variable's dictionary is its ``valueFrom``.
SAMPLES: dict[str, dict[str, Any]] = {
    "kube-proxy": {
        "flags": {"config": "/var/lib/kube-proxy/config.conf", "hostname-override": "$(NODE_NAME)"},
        "env": {"NODE_NAME": NODE_NAME},
        "data": {
            "kubeconfig.conf": "kind: Config",
            "config.conf": {
                "kind": "KubeProxyConfiguration",
                "bindAddress": "0.0.0.0",
                "bindAddressHardFail": False,
                "clientConnection": {"kubeconfig": "/var/lib/kube-proxy/kubeconfig.conf", "qps": 0},
                "detectLocal": {"bridgeInterface": ""},
                "detectLocalMode": "",
                "enableProfiling": False,
                "healthzBindAddress": "0.0.0.0:10256",
                "iptables": {"masqueradeBit": None, "minSyncPeriod": "1s", "syncPeriod": "0s"},
                "ipvs": {"excludeCIDRs": None, "scheduler": ""},
                "logging": {"options": {"json": {"infoBufferSize": "0"}}, "verbosity": 0},
                "metricsBindAddress": "",
                "mode": "",
                "oomScoreAdj": None,
                "winkernel": {"enableDSR": False},
            },
        },
    },
    "flannel": {
        "flags": {"ip-masq": "true", "kube-subnet-mgr": "true", "iptables-resync": "5"},
        "env": {"EVENT_QUEUE_DEPTH": "5000", "FLANNELD_IPTABLES_FORWARD_RULES": "true"},
        "data": {
            "net-conf.json": {
                "Network": "10.2.0.0/16",
                "SubnetLen": 24,
                "EnableNFTables": False,
                "Backend": {"Type": "vxlan", "GBP": False},
            },
            "cni-conf.json": {
                "name": "cbr0",
                "plugins": [
                    {"type": "flannel", "delegate": {"hairpinMode": True, "promiscMode": False}},
                    PORTMAP,
                ],
            },
        },
    },
    "calico": {
        "flags": {},
        "env": {
            "CALICO_IPV4POOL_IPIP": "Always",
            "CLUSTER_TYPE": "k8s",
            "DATASTORE_TYPE": "kubernetes",
            "FELIX_BPFENABLED": "false",
            "FELIX_HEALTHENABLED": "true",
            "FELIX_WIREGUARDENABLED": "False",
            "NODENAME": NODE_NAME,
        },
        "init": {"CNI_CONF_NAME": "10-calico.conflist", "SLEEP": "false"},
        "data": {
            "typha_service_name": "none",
            "veth_mtu": "0",
            "cni_network_config": {
                "name": "k8s-pod-network",
                "plugins": [
                    {"type": "calico", "mtu": "__CNI_MTU__", "ipam": {"type": "calico-ipam"}},
                    PORTMAP,
                    {"type": "bandwidth", "ingressRate": 0},
                ],
            },
        },
    },
}
# Other tests measure the effects of the first line; the others cannot change what a cluster does.
UNREPORTED = {
    *("ip-masq", "hairpinMode", "CALICO_IPV4POOL_IPIP", "veth_mtu"),
    *("kube-subnet-mgr", "EVENT_QUEUE_DEPTH", "CLUSTER_TYPE", "SLEEP"),
    *("kubeconfig.conf", "kubeconfig", "qps", "oomScoreAdj", "infoBufferSize"),
    *("enableDSR", "excludeCIDRs", "scheduler"),
}


def variables(given: dict[str, Any]) -> list[Any]:
    return [
        {"name": name, "valueFrom" if isinstance(value, dict) else "value": value}
        for name, value in given.items()
    ]


def notes(daemon: str, sample: dict[str, Any], **fields: Any) -> list[str]:
    """Return what a node reports for a pod with these settings; raises UsageError."""
    system = SYSTEMS[daemon]
    own = system.containers[0]
    main = {
        "name": own.name,
        "image": "mirror.test/other:1",
        "resources": {"requests": {"cpu": "1"}},
        "command": own.command[:1],
        "args": [f"--{name}={value}" for name, value in sample["flags"].items()],
        "env": variables(sample["env"]),
        **fields,
    }
    init = {"name": "install-cni", "env": variables(sample.get("init", {}))}
    pod = {"spec": {"hostNetwork": True, "containers": [main], "initContainers": [init]}}
    data = {
        key: value if isinstance(value, str) else json.dumps(value)
        for key, value in sample["data"].items()
    }
    objects = {system.config_map: data, "extra": {"FELIX_BPFENABLED": "true"}}
    found = ignored_settings(system, own, pod, lambda _, name: objects.get(name))
    if daemon == "flannel":
        found += read_backend(data, system.data, 1500)[1]
    elif daemon == "kube-proxy":
        node = NodeConfig("node-0", "172.17.4.201", PODS)
        found += read_configuration(data["config.conf"], node, [], 4)[1]
    return found


def paths(value: Any, path: tuple[Any, ...] = ()) -> Iterator[tuple[tuple[Any, ...], Any]]:
    """Yield each section and setting of a sample."""
    yield path, value
    if isinstance(value, dict | list) and value != NODE_NAME:
        for key, each in value.items() if isinstance(value, dict) else enumerate(value):
            yield from paths(each, (*path, key))


def edited(daemon: str, *path: Any, to: Any) -> dict[str, Any]:
    sample = section = json.loads(json.dumps(SAMPLES[daemon]))
    for key in path[:-1]:
        section = section[key]
    section[path[-1]] = to
    return sample


def another(value: Any) -> Any:
    if isinstance(value, bool):
        return not value
    return value + 1 if isinstance(value, int) else "7m"


@pytest.mark.parametrize("daemon", SAMPLES)
def test_settings_that_agree_are_not_reported(daemon: str) -> None:
    assert notes(daemon, SAMPLES[daemon]) == []


@pytest.mark.parametrize("daemon", SAMPLES)
def test_each_edit_is_reported_or_rejected_unless_it_is_declared(daemon: str) -> None:
    # Such an edit selects another program or network, or changes a setting of another name.
    special = {("cni-conf.json", "name"), ("env", "NODE_NAME")}
    for path, value in paths(SAMPLES[daemon]):
        is_section = isinstance(value, dict | list) and value != NODE_NAME
        if is_section or path[-2:] in special or (daemon, path[-1]) == ("flannel", "type"):
            continue
        try:
            found = notes(daemon, edited(daemon, *path, to=another(value)))
        except UsageError:
            assert path[-1] in ("kind", "mode", "Network", "Type"), path
            continue
        # flannel installs its template, so portmap gets the capability as it is written there.
        if path[-1] in UNREPORTED or (daemon, path[-1]) == ("flannel", "portMappings"):
            assert found == [], path
        elif path[-3:-2] == ("plugins",) and path[-1] == "type":
            assert "7m in cni_network_config" in found[0]
        else:
            (note,) = found
            assert path[-1] in note
            assert "does not know" not in note


@pytest.mark.parametrize("daemon", SAMPLES)
def test_an_unknown_setting_is_reported_in_each_section(daemon: str) -> None:
    for path, section in paths(SAMPLES[daemon]):
        is_opaque = {"options", "winkernel"} & {*path}
        if path and isinstance(section, dict) and section != NODE_NAME and not is_opaque:
            (note,) = notes(daemon, edited(daemon, *path, "novel", to="1"))
            assert "novel" in note


def test_an_unknown_field_is_reported_even_if_it_is_empty() -> None:
    sample = edited("kube-proxy", "data", "config.conf", "clustercidrs", to="")
    assert notes("kube-proxy", sample) == ["clustercidrs in config.conf (Podwire does not know it)"]


def test_an_unsupported_backend_is_one_note_that_keeps_its_key_secret() -> None:
    backend = {"Type": "ipip", "PSK": "secret"}
    sample = edited("flannel", "data", "net-conf.json", "Backend", to=backend)
    sample["flags"]["etcd-password"] = "secret"
    assert notes("flannel", sample) == [
        "the flag --etcd-password (flanneld keeps its leases in the cluster's etcd)",
        "Backend.Type: ipip in net-conf.json (traffic uses unencrypted VXLAN)",
    ]


def test_the_section_of_ipvs_counts_only_in_that_mode() -> None:
    sample = edited("kube-proxy", "data", "config.conf", "ipvs", "scheduler", to="lc")
    sample["data"]["config.conf"]["mode"] = "ipvs"
    assert [each.partition(" in ")[0] for each in notes("kube-proxy", sample)] == [
        "mode: ipvs",
        "ipvs.scheduler",
    ]


def test_a_value_of_the_node_is_shown_as_its_field() -> None:
    sample = edited("calico", "env", "NODENAME", to={"fieldRef": {"fieldPath": "status.hostIP"}})
    (note,) = notes("calico", sample)
    assert note.startswith("the variable NODENAME=$(status.hostIP) (")


def test_a_key_that_a_variable_reads_is_reported_once() -> None:
    reference = {"configMapKeyRef": {"name": "calico-config", "key": "typha_service_name"}}
    sample = edited("calico", "data", "typha_service_name", to="typha")
    sample["env"]["FELIX_TYPHAK8SSERVICENAME"] = reference
    (note,) = notes("calico", sample)
    assert "FELIX_TYPHAK8SSERVICENAME=typha" in note


@pytest.mark.parametrize(
    ("daemon", "fields", "setting"),
    [
        ("flannel", {"args": ["--ip-masq", "-iptables-resync", "9"]}, "--iptables-resync=9 ("),
        ("flannel", {"args": ["--ip-masq", "true"]}, "the argument true ("),
        ("flannel", {"command": ["sh", "-c", "flanneld"]}, "the command sh ("),
        ("kube-proxy", {"args": []}, "the removal of the flag --config ("),
        ("calico", {"env": [], "envFrom": [{"configMapRef": {"name": "extra"}}]}, "ENABLED=true ("),
        ("calico", {"env": [], "envFrom": [{"secretRef": {"name": "extra"}}]}, "=$(secret) ("),
    ],
)
def test_other_forms_of_settings(daemon: str, fields: dict[str, Any], setting: str) -> None:
    (note,) = notes(daemon, SAMPLES[daemon], **fields)
    assert setting in note


@pytest.mark.parametrize(
    ("plugin", "setting"),
    [
        ({"type": "sbr"}, "sbr in cni-conf.json (the plugin is skipped"),
        ({"type": "tuning", "mtu": 1300, "promisc": True}, "tuning.promisc: true"),
        ({"type": "portmap"}, None),
        ({"type": "own-script", "anything": 1}, None),
    ],
)
def test_chained_plugins(plugin: dict[str, Any], setting: str | None) -> None:
    found = notes("flannel", edited("flannel", "data", "cni-conf.json", "plugins", 1, to=plugin))
    assert [setting in each for each in found] == [True] if setting else found == []


@pytest.mark.parametrize("text", ["{", "[]", '{"plugins": [1]}', '{"plugins": [{}]}'])
def test_an_invalid_template_of_calico_is_reported(text: str) -> None:
    (note,) = notes("calico", edited("calico", "data", "cni_network_config", to=text))
    assert note.startswith("the invalid cni_network_config")


def test_each_ignored_plugin_of_coredns_says_what_happens_instead() -> None:
    found = coredns.ignored_settings(["/coredns", "-conf", "file"], [(x, "") for x in IGNORED])
    assert len(found) == len(IGNORED)
    assert not any("does not know" in each for each in found)
    (flag,) = coredns.ignored_settings(["/coredns", "-dns.port", "1053", "-p=53"], [])
    assert flag.startswith("the flag --dns.port=1053 (")


def test_a_variable_that_all_containers_have_is_judged_once() -> None:
    sample: dict[str, Any] = {"flags": {}, "env": {}, "data": SYSTEMS["calico"].data}
    both = {"CALICO_IPV4POOL_CIDR": "10.50.0.0/16"}
    assert notes("calico", {**sample, "env": both, "init": both}) == notes("calico", sample)
    assert "CALICO_IPV4POOL_CIDR" in str(notes("calico", {**sample, "init": both}))
