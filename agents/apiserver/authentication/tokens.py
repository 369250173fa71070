"""Service account tokens: JSON Web Tokens that the API server signs and verifies.

``serviceaccounts/NAME/token`` issues them (``kubectl create token``, projected volumes), with the
claims of ``claims.py``.  Source: RFC 7515, RFC 7517, RFC 7518 section 3.4 (ES256).
"""

from __future__ import annotations

import base64
import functools
import hashlib
import hmac
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.apiserver.authentication import claims as token_claims
from podwire.agents.apiserver.authentication.claims import (
    GROUP,
    INVALIDATED,
    ISSUER,
    InvalidTokenError,
)
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.tls.support import HAS_TLS
from podwire.emulator.kube.apimachinery.lifecycle import new_uid
from podwire.emulator.kube.apimachinery.objects import dig, dump_json, parse_json
from podwire.emulator.kube.apimachinery.status import no_such_path
from podwire.emulator.kube.apimachinery.times import rfc3339

if TYPE_CHECKING:
    import random
    from collections.abc import Callable, Sequence

    from cryptography.hazmat.primitives.asymmetric import ec

    from podwire.agents.apiserver.config import UserInfo
    from podwire.agents.apiserver.proxy.routes import CoreObjects
    from podwire.emulator.kube.apimachinery.objects import Object

# Tokens whose signature is not verified again, which would cost more than most requests.
MAX_REMEMBERED: Final = 4096
_METHOD: Final = "ES256"
# The size of each of a signature's two numbers, and of each coordinate of the public key.
_NUMBER_BYTES: Final = 32


class _Keys(NamedTuple):
    private: ec.EllipticCurvePrivateKey
    public: ec.EllipticCurvePublicKey
    algorithm: ec.ECDSA
    identifier: str
    # The first part of each token.
    header: bytes


class ServiceAccountTokens:
    """Issues and verifies tokens; ``now`` returns Unix seconds."""

    def __init__(
        self, key_pem: bytes, objects: CoreObjects, now: Callable[[], float], rng: random.Random
    ) -> None:
        """``key_pem`` is a P-256 key, or any secret without TLS; UsageError at its first use."""
        self._key_pem = key_pem
        self._objects, self._now, self._rng = objects, now, rng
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
        identifier = _encoded(hashlib.sha256(point).digest()).decode()
        # Upstream's tokens say no "typ".
        header = _encoded(dump_json({"alg": _METHOD, "kid": identifier}))
        return _Keys(key, public, algorithm, identifier, header)

    def issue(self, request: Object, account: Object) -> Object:
        """Return the response to a TokenRequest; StatusError 400, 404, 409 or 422."""
        spec, now = token_claims.accepted_spec(request, account), int(self._now())
        peek, identifier = self._objects.peek, new_uid(self._rng)
        token = self._sign(token_claims.new_claims(spec, account, peek, now, identifier))
        self._remember(hashlib.sha256(token.encode()).digest())
        metadata = {key: account["metadata"][key] for key in ("name", "namespace", "uid")}
        metadata["creationTimestamp"] = rfc3339(now)
        expiry = rfc3339(now + spec["expirationSeconds"])
        return {
            "kind": "TokenRequest",
            "apiVersion": f"{GROUP}/v1",
            "metadata": (request.get("metadata") or {}) | metadata,
            "spec": spec,
            "status": {"token": token, "expirationTimestamp": expiry},
        }

    def openid_document(self, address: str, name: str) -> tuple[Object, str]:
        """Return ``jwks`` or ``openid-configuration`` and its media type; 404 without TLS."""
        if not HAS_TLS:
            raise no_such_path()
        if name != "jwks":
            return {
                "issuer": ISSUER,
                "jwks_uri": f"https://{address}/openid/v1/jwks",
                "response_types_supported": ["id_token"],
                "subject_types_supported": ["public"],
                "id_token_signing_alg_values_supported": [_METHOD],
            }, "application/json"
        point = self._keys.public.public_numbers()
        x, y = (_encoded(each.to_bytes(_NUMBER_BYTES)).decode() for each in (point.x, point.y))
        key = {"use": "sig", "kty": "EC", "kid": self._keys.identifier, "crv": "P-256"}
        return {"keys": [key | {"alg": _METHOD, "x": x, "y": y}]}, "application/jwk-set+json"

    def _remember(self, digest: bytes) -> None:
        if len(self._genuine) >= MAX_REMEMBERED:
            del self._genuine[next(iter(self._genuine))]
        self._genuine[digest] = None

    def _sign(self, claims: Object) -> str:
        """Return the claims as a signed token.

        Each pod needs a token, and a JWT library would take twice the time.
        """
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

    def verify(self, token: bytes, wanted: Sequence[str]) -> tuple[UserInfo, list[str]]:
        """Return a token's user, and which wanted audiences it has; raises InvalidTokenError."""
        claims = self._claims(token)
        audiences = token_claims.accepted_audiences(claims, wanted, self._objects.peek, self._now())
        if token_claims.needs_secret(claims):
            place = (claims["kubernetes.io"]["namespace"], base64.b64encode(token).decode())
            if not any(
                (dig(each, "metadata", "namespace"), dig(each, "data", "token")) == place
                for each in self._objects.all("secrets")
            ):
                raise InvalidTokenError(INVALIDATED)
        return token_claims.user_of(claims), audiences

    def _claims(self, token: bytes) -> Any:
        """The claims of a token that carries our signature; raises InvalidTokenError."""
        digest, payload = hashlib.sha256(token).digest(), _payload_of(token)
        if digest not in self._genuine:
            if not self._is_signed(token):
                raise InvalidTokenError
            self._remember(digest)
        return parse_json(base64.urlsafe_b64decode(payload + b"=="))

    def _is_signed(self, token: bytes) -> bool:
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
