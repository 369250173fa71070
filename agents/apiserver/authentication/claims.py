"""The claims of a service account token: what a request gets, and whom they identify; pure.

Sources: k8s.io/kubernetes pkg/serviceaccount/claims.go,
pkg/registry/core/serviceaccount/storage/token.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.config import UserInfo
from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.gotext import quote
from podwire.emulator.kube.apimachinery.kinds.podspec.volumes import validate_token_lifetime
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.kube.apimachinery.times import parse_rfc3339

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object

    # plural, namespace, name → the object, None where there is none.
    Peek = Callable[[str, str, str], Object | None]

GROUP: Final = "authentication.k8s.io"
ISSUER: Final = "https://kubernetes.default.svc.cluster.local"
DEFAULT_SECONDS: Final = 3600
# Tokens that kubelets request are valid for a year, as old programs read them only once
# (WarnOnlyBoundTokenExpirationPeriod, ExpirationExtensionSeconds).
_KUBELET_SECONDS: Final = 3607
_EXTENDED_SECONDS: Final = 365 * 24 * 3600
# The longest lifetime.  The unbound tokens that releases up to 0.7.0 stored in Secrets have it.
_SECRET_SECONDS: Final = 2**32
# How long a token outlasts the deletionTimestamp of its account or bound object.
_LEEWAY_S: Final = 60
# A bound object's key in the claims, and its resource; a pod's token also names the pod's node.
_BINDABLE: Final = {"pod": "pods", "secret": "secrets", "node": "nodes"}
_EXTRA: Final = "authentication.kubernetes.io/"
INVALIDATED: Final = "service account token has been invalidated"


class InvalidTokenError(Exception):
    """A token identifies nobody; the text is empty if it is not a service account's."""


def accepted_spec(request: Object, account: Object) -> Object:
    """Return a TokenRequest's ``spec`` with its defaults; StatusError 409 or 422."""
    metadata, name, uid = request.get("metadata") or {}, name_of(account), _uid(account)
    if (metadata.get("name") or name) != name:
        why = "must match the service account name if specified"
        found = [fe.invalid("metadata.name", metadata["name"], why)]
        raise errors.invalid("TokenRequest", GROUP, name, found)
    if (metadata.get("uid") or uid) != uid:
        why = (
            f"the UID in the token request ({metadata['uid']}) does not match the UID of the "
            f"service account ({uid})"
        )
        raise errors.conflict("TokenRequest", GROUP, name, why)
    spec = request.get("spec") or {}
    seconds = DEFAULT_SECONDS if (given := spec.get("expirationSeconds")) is None else given
    if found := validate_token_lifetime(seconds, "spec.expirationSeconds"):
        raise errors.invalid("TokenRequest", GROUP, "", found)
    return {
        "audiences": spec.get("audiences") or [ISSUER],
        "expirationSeconds": seconds,
        "boundObjectRef": spec.get("boundObjectRef"),
    }


def new_claims(spec: Object, account: Object, peek: Peek, now: int, identifier: str) -> Object:
    """Return the claims for an accepted ``spec``; StatusError 400, 404 or 409 for its binding."""
    namespace, seconds = namespace_of(account), spec["expirationSeconds"]
    private: Object = {"namespace": namespace, "serviceaccount": _reference(account)}
    if spec["boundObjectRef"] is not None:
        private |= _binding(spec["boundObjectRef"], account, peek)
    else:
        # With exactly that lifetime, ``needs_secret`` would take it for the token of a Secret.
        seconds = min(seconds, _SECRET_SECONDS - 1)
    if seconds == _KUBELET_SECONDS and "pod" in private and spec["audiences"] == [ISSUER]:
        private["warnafter"], seconds = now + seconds, _EXTENDED_SECONDS
    return {
        "aud": spec["audiences"],
        "exp": now + seconds,
        "iat": now,
        "iss": ISSUER,
        "jti": identifier,
        "kubernetes.io": private,
        "nbf": now,
        "sub": f"system:serviceaccount:{namespace}:{name_of(account)}",
    }


def _binding(reference: Object, account: Object, peek: Peek) -> Object:
    """Return the claims that bind a token to a pod, Secret or node, which must exist."""
    kind, name = reference.get("kind") or "", reference.get("name") or ""
    group, _, version = (reference.get("apiVersion") or "").rpartition("/")
    if group or kind not in ("Pod", "Secret", "Node"):
        described = f"{group}/{version}, Kind={kind}"
        raise errors.bad_request(f"cannot bind token to object of type {described}")
    if not name:
        raise errors.bad_request("Name parameter required.")
    plural = _BINDABLE[kind.lower()]
    found = peek(plural, "" if kind == "Node" else namespace_of(account), name)
    if found is None:
        raise errors.not_found(plural, "", name)
    claims = {kind.lower(): _reference(found)}
    if kind == "Pod":
        if (dig(found, "spec", "serviceAccountName") or "default") != name_of(account):
            raise errors.bad_request(
                f'cannot bind token for serviceaccount "{name_of(account)}" to pod running with '
                "different serviceaccount name."
            )
        if node_name := dig(found, "spec", "nodeName"):
            node = peek("nodes", "", node_name)
            claims["node"] = {"name": node_name} if node is None else _reference(node)
    if reference.get("uid") not in (None, "", _uid(found)):
        why = (
            f"the UID in the bound object reference ({reference['uid']}) does not match the "
            "UID in record. The object might have been deleted and then recreated"
        )
        raise errors.conflict(kind, "", name, why)
    return claims


def _uid(obj: Object) -> str:
    return str(obj["metadata"]["uid"])


def _reference(obj: Object) -> Object:
    return {"name": name_of(obj), "uid": _uid(obj)}


def needs_secret(claims: Object) -> bool:
    """Return whether a token is bound to no object, but valid only while a Secret holds it."""
    is_longest = claims["exp"] - claims["iat"] == _SECRET_SECONDS
    return is_longest and _BINDABLE.keys().isdisjoint(claims["kubernetes.io"])


def accepted_audiences(claims: Object, wanted: Sequence[str], peek: Peek, now: float) -> list[str]:
    """Return the wanted audiences for which a token is valid now; InvalidTokenError if none."""
    audiences = [each for each in wanted if each in claims["aud"]]
    if not audiences:
        own, target = (" ".join(map(quote, each)) for each in (claims["aud"], wanted))
        raise InvalidTokenError(
            f"token audiences [{own}] is invalid for the target audiences [{target}]"
        )
    if now >= claims["exp"]:
        raise InvalidTokenError("service account token has expired")
    if now < claims["nbf"] - 1:
        raise InvalidTokenError("service account token is not valid yet")
    private = claims["kubernetes.io"]
    owners = {"serviceaccount": "serviceaccounts"}
    if bound := next((key for key in _BINDABLE if key in private), None):
        owners[bound] = _BINDABLE[bound]
    for key, plural in owners.items():
        found = peek(plural, "" if key == "node" else private["namespace"], private[key]["name"])
        if found is None or _uid(found) != private[key]["uid"]:
            raise InvalidTokenError(INVALIDATED)
        deleted_at = parse_rfc3339(found["metadata"].get("deletionTimestamp"))
        if deleted_at is not None and deleted_at < now - _LEEWAY_S:
            raise InvalidTokenError(INVALIDATED)
    return audiences


def user_of(claims: Object) -> UserInfo:
    """Return the user whom a token identifies."""
    private = claims["kubernetes.io"]
    extra = [(f"{_EXTRA}credential-id", (f"JTI={claims['jti']}",))]
    for key in ("node", "pod"):
        if key in private:
            extra += [(f"{_EXTRA}{key}-{field}", (of,)) for field, of in private[key].items()]
    groups = ("system:serviceaccounts", f"system:serviceaccounts:{private['namespace']}")
    return UserInfo(claims["sub"], groups, private["serviceaccount"]["uid"], tuple(extra))
