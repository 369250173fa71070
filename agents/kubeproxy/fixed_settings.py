"""The tables of kube-proxy's settings that the emulation does not read.

Source: the reference of KubeProxyConfiguration v1alpha1, where a zero selects the default.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.setting_tables import ACCEPTED, USUAL_LOG, Fixed, each_of

if TYPE_CHECKING:
    from podwire.emulator.base.setting_tables import Table

_NODE_NAME: Final = Fixed("kube-proxy uses the name of its Node", "$(spec.nodeName)")
_CONNECTION: Final = "kube-proxy connects to the API server as its node does"
_BY_CIDR: Final = "kube-proxy recognizes pods by clusterCIDR"

FLAGS: Final[Table] = {
    "config": Fixed("kube-proxy reads config.conf of its ConfigMap"),
    "hostname-override": _NODE_NAME,
    "v": Fixed(USUAL_LOG, "0"),
    "*": Fixed("only config.conf applies"),
}
VARIABLES: Final[Table] = {"NODE_NAME": ACCEPTED, "KUBERNETES_SERVICE_*": Fixed(_CONNECTION)}
# kubeadm writes the address of the cluster's own API server there.
KEYS: Final[Table] = {"kubeconfig.conf": ACCEPTED}
_FIELDS: Final[Table] = {
    "apiVersion": Fixed("the file is read as v1alpha1", "kubeproxy.config.k8s.io/v1alpha1"),
    "bindAddress": Fixed("kube-proxy uses the addresses of its Node", "0.0.0.0 ::"),
    "healthzBindAddress": Fixed("/healthz is on port 10256", "0.0.0.0 0.0.0.0:10256 [::]:10256"),
    "metricsBindAddress": Fixed(
        "port 10249 is open only on localhost, and has no metrics", "127.0.0.1 127.0.0.1:10249"
    ),
    "bindAddressHardFail": Fixed("kube-proxy runs even if a port is in use", "false"),
    "enableProfiling": Fixed("kube-proxy serves no profiles", "false"),
    "featureGates": Fixed("the features are those of the cluster's era"),
    "hostnameOverride": _NODE_NAME,
    "detectLocalMode": Fixed(_BY_CIDR, "ClusterCIDR"),
    "detectLocal.*": Fixed(_BY_CIDR),
    "conntrack.max": Fixed("maxPerCore and min set the table's size", "0"),
    "logging.verbosity": Fixed(USUAL_LOG, "0"),
    "logging.format": Fixed(USUAL_LOG, "text"),
    "logging.vmodule": Fixed(USUAL_LOG),
    # These concern the process's resources, obsolete features, or Windows.
    **each_of("logging.flushFrequency logging.options oomScoreAdj configSyncPeriod"),
    **each_of("portRange udpIdleTimeout resourceContainer showHiddenMetricsForVersion"),
    **each_of("winkernel windowsRunAsService"),
    **{
        f"clientConnection.{name}": ACCEPTED
        for name in ("kubeconfig", "acceptContentTypes", "contentType", "qps", "burst")
    },
}


def fields(asked: str) -> Table:
    """Return the table of config.conf; as upstream, only the ``asked`` mode's section counts."""
    own = {
        "masqueradeBit": Fixed("the mark for masquerading is 0x4000", "14"),
        "syncPeriod": Fixed("kube-proxy checks its rules every 30 seconds", "0 0s 30s"),
        "minSyncPeriod": Fixed("kube-proxy applies changes without that pause", "0 0s 1s"),
    }
    ipvs = {
        **each_of("scheduler excludeCIDRs", Fixed("iptables rules select a random endpoint")),
        **each_of("tcpTimeout tcpFinTimeout udpTimeout", Fixed("conntrack's apply", "0 0s")),
    }
    sections = {"iptables": own, "nftables": own, "ipvs": own | ipvs}
    return {
        **_FIELDS,
        **{
            f"{mode}.{name}": entry if mode == asked else ACCEPTED
            for mode, section in sections.items()
            for name, entry in section.items()
        },
    }
