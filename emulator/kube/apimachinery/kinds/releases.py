"""The kinds of API servers of 2017 (Kubernetes 1.5) and 2018 (1.11).

They serve today's kinds, plus the API versions that manifests of that time use.  Sources:
pkg/apis/{extensions,apps}/v1beta1/defaults.go and plugin/pkg/admission/serviceaccount of these
releases.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.kinds.apps.daemonset import KIND as DAEMON_SET
from podwire.emulator.kube.apimachinery.kinds.apps.deployment import KIND as DEPLOYMENT
from podwire.emulator.kube.apimachinery.kinds.apps.replicaset import KIND as REPLICA_SET
from podwire.emulator.kube.apimachinery.kinds.apps.statefulset import KIND as STATEFUL_SET
from podwire.emulator.kube.apimachinery.kinds.core.endpoints import KIND as ENDPOINTS
from podwire.emulator.kube.apimachinery.kinds.core.pod import KIND as POD
from podwire.emulator.kube.apimachinery.kinds.core.podadmission import admit_pod_with_secret
from podwire.emulator.kube.apimachinery.kinds.core.podstatus import keep_qos_class
from podwire.emulator.kube.apimachinery.kinds.networking.ingress import KIND as INGRESS
from podwire.emulator.kube.apimachinery.kinds.networking.networkpolicy import KIND as NETWORK_POLICY
from podwire.emulator.kube.apimachinery.objects import (
    Object,
    copy_json,
    dig,
    items,
    set_default,
    sub,
)
from podwire.emulator.kube.apimachinery.times import parse_rfc3339

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.kube.apimachinery.resources import ResourceType

# The network card of the API server's machine, which is in every uid that it makes.
_UID_NODE: Final = "080027f7d13f"
# 100 ns steps from 1582-10-15, where version 1 of UUIDs begins, to 1970 (RFC 4122).
_UUID_EPOCH: Final = 0x01B21DD213814000
_BETA_KINDS: Final = {
    kind.kind: kind for kind in (DEPLOYMENT, REPLICA_SET, DAEMON_SET, STATEFUL_SET, NETWORK_POLICY)
}


def kinds_of(
    beta_versions: Iterable[tuple[str, Iterable[str]]], kinds: Iterable[ResourceType]
) -> tuple[ResourceType, ...]:
    """Return ``kinds`` as an old API server has them, plus those of its beta versions."""
    old_forms = {POD.kind: _OLD_POD, ENDPOINTS.kind: ENDPOINTS._replace(deprecation="")}
    found = [kind if kind.group else old_forms.get(kind.kind, kind) for kind in kinds]
    for group_version, names in beta_versions:
        group, version = group_version.split("/")
        found += [_in_version(_BETA_KINDS[name], group, version) for name in names]
    return (*found, _OLD_INGRESS)


def _in_version(kind: ResourceType, group: str, version: str) -> ResourceType:
    """A kind in an old version, stored in today's.

    Only the one of today has short names and is in ``kubectl get all``.
    """
    strategy = kind.strategy
    if version == "v1beta1" and kind is not NETWORK_POLICY:
        strategy = strategy._replace(set_defaults=partial(_set_defaults, kind), immutable=())
    return kind._replace(
        group=group,
        version=version,
        short_names=(),
        categories=(),
        storage_version=kind.group_version,
        strategy=strategy,
    )


def _set_defaults(kind: ResourceType, obj: Object) -> None:
    """What has no selector or labels takes those of its template."""
    labels = dig(obj, "spec", "template", "metadata", "labels")
    if labels:
        set_default(sub(obj, "spec"), "selector", {"matchLabels": dict(labels)})
        set_default(sub(obj, "metadata"), "labels", dict(labels))
    kind.strategy.set_defaults(obj)


# -- Ingress, whose fields had other names --------------------------------------------------------


def _ingress_to_storage(obj: Object) -> Object:
    out: Object = copy_json(obj)
    out["apiVersion"] = INGRESS.group_version
    spec = sub(out, "spec")
    if "backend" in spec:
        spec["defaultBackend"] = _new_backend(spec.pop("backend"))
    for path in _paths(spec):
        if "backend" in path:
            path["backend"] = _new_backend(path["backend"])
        set_default(path, "pathType", "ImplementationSpecific")
    return out


def _ingress_from_storage(obj: Object) -> Object:
    out: Object = copy_json(obj)
    out["apiVersion"] = "extensions/v1beta1"
    spec = sub(out, "spec")
    if "defaultBackend" in spec:
        spec["backend"] = _old_backend(spec.pop("defaultBackend"))
    for path in _paths(spec):
        if "backend" in path:
            path["backend"] = _old_backend(path["backend"])
    return out


def _paths(spec: Object) -> list[Object]:
    return [path for rule in items(spec, "rules") for path in items(rule, "http", "paths")]


def _new_backend(old: Object) -> Object:
    port = old.get("servicePort")
    field = "number" if isinstance(port, int) else "name"
    return {"service": {"name": old.get("serviceName"), "port": {field: port}}}


def _old_backend(new: Object) -> Object:
    port = dig(new, "service", "port") or {}
    return {
        "serviceName": dig(new, "service", "name"),
        "servicePort": port.get("number") or port.get("name"),
    }


_OLD_INGRESS: Final = INGRESS._replace(
    group="extensions",
    version="v1beta1",
    # Its fields are not in today's definitions.
    schema="",
    short_names=(),
    to_storage=_ingress_to_storage,
    from_storage=_ingress_from_storage,
    strategy=INGRESS.strategy._replace(
        validate=lambda obj: INGRESS.strategy.validate(_ingress_to_storage(obj)),
        # Nothing has checked the types of its fields.
        validate_status=lambda _new, _old: [],
    ),
)


# -- pods, whose uids are in docker's names for their containers ----------------------------------


def _prepare_pod(pod: Object) -> None:
    meta = pod["metadata"]
    meta["uid"] = time_uid(meta["uid"], meta["creationTimestamp"])
    POD.strategy.prepare_for_create(pod)


def time_uid(random_uid: str, created: str) -> str:
    """Return a version 1 UUID for the time ``created``; ``random_uid`` adds the fraction."""
    bits = random_uid.replace("-", "")
    steps = int((parse_rfc3339(created) or 0) * 10_000_000) + int(bits[:8], 16) % 10_000_000
    time = f"{steps + _UUID_EPOCH:015x}"
    return f"{time[7:]}-{time[3:7]}-1{time[:3]}-{bits[16:20]}-{_UID_NODE}"


_OLD_POD: Final = POD._replace(
    strategy=POD.strategy._replace(
        prepare_for_create=_prepare_pod, admit=admit_pod_with_secret, prepare_status=keep_qos_class
    )
)
