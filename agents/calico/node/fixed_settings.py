"""The tables of calico-node's settings that the emulation does not read.

Source: projectcalico/calico manifests/calico.yaml, node/pkg/lifecycle/startup and felix/config.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.agents.cni.ignored_fields import BANDWIDTH, PORTMAP, fields_of
from podwire.emulator.base.setting_tables import USUAL_LOG, Fixed, each_of, ignored_fields

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.base.setting_tables import Table

CNI_KEY: Final = "cni_network_config"
_NODE_NAME: Final = Fixed("Calico uses the name of the Kubernetes Node", "$(spec.nodeName)")
_DATASTORE: Final = Fixed("Calico uses the cluster's own datastore", "kubernetes")
_DIRECT: Final = Fixed("the daemons connect to the cluster's own datastore")
_NO_TYPHA: Final = Fixed("felix reads the datastore without Typha", "none")
_LOG: Final = Fixed(USUAL_LOG, "info")
_IPTABLES: Final = "felix programs iptables"
_USUAL_CNI: Final = "nodes keep their usual /etc/cni/net.d/10-calico.conflist"

VARIABLES: Final[Table] = {
    **each_of("CLUSTER_TYPE WAIT_FOR_DATASTORE CALICO_MANAGE_CNI FELIX_WIREGUARDMTU"),
    **each_of("CALICO_DISABLE_FILE_LOGGING FELIX_USAGEREPORTINGENABLED"),
    **each_of("NODENAME CALICO_K8S_NODE_REF", _NODE_NAME),
    **each_of("DATASTORE_TYPE CALICO_DATASTORE_TYPE", _DATASTORE),
    **each_of("ETCD_* KUBECONFIG KUBERNETES_SERVICE_*", _DIRECT),
    "AS": Fixed("the AS number is that of the Node or the BGPConfiguration"),
    "CALICO_ROUTER_ID": Fixed("BIRD's router ID is derived from the node's address"),
    "USE_POD_CIDR": Fixed("pods get their addresses from Calico's IPAM", "false"),
    **each_of("CALICO_STARTUP_LOGLEVEL BGP_LOGSEVERITYSCREEN FELIX_LOGSEVERITY*", _LOG),
    "FELIX_TYPHA*": _NO_TYPHA,
    "FELIX_HEALTHENABLED": Fixed("the probes always report felix's state", "true"),
    "FELIX_BPFENABLED": Fixed(_IPTABLES, "false"),
    "FELIX_NFTABLESMODE": Fixed(_IPTABLES, "Disabled"),
    "FELIX_IPTABLESBACKEND": Fixed("nodes have only one variant of iptables", "Auto"),
    "FELIX_INTERFACEPREFIX": Fixed("pods' interfaces begin with cali", "cali"),
    "FELIX_PROMETHEUSMETRICSENABLED": Fixed("felix serves no metrics", "false"),
    "FELIX_WIREGUARDENABLED*": Fixed("WireGuard is not emulated", "false 0 no n f", restricts=True),
    "FELIX_*": Fixed("felix behaves as with the default"),
}
INIT_VARIABLES: Final[Table] = {
    **each_of("SLEEP CALICO_NETWORKING_BACKEND"),
    "KUBERNETES_NODE_NAME": _NODE_NAME,
    "KUBERNETES_SERVICE_*": _DIRECT,
    "CNI_CONF_NAME": Fixed(_USUAL_CNI, "10-calico.conflist"),
    "CNI_NET_DIR": Fixed(_USUAL_CNI, "/etc/cni/net.d"),
    "CNI_*": Fixed(_USUAL_CNI),
}
CONTROLLER_VARIABLES: Final[Table] = {
    "ENABLED_CONTROLLERS": Fixed("the built-in controllers run", "node node,loadbalancer"),
    "DATASTORE_TYPE": _DATASTORE,
    "LOG_LEVEL": _LOG,
    **each_of("ETCD_* KUBECONFIG KUBERNETES_SERVICE_*", _DIRECT),
}
KEYS: Final[Table] = {"typha_service_name": _NO_TYPHA, "etcd_*": _DIRECT}
_CNI: Final[Table] = {
    "name": Fixed(_USUAL_CNI, "k8s-pod-network"),
    **each_of("cniVersion calico.type calico.log_file_* calico.kubernetes.kubeconfig"),
    "calico.log_level": _LOG,
    "calico.datastore_type": _DATASTORE,
    "calico.nodename": _NODE_NAME._replace(agrees="__KUBERNETES_NODE_NAME__"),
    "calico.mtu": Fixed("pods get the MTU of veth_mtu", "__CNI_MTU__"),
    "calico.ipam.type": Fixed("pods get their addresses from Calico's IPAM", "calico-ipam"),
    "calico.policy.type": Fixed("NetworkPolicies are enforced", "k8s"),
    **PORTMAP,
    **BANDWIDTH,
    "*": Fixed(_USUAL_CNI),
}


def variables(families: tuple[int, ...]) -> Table:
    """Return the table of variables for a cluster with these IP versions."""
    if 6 in families:
        return VARIABLES
    no_ipv6 = Fixed("the cluster has no IPv6", "none")
    return {**VARIABLES, "IP6": no_ipv6, "IP6_AUTODETECTION_METHOD": Fixed(no_ipv6.instead)}


def ignored_cni_fields(text: str, families: tuple[int, ...]) -> Iterator[str]:
    """Describe how install-cni's template differs from the configuration that nodes have."""
    fields = fields_of(re.sub(r'(?<!")\b__CNI_MTU__', '"__CNI_MTU__"', text))
    if fields is None:
        yield f"the invalid {CNI_KEY} ({_USUAL_CNI})"
        return
    assigned = {
        f"calico.ipam.assign_ipv{version}": Fixed(
            "pods get an address of each of the cluster's IP families", str(version in families)
        )
        for version in (4, 6)
    }
    yield from ignored_fields(fields, {**_CNI, **assigned}, CNI_KEY)
    for plugin in ("calico", "portmap"):
        if plugin not in fields:
            yield f"the removal of the plugin {plugin} from {CNI_KEY} ({_USUAL_CNI})"
