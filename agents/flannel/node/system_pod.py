"""The DaemonSet kube-flannel-ds, and what flanneld takes from its arguments and ConfigMap."""

from __future__ import annotations

import functools
import itertools
import json
import shlex
from typing import TYPE_CHECKING, Final

from podwire.agents.cni.conf import default_conf
from podwire.agents.cni.ignored_fields import ignored_when_installed
from podwire.agents.flannel.core.config import (
    ENCRYPTED_BACKENDS,
    SUPPORTED_BACKENDS,
    VXLAN_OVERHEAD,
    ConfigError,
    folded,
    parse_network_config,
)
from podwire.agents.flannel.core.iface_options import DEFAULT_OPTIONS, FLAGS, VARIABLES
from podwire.agents.flannel.node import fixed_settings
from podwire.agents.node_base.core.system_pod import SystemContainer, SystemPod
from podwire.emulator.base.go.booleans import parse_bool
from podwire.emulator.base.go.flags import split_flag
from podwire.emulator.base.setting_tables import ACCEPTED
from podwire.emulator.net.addr import Prefix
from podwire.emulator.net.faults import FLANNELD

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.agents.flannel.core.config import BackendConfig, NetworkConfig
    from podwire.agents.flannel.core.iface_options import IfaceOptions

FILE: Final = "net-conf.json"
CNI_FILE: Final = "cni-conf.json"
IP_MASQ: Final = "ip-masq"
KUBE_SUBNET_MGR: Final = "kube-subnet-mgr"
# The boolean flags, and their variables.
_SWITCHES: Final = {IP_MASQ: "FLANNELD_IP_MASQ", KUBE_SUBNET_MGR: "FLANNELD_KUBE_SUBNET_MGR"}
_HEALTH_VARIABLES: Final = ("FLANNELD_HEALTHZ_PORT", "FLANNELD_HEALTHZ_IP")
_NETWORK_FIELDS: Final = {4: "Network", 6: "IPv6Network"}
NO_LEASE: Final = "Error registering network: failed to acquire lease"
# The Network of upstream's manifest, which assumes the usual range of a cluster.
UPSTREAM_NETWORK: Final = Prefix.parse("10.244.0.0/16")
# By IP version: the least MTU of the family, and VXLAN's headers.
MIN_MTU: Final = {4: 68 + VXLAN_OVERHEAD, 6: 1280 + VXLAN_OVERHEAD}


def system_pod(
    configuration: Mapping[str, object],
    iface: IfaceOptions = DEFAULT_OPTIONS,
    *,
    has_policies: bool = False,
) -> SystemPod:
    """Describe the pod of a network with this configuration."""
    container = SystemContainer(
        "kube-flannel",
        "ghcr.io/flannel-io/flannel:v0.27.3",
        ("/opt/bin/flanneld",),
        (FLANNELD,),
        {"args": ["--ip-masq", *iface.args()]},
        read_flags=(*FLAGS, *_SWITCHES, "healthz-port", "healthz-ip"),
        read_variables=(*VARIABLES, *_SWITCHES.values(), *_HEALTH_VARIABLES),
        switches=(*_SWITCHES,),
        fixed_flags=fixed_settings.FLAGS,
        fixed_variables=fixed_settings.VARIABLES,
    )
    return SystemPod(
        "kube-flannel-ds",
        {"app": "flannel", "k8s-app": "flannel", "tier": "node"},
        "flannel",
        (container,),
        namespace="kube-flannel",
        config_map="kube-flannel-cfg",
        data={
            CNI_FILE: default_conf(legacy=False)[1],
            FILE: json.dumps(configuration, indent=2) + "\n",
        },
        read_keys=(FILE, CNI_FILE),
        mount_path="/etc/kube-flannel",
        host_paths={"run": "/run/flannel"},
        skipped=("install-cni-plugin", "install-cni"),
        key_checks={CNI_FILE: functools.partial(ignored_when_installed, file=CNI_FILE)},
        idle={"kube-network-policies": ACCEPTED if has_policies else fixed_settings.NO_POLICIES},
    )


def read_switch(name: str, argv: Sequence[str], env: Mapping[str, str]) -> bool:
    """Return the value of a boolean flag, or else of its variable; raises ConfigError."""
    text = env.get(_SWITCHES[name]) or "false"
    for word in argv:
        flag, value = split_flag(word)
        if flag == name:
            text = "true" if value is None else value
    if (is_on := parse_bool(text)) is None:
        raise ConfigError(f'invalid boolean value "{text}" for -{name}: parse error')
    return is_on


def set_networks(document: Mapping[str, object], networks: Sequence[Prefix]) -> list[list[str]]:
    """Return the commands that run flanneld with these networks in a document of net-conf.json."""
    values = {_NETWORK_FIELDS[each.version]: str(each) for each in networks}
    others = {key: value for key, value in document.items() if key.lower() not in folded(values)}
    patch = json.dumps({"data": {FILE: json.dumps(values | others)}})
    pod = system_pod(document)
    target = f"configmap/{pod.config_map}"
    return [["kubectl", "-n", pod.namespace, "patch", target, "-p", patch], pod.restart()]


def read_networks(
    text: str, installed: NetworkConfig, node: str, subnets: Sequence[Prefix], usual: Prefix | None
) -> tuple[Prefix, ...]:
    """Return the edited networks of a valid net-conf.json; raises ConfigError.

    ``subnets`` are those that the node has.  In a cluster with the range ``usual``, upstream's
    Network means that range.  The second line of an error has the remedy.
    """
    edited = {
        each.network.version: each.network for each in parse_network_config(text.encode()).families
    }
    if edited.get(4) == UPSTREAM_NETWORK and installed.network == usual:
        del edited[4]
    ranges = [each.network for each in installed.families]
    networks = tuple(edited[x.version] for x in ranges if edited.get(x.version, x) != x)
    narrowed = installed.with_networks(networks)
    if problem := outside_networks(networks, node, subnets) or _no_subnet(narrowed, node, subnets):
        commands = " && ".join(map(shlex.join, set_networks(json.loads(text), ranges)))
        raise ConfigError(
            f"{NO_LEASE}: {problem}\nTo use the cluster's pod range, "
            f"{' and '.join(map(str, ranges))}, run: {commands}"
        )
    return networks


def outside_networks(networks: Sequence[Prefix], node: str, subnets: Sequence[Prefix]) -> str:
    """Return upstream's error if a node's subnet is outside its family's network, or ""."""
    for network, subnet in itertools.product(networks, subnets):
        if subnet.version == network.version and not network.covers(subnet):
            field = "PodCIDR" if subnet.version == 4 else "IPv6 PodCIDR"
            return (
                f'subnet "{network}" specified in the flannel net config doesn\'t '
                f'contain "{subnet}" {field} of the "{node}" node'
            )
    return ""


def not_assigned(node: str) -> str:
    """Return upstream's error for a Node without ``podCIDR``."""
    return f'node "{node}" pod cidr not assigned'


def _no_subnet(config: NetworkConfig, node: str, subnets: Sequence[Prefix]) -> str:
    """Return the error if a node still needs a subnet, and the configuration has none, or ""."""
    versions = {each.version for each in subnets}
    for each in config.families:
        if each.network.version not in versions and each.subnet_min > each.subnet_max:
            return f"{not_assigned(node)}: {each.network} has no subnet of the cluster's pod range"
    return ""


def read_backend(
    data: Mapping[str, str], first: Mapping[str, str], nic_mtu: int
) -> tuple[BackendConfig | None, list[str]]:
    """Return the edited backend, and the edits that have no effect; raises ConfigError.

    ``first`` is the ConfigMap as it was installed.  With None, etcd's backend applies.
    """
    if FILE not in data:
        raise ConfigError(f"Failed to create SubnetManager: {FILE} does not exist")
    try:
        config = parse_network_config(data[FILE].encode())
    except ConfigError as error:
        raise ConfigError(f"Failed to create SubnetManager: {FILE}: {error}") from None
    before, after = json.loads(first[FILE]), json.loads(data[FILE])
    backend = config.backend
    if backend.type in ENCRYPTED_BACKENDS:
        raise ConfigError(
            f"Error fetching backend: {backend.type} is not emulated, so traffic would be "
            f"unencrypted; to accept that, set Backend.Type in {FILE} to "
            f"{' or '.join(SUPPORTED_BACKENDS)}"
        )
    installed = parse_network_config(first[FILE].encode())
    ignored = [*fixed_settings.ignored_network_fields(after, config, installed, FILE)]
    if folded(after).get("backend") == before["Backend"] or backend.type not in SUPPORTED_BACKENDS:
        return None, ignored
    least = MIN_MTU[6 if before.get("EnableIPv6") else 4]
    if backend.type == "vxlan" and backend.mtu and not least <= backend.mtu <= nic_mtu:
        raise ConfigError(
            f"Error registering network: Backend.MTU must be between {least} and {nic_mtu}, "
            "the MTU of the interface"
        )
    return backend, ignored
