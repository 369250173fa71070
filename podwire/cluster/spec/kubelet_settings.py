"""Reads ``kubelet`` of the cluster file."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.spec.fields import IP_PATTERN

if TYPE_CHECKING:
    from podwire.emulator.spec.fields import Fields

# Beyond this, the pods of one node would not fit into its process.
MAX_PODS: Final = 10_000


class KubeletSettings(NamedTuple):
    """The fields of upstream's KubeletConfiguration; ``cluster_dns`` 0 is the usual address."""

    cluster_dns: int = 0
    cluster_domain: str = "cluster.local"
    max_pods: int = 110


DEFAULT_KUBELET: Final = KubeletSettings()


def read_kubelet(fields: Fields) -> KubeletSettings:
    """Read the mapping; raises UsageError."""
    found = KubeletSettings(
        fields.ip("clusterDNS", 0),
        fields.text("clusterDomain", DEFAULT_KUBELET.cluster_domain),
        fields.number("maxPods", DEFAULT_KUBELET.max_pods, 1, MAX_PODS),
    )
    fields.declare("clusterDNS", pattern=IP_PATTERN, default=None)
    fields.refuse_unknown()
    if found.cluster_domain != DEFAULT_KUBELET.cluster_domain:
        from podwire.emulator.kube.apimachinery.names import dns1123_subdomain

        for problem in dns1123_subdomain(found.cluster_domain):
            raise UsageError(f"kubelet.clusterDomain: {found.cluster_domain!r}: {problem}")
    return found
