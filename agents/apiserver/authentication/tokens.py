"""Service account tokens: JSON Web Tokens that the API server signs and verifies.

``serviceaccounts/NAME/token`` issues them (``kubectl create token``, projected volumes).  They are
bound: a token is valid until its expiry, or until its service account or pod is deleted.
Source: k8s.io/kubernetes pkg/serviceaccount/claims.go; RFC 7515, RFC 7518 section 3.4 (ES256).
"""

from __future__ import annotations

import base64
import functools
import hashlib
import hmac
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.apiserver.config import UserInfo
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.tls.support import HAS_TLS
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.kinds.podspec.volumes import validate_token_lifetime
from podwire.emulator.kube.apimachinery.lifecycle import new_uid
from podwire.emulator.kube.apimachinery.objects import dig, dump_json, parse_json
from podwire.emulator.kube.apimachinery.times import rfc3339

if TYPE_CHECKING:
    import random
    from collections.abc import Callable

    from cryptography.hazmat.primitives.asymmetric import ec

    from podwire.emulator.kube.apimachinery.objects import Object

    # plural, namespace, name → the object, None where there is none.
    Peek = Callable[[str, str, str], Object | None]

ISSUER: Final = "https://kubernetes.default.svc.cluster.local"
DEFAULT_SECONDS: Final = 3600
# Tokens that kubelets request are valid for a year, as old programs read them only once
# (WarnOnlyBoundTokenExpirationPeriod, ExpirationExtensionSeconds).
KUBELET_SECONDS: Final = 3607
EXTENDED_SECONDS: Final = 365 * 24 * 3600
# Tokens whose signature is not verified again, which would cost more than most requests.
MAX_REMEMBERED: Final = 4096
_METHOD: Final = "ES256"
# Of each of a signature's two.
_NUMBER_BYTES: Final = 32
_BINDABLE: Final = {"Pod": "pods", "Secret": "secrets", "Node": "nodes"}


class _Keys(NamedTuple):
    private: ec.EllipticCurvePrivateKey
    public: ec.EllipticCurvePublicKey
    algorithm: ec.ECDSA
    # The first part of each token.
    header: bytes


class ServiceAccountTokens:
    """Issues and checks; ``peek`` looks objects up, ``now`` is Unix seconds."""

    def __init__(
        self, key_pem: bytes, peek: Peek, now: Callable[[], float], rng: random.Random
    ) -> None:
        """``key_pem`` is a P-256 key, or any secret without TLS; UsageError at its first use."""
        self._key_pem = key_pem
        self._peek, self._now, self._rng = peek, now, rng
        # The SHA-256 digests of the latest tokens that it has signed or verified.
        self._genuine: dict[bytes, None] = {}

    @functools.cached_property
    def _keys(self) -> _Keys:
        # Imported with the first token, as the API server starts a tenth faster without.
        from cryptography.exceptions import UnsupportedAlgorithm
        from cryptography.hazmat.primitives import hashes, serialization
        from cryptography.hazmat.primitives.asymmetric import ec

        key = serialization.load_pem_private_key(self._key_pem, None)
        if not isinstance(key, ec.EllipticCurvePrivateKey) or key.curve.name != "secp256r1":
            raise UsageError("service account tokens require a P-256 key")
        try:
            # RFC 6979: the same seed then gives the same tokens in virtual time.
            algorithm = ec.ECDSA(hashes.SHA256(), deterministic_signing=True)
        except UnsupportedAlgorithm:  # before OpenSSL 3.2
            algorithm = ec.ECDSA(hashes.SHA256())
        public = key.public_key()
        point = public.public_bytes(
            serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
        )
        digest = hashlib.sha256(point).digest()
        # Upstream's tokens say no "typ".
        header = _encoded(dump_json({"alg": _METHOD, "kid": _encoded(digest).decode()}))
        return _Keys(key, public, algorithm, header)

    def issue(self, namespace: str, account: Object, spec: Object) -> Object:
        """The ``status`` of a TokenRequest.  StatusError 422 for a bad one, 404, 409."""
        seconds = spec.get("expirationSeconds") or DEFAULT_SECONDS
        if found := validate_token_lifetime(seconds, "spec.expirationSeconds"):
            raise errors.invalid("TokenRequest", "authentication.k8s.io", "", found)
        meta, now = account["metadata"], int(self._now())
        private: Object = {
            "namespace": namespace,
            "serviceaccount": {"name": meta["name"], "uid": meta["uid"]},
        }
        private |= self._bound(namespace, spec.get("boundObjectRef"))
        audiences, lasts = spec.get("audiences") or [ISSUER], seconds
        if seconds == KUBELET_SECONDS and "pod" in private and audiences == [ISSUER]:
            private["warnafter"], lasts = now + seconds, EXTENDED_SECONDS
        claims = {
            "aud": audiences,
            "exp": now + lasts,
            "iat": now,
            "iss": ISSUER,
            "jti": new_uid(self._rng),
            "kubernetes.io": private,
            "nbf": now,
            "sub": f"system:serviceaccount:{namespace}:{meta['name']}",
        }
        token = self._sign(claims)
        self._remember(hashlib.sha256(token.encode()).digest())
        return {"token": token, "expirationTimestamp": rfc3339(now + seconds)}

    def _remember(self, digest: bytes) -> None:
        if len(self._genuine) >= MAX_REMEMBERED:
            del self._genuine[next(iter(self._genuine))]
        self._genuine[digest] = None

    def _bound(self, namespace: str, reference: Object | None) -> Object:
        if not reference:
            return {}
        kind, name = str(reference.get("kind")), str(reference.get("name"))
        plural = _BINDABLE.get(kind)
        if plural is None:
            raise errors.bad_request(f"cannot bind token to object of type {kind}")
        found = self._peek(plural, "" if kind == "Node" else namespace, name)
        if found is None:
            raise errors.not_found(plural, "", name)
        uid = found["metadata"]["uid"]
        if reference.get("uid") not in (None, "", uid):
            text = (
                f"the UID in the bound object reference ({reference['uid']}) does not match the "
                f"UID in record. The object might have been deleted and then recreated"
            )
            raise errors.conflict(plural, "", name, text)
        return {kind.lower(): {"name": name, "uid": uid}}

    def _sign(self, claims: Object) -> str:
        """The claims in compact form: each pod has a token, and a library takes twice the time."""
        if not HAS_TLS:
            return self._with_hmac(_encoded(dump_json(claims))).decode()
        from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature

        keys = self._keys
        signed = b"%b.%b" % (keys.header, _encoded(dump_json(claims)))
        numbers = decode_dss_signature(keys.private.sign(signed, keys.algorithm))
        signature = b"".join(number.to_bytes(_NUMBER_BYTES) for number in numbers)
        return f"{signed.decode()}.{_encoded(signature).decode()}"

    def _with_hmac(self, payload: bytes) -> bytes:
        """Return a token that is signed with HS256, which needs only the standard library."""
        signed = b"%b.%b" % (_encoded(b'{"alg":"HS256"}'), payload)
        return b"%b.%b" % (signed, _encoded(hmac.digest(self._key_pem, signed, "sha256")))

    def user(self, token: bytes) -> UserInfo | None:
        """The user of a token; None if it is invalid, expired, or bound to a deleted object."""
        claims = self._claims(token)
        if claims is None or ISSUER not in claims.get("aud", ()):
            return None
        if not claims.get("nbf", 0) - 1 <= self._now() < claims.get("exp", 0):
            return None
        private = claims["kubernetes.io"]
        namespace, owner = private["namespace"], private["serviceaccount"]
        if not self._exists("serviceaccounts", namespace, owner):
            return None
        for kind, plural in _BINDABLE.items():
            bound = private.get(kind.lower())
            place = "" if kind == "Node" else namespace
            if bound is not None and not self._exists(plural, place, bound):
                return None
        return UserInfo(
            f"system:serviceaccount:{namespace}:{owner['name']}",
            ("system:serviceaccounts", f"system:serviceaccounts:{namespace}"),
        )

    def _exists(self, plural: str, namespace: str, reference: Object) -> bool:
        found = self._peek(plural, namespace, reference["name"])
        return found is not None and dig(found, "metadata", "uid") == reference["uid"]

    def _claims(self, token: bytes) -> Any:
        """The claims of a token that carries our signature, else None."""
        digest, payload = hashlib.sha256(token).digest(), _payload_of(token)
        if digest not in self._genuine:
            if not self._verify(token):
                return None
            self._remember(digest)
        return parse_json(base64.urlsafe_b64decode(payload + b"=="))

    def _verify(self, token: bytes) -> bool:
        if not HAS_TLS:
            return hmac.compare_digest(token, self._with_hmac(_payload_of(token)))
        from jwt import PyJWS, PyJWTError

        from podwire.emulator.base.jwt_keys import bound_key

        jws = PyJWS()
        key = bound_key(jws, self._keys.public, _METHOD)
        try:
            jws.decode(token, key, [_METHOD])
        except PyJWTError:
            return False
        return True


def _payload_of(token: bytes) -> bytes:
    return token.partition(b".")[2].partition(b".")[0]


def _encoded(data: bytes) -> bytes:
    """Base64 for URLs without padding."""
    return base64.urlsafe_b64encode(data).rstrip(b"=")
