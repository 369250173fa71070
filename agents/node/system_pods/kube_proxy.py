"""The DaemonSet kube-proxy, as kubeadm installs it."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.kubeproxy import fixed_settings
from podwire.agents.kubeproxy.configuration import FILE, default_text
from podwire.agents.node_base.core.system_pod import SystemContainer, SystemPod
from podwire.emulator.net.faults import KUBE_PROXY

if TYPE_CHECKING:
    from podwire.agents.kubeproxy.core.model import Mode
    from podwire.agents.pod_network import Network
    from podwire.emulator.base.eras import Era


def system_pods(network: Network, mode: Mode, era: Era) -> tuple[SystemPod, ...]:
    """Return the system pods of a cluster: kube-proxy, and the network's if it has one."""
    directory = "/var/lib/kube-proxy"
    container = SystemContainer(
        KUBE_PROXY,
        f"registry.k8s.io/kube-proxy:{era.kubelet.version.partition('+')[0]}",
        ("/usr/local/bin/kube-proxy", f"--config={directory}/{FILE}"),
        (KUBE_PROXY,),
        fixed_flags=fixed_settings.FLAGS,
        fixed_variables=fixed_settings.VARIABLES,
    )
    proxy = SystemPod(
        KUBE_PROXY,
        {"k8s-app": KUBE_PROXY},
        KUBE_PROXY,
        (container,),
        config_map=KUBE_PROXY,
        data={FILE: default_text(mode, *network.pod_cidrs)},
        read_keys=(FILE,),
        mount_path=directory,
        fixed_keys=fixed_settings.KEYS,
    )
    other = network.system_pod()
    return (proxy,) if other is None else (proxy, other)
