"""Recognizes rules that may allow a connection in the real cluster, although they do not here."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.apps.reach.core.ranges import prefix, union
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.net.addr import Prefix

if TYPE_CHECKING:
    from podwire.apps.reach.core.ranges import Ranges
    from podwire.emulator.kube.apimachinery.objects import Object

_PRIVATE: Final = union(
    prefix(*Prefix.parse(cidr))
    for cidr in ("10.0.0.0/8", "100.64.0.0/10", "172.16.0.0/12", "192.168.0.0/16")
)
# The addresses of a /16, the usual size of a cluster's pod range.
_POD_RANGE_SIZE: Final = 1 << 16


def may_be_pod_range(region: Ranges) -> bool:
    """Return whether outside addresses are private, and enough for the pods of a cluster."""
    return any(last - first + 1 >= _POD_RANGE_SIZE for first, last in (region & _PRIVATE).spans())


def expects_label(policy: Object, namespace: str) -> bool:
    """Return whether a NetworkPolicy selects a namespace by a label such as ``name=shop``.

    Helm and administrators add such labels, but Kubernetes does not.
    """
    for rule in (*items(policy, "spec", "ingress"), *items(policy, "spec", "egress")):
        for peer in (*items(rule, "from"), *items(rule, "to")):
            labels = dig(peer, "namespaceSelector", "matchLabels") or {}
            for key, value in labels.items():
                if value == namespace and key != "kubernetes.io/metadata.name":
                    return True
    return False
