"""Calico's annotations on Kubernetes objects (pure).

Source: projectcalico/calico libcalico-go/lib/backend/k8s/resources/node.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.agents.calico.resources.kinds import spec_of
from podwire.agents.calico.resources.validation.fields import parse_as
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip, parse_ip

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.agents.calico.resources.kinds import Resource

AS_NUMBER: Final = "projectcalico.org/ASNumber"
CLUSTER_ID: Final = "projectcalico.org/RouteReflectorClusterID"
# Annotations that users set on a Node, and their fields in ``spec.bgp`` of Calico's Node.
BGP_FIELDS: Final = {AS_NUMBER: "asNumber", CLUSTER_ID: "routeReflectorClusterID"}
# Annotation of Calico's Node: the BGP fields last copied from the annotations of Kubernetes' Node.
KUBE_BGP: Final = "podwire.dev/kube-bgp"
# Annotations that calico-node keeps up to date, and their fields in Calico's Node.
_REPORTED: Final = {
    "projectcalico.org/IPv4Address": "ipv4Address",
    "projectcalico.org/IPv4IPIPTunnelAddr": "ipv4IPIPTunnelAddr",
    "projectcalico.org/IPv4VXLANTunnelAddr": "ipv4VXLANTunnelAddr",
    "projectcalico.org/IPv6Address": "ipv6Address",
    "projectcalico.org/IPv6VXLANTunnelAddr": "ipv6VXLANTunnelAddr",
}
# What the CNI plugin reads, by kind.
_CNI: Final = {
    kind: frozenset(f"cni.projectcalico.org/{name}" for name in names.split())
    for kind, names in (
        ("Pod", "ipFamilies ipv4pools ipv6pools ipAddrs ipAddrsNoIpam floatingIPs hwAddr"),
        ("Namespace", "ipFamilies ipv4pools ipv6pools"),
    )
}


def reported_annotations(node: Resource) -> dict[str, str]:
    """Return the annotations that show a Calico Node's addresses; "" for one that it lacks."""
    spec = spec_of(node)
    fields = {**spec, **bgp} if isinstance(bgp := spec.get("bgp"), dict) else spec
    return {key: str(fields.get(field) or "") for key, field in _REPORTED.items()}


def requested_bgp(node: Mapping[str, Any]) -> dict[str, int | str]:
    """Return the fields of ``spec.bgp`` that the valid annotations of a Kubernetes Node set."""
    annotations = node["metadata"].get("annotations") or {}
    values = ((BGP_FIELDS[key], _value(key, annotations.get(key) or "")) for key in BGP_FIELDS)
    return {field: value for field, value in values if value}


def annotation_problem(kind: str, key: str, value: str) -> str | None:
    """Return why an annotation has no effect, "" if it has one, None if it is not emulated."""
    if kind == "Node" and key in BGP_FIELDS:
        what = "an AS number" if key == AS_NUMBER else "an IPv4 address"
        return f"its value must be {what}" if value and not _value(key, value) else ""
    return "" if key in (_REPORTED if kind == "Node" else _CNI.get(kind, ())) else None


def _value(key: str, text: str) -> int | str | None:
    if not text or key == AS_NUMBER:
        return parse_as(text)
    try:
        return format_ip(parse_ip(text))
    except UsageError:
        return None
