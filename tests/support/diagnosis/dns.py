"""Builders for the direct tests of the diagnosis of DNS."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.agents.controllers.clusterdns.core import installed
from podwire.emulator.host.control.reasons import Reason
from tests.support.diagnosis import evidence as build
from tests.support.diagnosis.services import about, cluster_with, slice_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from tests.support.diagnosis.evidence import Fields

DNS_IP = "10.96.0.10"
DNS_POD_IP = "10.244.1.51"
SEARCH = "default.svc.cluster.local svc.cluster.local cluster.local"


def dns_pod(number: int = 1, **fields: Any) -> Fields:
    """Return the pod coredns-N, at 10.244.1.5N."""
    defaults = {"node": "node-1", "namespace": "kube-system", "labels": {"k8s-app": "kube-dns"}}
    return build.pod(f"coredns-{number}", ip=f"10.244.1.5{number}", **defaults | fields)


def installed_dns(address: str = DNS_IP) -> dict[str, Fields]:
    """Return the objects of cluster DNS by kind, as the API server stores them."""
    objects = {action.obj["kind"]: action.obj for action in installed(address)}
    objects["Service"]["spec"]["clusterIPs"] = [address]
    return objects


def dns_cluster(
    *objects: Fields,
    dns: Mapping[str, Fields] | None = None,
    dns_pods: Sequence[Fields] | None = None,
    resolvers: Iterable[Fields] = (),
    **fields: Any,
) -> Evidence:
    """Return ``cluster_with`` cluster DNS, which works unless ``dns`` or ``dns_pods`` differ.

    ``resolvers`` are reported by both nodes.  The namespaces default, shop and kube-system exist.
    """
    pods = [dns_pod()] if dns_pods is None else dns_pods
    ready = [pod for pod in pods if pod["status"]["conditions"][0]["status"] == "True"]
    ports = [{"name": "dns", "port": 53, "protocol": "UDP"}]
    endpoints = slice_of(*ready, service="kube-dns", namespace="kube-system", ports=ports)
    spaces = [
        build.api_object("Namespace", name, "") for name in ("default", "shop", "kube-system")
    ]
    fields["listening"] = {"coredns-1": [build.listener(53, "udp")], **fields.get("listening", {})}
    fields["node_state"] = {"resolvers": [*resolvers], **fields.get("node_state", {})}
    own = installed_dns() if dns is None else dns
    return cluster_with(*own.values(), *pods, endpoints, *spaces, *objects, **fields)


def resolv_conf(server: str = DNS_IP, search: str = SEARCH, options: str = "ndots:5") -> str:
    lines = {"nameserver": server, "search": search, "options": options}
    return "".join(f"{keyword} {value}\n" for keyword, value in lines.items() if value)


def resolver(text: str = "", *, is_edited: bool = False, **fields: Any) -> Fields:
    """Return the ``PodResolver`` of the pod "client", with the text of its resolv.conf."""
    text = text or resolv_conf()
    return {
        "namespace": "default",
        "pods": ["client"],
        "libc": "glibc",
        "resolv_conf": text,
        "original": resolv_conf() if is_edited else text,
        "hosts": [],
        "settings_time": None,
        **fields,
    }


def review(subject: str = "", *, is_in_effect: bool = True, **fields: Any) -> Any:
    """Return a ``DnsReview``, which blames a wrong answer on ``subject`` if that is given."""
    reason = None
    if subject:
        reason = Reason("dns-answer", "It answers wrongly", "Correct it", subject=about(subject))
    return {
        "answer": None,
        "reason": reason,
        "is_in_effect": is_in_effect,
        "captures": [],
        "upstream_queries": [],
        "is_served": False,
        "former": None,
        "ignored": [],
        **fields,
    }


def answer(upstream: str, answered_by: str = "forward") -> Any:
    """Return the ``DnsAnswer`` to a query that is forwarded to ``upstream``, which may be ""."""
    return {"upstream": upstream, "answered_by": answered_by, "rewritten": ""}
