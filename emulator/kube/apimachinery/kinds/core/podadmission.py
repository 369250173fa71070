"""The default admission plug-ins that validate or complete a pod using other objects.

Source: k8s.io/kubernetes plugin/pkg/admission/{serviceaccount,priority,runtimeclass}.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.kinds.core.serviceaccount import KIND as SERVICE_ACCOUNT
from podwire.emulator.kube.apimachinery.kinds.node.runtimeclass import KIND as RUNTIME_CLASS
from podwire.emulator.kube.apimachinery.kinds.scheduling.priorityclass import KIND as PRIORITY_CLASS
from podwire.emulator.kube.apimachinery.names import NAME_ALPHABET
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of

if TYPE_CHECKING:
    import random

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import Lister

# Where programs look for their service account (serviceaccount.DefaultAPITokenMountPath).
TOKEN_PATH: Final = "/var/run/secrets/kubernetes.io/serviceaccount"
# Marks the token as one for a kubelet to request (WarnOnlyBoundTokenExpirationPeriod).
_TOKEN_SECONDS: Final = 3607
_SUFFIX_LENGTH: Final = 5


def admit_pod(pod: Object, lister: Lister, rng: random.Random) -> None:
    """Check and complete a new pod in place.  StatusError 403."""
    _admit(pod, lister, rng, from_secret=False)


def admit_pod_with_secret(pod: Object, lister: Lister, rng: random.Random) -> None:
    """As until 2021, when a service account's token was in a Secret that pods mounted."""
    _admit(pod, lister, rng, from_secret=True)


def _admit(pod: Object, lister: Lister, rng: random.Random, *, from_secret: bool) -> None:
    """Check and complete a new pod in place.  StatusError 403.

    The account ``default`` is taken for granted: a controller makes it in every namespace.
    """
    spec, name, namespace = pod["spec"], name_of(pod), namespace_of(pod)
    account = spec.get("serviceAccountName") or "default"
    found = lister(SERVICE_ACCOUNT, namespace, account)
    if account != "default" and found is None:
        raise errors.forbidden(
            "pods", "", name,
            f"error looking up service account {namespace}/{account}: serviceaccount "
            f'"{account}" not found',
        )  # fmt: skip
    if not spec.get("imagePullSecrets") and (secrets := items(found, "imagePullSecrets")):
        spec["imagePullSecrets"] = [{**each} for each in secrets]
    secret = _token_secret(found) if from_secret else None
    _mount_token(pod, found, secret, rng)
    _take_runtime_class(pod, lister)
    if from_secret:
        spec.setdefault("priority", 0)
    else:
        _set_priority(pod, lister)


def _take_runtime_class(pod: Object, lister: Lister) -> None:
    """What the pod's RuntimeClass adds; StatusError 403 if there is none of that name."""
    spec, wanted = pod["spec"], pod["spec"].get("runtimeClassName")
    if not wanted:
        return
    found = lister(RUNTIME_CLASS, "", wanted)
    if found is None:
        text = f'pod rejected: RuntimeClass "{wanted}" not found'
        raise errors.forbidden("pods", "", name_of(pod), text)
    if overhead := dig(found, "overhead", "podFixed"):
        spec.setdefault("overhead", dict(overhead))
    scheduling = found.get("scheduling") or {}
    for key, value in (scheduling.get("nodeSelector") or {}).items():
        own = (spec.get("nodeSelector") or {}).get(key, value)
        if own != value:
            text = (
                f"conflict: runtimeClass.scheduling.nodeSelector[{key}] = {value}; "
                f"pod.spec.nodeSelector[{key}] = {own}"
            )
            raise errors.forbidden("pods", "", name_of(pod), text)
    if scheduling.get("nodeSelector"):
        spec["nodeSelector"] = {**(spec.get("nodeSelector") or {}), **scheduling["nodeSelector"]}
    known = items(spec, "tolerations")
    more = [each for each in items(scheduling, "tolerations") if each not in known]
    if more:
        spec["tolerations"] = [*known, *more]


def _set_priority(pod: Object, lister: Lister) -> None:
    """The priority of the pod's class, or of the default one."""
    spec, name = pod["spec"], name_of(pod)
    wanted = spec.get("priorityClassName")
    if wanted:
        chosen = lister(PRIORITY_CLASS, "", wanted)
        if chosen is None:
            text = f"no PriorityClass with name {wanted} was found"
            raise errors.forbidden("pods", "", name, text)
    else:
        defaults = [each for each in lister.all(PRIORITY_CLASS) if each.get("globalDefault")]
        chosen = min(defaults, key=lambda each: int(each.get("value") or 0), default=None)
        if chosen is not None:
            spec["priorityClassName"] = name_of(chosen)
    found = {
        "priority": (chosen or {}).get("value") or 0,
        "preemptionPolicy": (chosen or {}).get("preemptionPolicy") or "PreemptLowerPriority",
    }
    for field, kind in (("priority", "integer"), ("preemptionPolicy", "string")):
        given = spec.get(field)
        if given is not None and given != found[field]:
            label = "priority" if field == "priority" else "PreemptionPolicy"
            raise errors.forbidden(
                "pods", "", name,
                f"the {kind} value of {label} ({given}) must not be provided in pod spec; priority "
                f"admission controller computed {found[field]} from the given PriorityClass name",
            )  # fmt: skip
    spec |= found


def _token_secret(account: Object | None) -> str | None:
    """The Secret with an account's token; None until a controller has made it."""
    names = [str(secret.get("name")) for secret in items(account, "secrets")]
    prefix = f"{name_of(account or {})}-token-"
    return next((name for name in names if name.startswith(prefix)), None)


def _mount_token(
    pod: Object, account: Object | None, secret: str | None, rng: random.Random
) -> None:
    """Give every container its account's token, the cluster's CA and the namespace."""
    spec = pod["spec"]
    wanted = spec.get("automountServiceAccountToken")
    if wanted is None:
        wanted = (account or {}).get("automountServiceAccountToken")
    containers = [
        container
        for key in ("initContainers", "containers")
        for container in items(spec, key)
        if all(m.get("mountPath") != TOKEN_PATH for m in items(container, "volumeMounts"))
    ]
    if wanted is False or not containers:
        return
    suffix = "".join(rng.choice(NAME_ALPHABET) for _ in range(_SUFFIX_LENGTH))
    volume = secret or f"kube-api-access-{suffix}"
    for container in containers:
        mount = {"name": volume, "readOnly": True, "mountPath": TOKEN_PATH}
        container.setdefault("volumeMounts", []).append(mount)
    if secret:
        source = {"secretName": secret, "defaultMode": 0o644}
        spec.setdefault("volumes", []).append({"name": volume, "secret": source})
        return
    field = {"apiVersion": "v1", "fieldPath": "metadata.namespace"}
    ca = {"name": "kube-root-ca.crt", "items": [{"key": "ca.crt", "path": "ca.crt"}]}
    sources = [
        {"serviceAccountToken": {"expirationSeconds": _TOKEN_SECONDS, "path": "token"}},
        {"configMap": ca},
        {"downwardAPI": {"items": [{"path": "namespace", "fieldRef": field}]}},
    ]
    projected = {"sources": sources, "defaultMode": 0o644}
    spec.setdefault("volumes", []).append({"name": volume, "projected": projected})
