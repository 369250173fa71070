"""The DaemonSet kube-flannel-ds, and what flanneld takes from its net-conf.json."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.flannel.core.config import (
    SUPPORTED_BACKENDS,
    VXLAN_OVERHEAD,
    ConfigError,
    parse_network_config,
)
from podwire.agents.node.system_pods.manifests import SystemContainer, SystemPod, changed_keys
from podwire.emulator.net.faults import FLANNELD

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.agents.flannel.core.config import BackendConfig

FILE: Final = "net-conf.json"
MIN_MTU: Final = 68 + VXLAN_OVERHEAD
_BACKEND_FIELDS: Final = ("type", "vni", "port", "mtu", "directrouting", "learning")


def system_pod(configuration: Mapping[str, object]) -> SystemPod:
    """Describe the pod of a network with this configuration."""
    container = SystemContainer(
        "kube-flannel",
        "ghcr.io/flannel-io/flannel:v0.27.4",
        ("/opt/bin/flanneld",),
        (FLANNELD,),
        {"args": ["--ip-masq"]},
    )
    return SystemPod(
        "kube-flannel-ds",
        {"app": "flannel", "k8s-app": "flannel", "tier": "node"},
        "flannel",
        (container,),
        namespace="kube-flannel",
        config_map="kube-flannel-cfg",
        data={FILE: json.dumps(configuration, indent=2) + "\n"},
        read_keys=(FILE,),
        mount_path="/etc/kube-flannel",
        skipped=("install-cni-plugin", "install-cni"),
    )


def read_backend(
    data: Mapping[str, str], first: Mapping[str, str], nic_mtu: int
) -> tuple[BackendConfig | None, list[str]]:
    """Return the edited backend, and the edits that have no effect; raises ConfigError.

    ``first`` is the ConfigMap as it was installed.  With None, etcd's backend applies.
    """
    if FILE not in data:
        raise ConfigError(f"Failed to create SubnetManager: {FILE} does not exist")
    try:
        backend = parse_network_config(data[FILE].encode()).backend
    except ConfigError as error:
        raise ConfigError(f"Failed to create SubnetManager: {FILE}: {error}") from None
    before, after = json.loads(first[FILE]), json.loads(data[FILE])
    changed = changed_keys(_folded(before), _folded(after))
    names = {key.lower(): key for key in (*before, *after)}
    ignored = [f"{names[key]} in {FILE}" for key in changed if key != "backend"]
    if "backend" not in changed:
        return None, ignored
    if backend.type not in SUPPORTED_BACKENDS:
        return None, [*ignored, f"Backend.Type: {backend.type} in {FILE}"]
    others = (key for key in after[names["backend"]] if key.lower() not in _BACKEND_FIELDS)
    ignored += [f"Backend.{key} in {FILE}" for key in others]
    if backend.type == "vxlan" and backend.mtu and not MIN_MTU <= backend.mtu <= nic_mtu:
        raise ConfigError(
            f"Error registering network: Backend.MTU must be between {MIN_MTU} and {nic_mtu}, "
            "the MTU of the interface"
        )
    return backend, ignored


def _folded(document: Mapping[str, Any]) -> dict[str, Any]:
    return {key.lower(): value for key, value in document.items()}
