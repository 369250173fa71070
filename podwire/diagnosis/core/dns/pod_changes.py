"""The DNS settings that a pod had before the changes to it or its workload.

The kubelet derives resolv.conf from ``dnsPolicy`` and ``dnsConfig``.  This module does the same for
each undo of such a change.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.diagnosis.core.dns import names
from podwire.diagnosis.core.journal.search import Search, search
from podwire.diagnosis.core.views.pod_sources import is_source_of, pod_after
from podwire.diagnosis.core.views.resolvers import is_edited, resolver_of
from podwire.emulator.kube.apimachinery.objects import items, namespace_of
from podwire.emulator.userland.dns.core.resolv_conf import (
    candidates,
    parse_resolv_conf,
    with_environment,
)

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.userland.dns.core.resolv_conf import ResolvConf


def _changes(pod: Object, evidence: Evidence) -> Search:
    """Return the changes that have given a pod its resolv.conf, including its creation."""
    today = _resolv_conf(pod, evidence.cluster_domain)
    own = search(evidence).where(lambda undo: is_source_of(undo.key, pod))
    return own.where(
        lambda undo: (
            undo.result is None
            or _resolv_conf(pod_after(undo, pod), evidence.cluster_domain) != today
        )
    )


def settings_time(pod: Object, evidence: Evidence) -> float | None:
    """Return since when a pod has its DNS settings; 0 if they are older than the journal.

    Return None if its resolv.conf was edited, whose time cannot be compared with the journal's.
    """
    if is_edited(resolver_of(pod, evidence)):
        return None
    newest = _changes(pod, evidence).first()
    return newest.change["time"] if newest else 0.0


def searched_service(
    pod: Object, name: str, evidence: Evidence, *, or_formerly: bool
) -> names.ServiceName | None:
    """Return the existing or deleted Service to which a pod's search domains lead a name.

    With ``or_formerly``, the settings that the pod had before a change count too.
    """
    resolver = resolver_of(pod, evidence)
    if resolver is None:
        return None
    configs = [parse_resolv_conf(resolver["resolv_conf"])]
    if or_formerly:
        configs.append(parse_resolv_conf(resolver["original"]))
        configs += [
            _resolv_conf(pod_after(undo, pod), evidence.cluster_domain)
            for undo in _changes(pod, evidence).undos
        ]
    for config in configs:
        for question in candidates(name.lower(), config, resolver["libc"]):
            meant = names.parse_name(question, namespace_of(pod), evidence)
            if meant is None or meant.domain != evidence.cluster_domain:
                continue
            if meant.find(evidence) or names.deletion_of(meant, evidence):
                return meant
    return None


def _resolv_conf(pod: Object, domain: str) -> ResolvConf:
    """Return a pod's settings, without the name servers and search domains of its node."""
    spec = pod["spec"]
    policy = spec.get("dnsPolicy", "ClusterFirst")
    servers, search, options = [], [], []
    if policy == "ClusterFirstWithHostNet" or (
        policy == "ClusterFirst" and not spec.get("hostNetwork")
    ):
        servers = ["cluster-dns"]
        search = [f"{namespace_of(pod)}.svc.{domain}", f"svc.{domain}", domain]
        options = ["ndots:5"]
    elif policy != "None":
        servers = ["node"]
    servers += items(spec, "dnsConfig", "nameservers")
    search += items(spec, "dnsConfig", "searches")
    for option in items(spec, "dnsConfig", "options"):
        options.append(f"{option['name']}:{option.get('value') or ''}")
    lines = [f"nameserver {address}" for address in servers]
    lines += [f"search {' '.join(search)}", f"options {' '.join(options)}"]
    variables = items(spec["containers"][0], "env")
    environment = {variable["name"]: variable.get("value", "") for variable in variables}
    return parse_resolv_conf(with_environment("\n".join(lines), environment))
