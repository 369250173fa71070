"""The tables of flanneld's settings that the emulation does not read.

Source: flannel-io/flannel main.go, pkg/subnet/config.go, pkg/backend/vxlan and chart/kube-flannel.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.agents.flannel.core.config import SUPPORTED_BACKENDS, folded
from podwire.emulator.base.setting_tables import (
    ACCEPTED,
    USUAL_LOG,
    Fixed,
    each_of,
    ignored_fields,
)
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from podwire.agents.flannel.core.config import NetworkConfig
    from podwire.emulator.base.setting_tables import Table

_OWN_ETCD: Final = "flanneld keeps its leases in the cluster's etcd"
FLAGS: Final[Table] = {
    **each_of("etcd-* kube-api-url kubeconfig-file", Fixed(_OWN_ETCD)),
    "etcd-prefix": Fixed(_OWN_ETCD, "/coreos.com/network"),
    "subnet-file": Fixed("flanneld writes /run/flannel/subnet.env", "/run/flannel/subnet.env"),
    "public-ipv6": Fixed("flanneld uses the IPv6 address of its interface"),
    "subnet-lease-renew-margin": Fixed("a lease is renewed with the default margin", "60"),
    "ip-masq-fully-random-disable": Fixed("masquerading keeps its usual rules", "false"),
    "kube-annotation-prefix": Fixed(
        "the annotations begin with flannel.alpha.coreos.com", "flannel.alpha.coreos.com"
    ),
    "iptables-resync": Fixed("flanneld checks its rules every 5 seconds", "5"),
    "iptables-forward-rules": Fixed("flanneld adds its rules to FORWARD", "true"),
    "ip-blackhole-route": Fixed("the node's subnet gets no blackhole route", "false"),
    "net-config-path": Fixed(
        "flanneld reads net-conf.json of its ConfigMap", "/etc/kube-flannel/net-conf.json"
    ),
    "set-node-network-unavailable": Fixed("the Node gets the condition NetworkUnavailable", "true"),
    "version": Fixed("flanneld starts as usual", "false"),
    "v": Fixed(USUAL_LOG, "0"),
    **each_of("vmodule log_backtrace_at", Fixed(USUAL_LOG)),
}
VARIABLES: Final[Table] = {
    # These serve the connection to the API server, and the Kubernetes subnet manager.
    **each_of("POD_NAME POD_NAMESPACE EVENT_QUEUE_DEPTH CONT_WHEN_CACHE_NOT_READY"),
    "NODE_NAME": Fixed("flanneld uses the name of its Node", "$(spec.nodeName)"),
    "KUBERNETES_SERVICE_*": Fixed(_OWN_ETCD),
    **{f"FLANNELD_{flag.upper().replace('-', '_')}": entry for flag, entry in FLAGS.items()},
}
NO_POLICIES: Final = Fixed(
    "this cluster enforces no NetworkPolicies; create it with network.networkPolicies: true",
    restricts=True,
)
_TRANSPORTS: Final = {"vxlan": "VXLAN", "host-gw": "host-gw routes"}


def ignored_network_fields(
    document: Mapping[str, Any], config: NetworkConfig, installed: NetworkConfig, file: str
) -> Iterator[str]:
    """Describe the fields of net-conf.json without effect; ``config`` is the parsed document."""
    versions = [each.network.version for each in installed.families]
    has_families = f"pods have {' and '.join(f'IPv{each}' for each in versions)} addresses"
    table = {
        **each_of("Network IPv6Network"),
        **{f"EnableIPv{each}": Fixed(has_families, str(each in versions)) for each in (4, 6)},
        "EnableNFTables": Fixed("flanneld programs iptables", "false"),
        **_subnet_fields(installed),
        **_backend_fields(config.backend.type, installed.backend.type),
    }
    if 6 in versions and "enableipv6" not in folded(document):
        document = {**document, "EnableIPv6": False}
    return ignored_fields(document, table, file)


def _subnet_fields(installed: NetworkConfig) -> dict[str, Fixed]:
    table = each_of("Subnet* IPv6Subnet*", Fixed("the cluster lacks that IP family", "0"))
    for family in installed.families:
        label = "IPv6" if family.network.version == 6 else ""
        length = family.subnet_len
        table[f"{label}SubnetLen"] = Fixed(f"each node has a /{length}", f"0 {length}")
        for name, bound in (("SubnetMin", family.subnet_min), ("SubnetMax", family.subnet_max)):
            table[label + name] = Fixed("nodes lease from the whole network", format_ip(bound))
    return table


def _backend_fields(asked: str, installed: str) -> dict[str, Fixed]:
    if asked not in SUPPORTED_BACKENDS:
        instead = f"traffic uses unencrypted {_TRANSPORTS[installed]}"
        # The other fields belong to that type.
        return {"Backend.Type": Fixed(instead, " ".join(SUPPORTED_BACKENDS)), "Backend.*": ACCEPTED}
    applied = ("Type", "VNI", "Port", "MTU", "DirectRouting", "Learning")
    return {
        **{f"Backend.{name}": ACCEPTED for name in applied},
        **each_of("Backend.MacPrefix Backend.Name"),  # only for Windows
        "Backend.GBP": Fixed("VXLAN packets have no group policy", "false"),
    }
