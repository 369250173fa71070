"""JSON Web Tokens as auth tokens: ``--auth-token jwt,sign-method=…,pub-key=…,priv-key=…,ttl=…``.

A token contains the user and the auth revision at which it was issued, so that any change of users
or roles invalidates it.  Sources: etcd server/auth/{jwt,options}.go, RFC 7515, RFC 7518.
"""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any, Final, TypeGuard

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
from jwt import InvalidKeyError, PyJWS, PyJWTError
from jwt.algorithms import HMACAlgorithm

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.durations import parse_duration_s
from podwire.emulator.base.jwt_keys import bound_key
from podwire.etcd.core.auth import AuthInfo
from podwire.etcd.core.auth_tokens import DEFAULT_TTL_S
from podwire.etcd.core.errors import Code, EtcdError

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

_METHOD: Final = re.compile(r"(HS|RS|PS|ES)(256|384|512)|EdDSA")
# Larger tokens cannot be ours.
MAX_TOKEN_BYTES = 8192


class _SharedSecret(HMACAlgorithm):
    """HMAC with any file as the secret, like etcd: PyJWT rejects PEM files and short secrets."""

    def prepare_key(self, key: str | bytes) -> bytes:
        return key.encode() if isinstance(key, str) else key

    def check_key_length(self, key: bytes) -> None:
        return None


class _Signer:
    """One signing method with its keys; without a private key it can only verify."""

    def __init__(self, method: str, public: bytes, private: bytes) -> None:
        if _METHOD.fullmatch(method) is None:
            raise UsageError(f"--auth-token: sign-method {method!r} is unknown; use e.g. RS256")
        self._method = method
        self._jws = PyJWS(algorithms=[method])
        self._private: Any = None
        self._public: Any = None
        if method.startswith("HS"):
            if not private:
                raise UsageError(f"--auth-token: {method} needs priv-key=FILE, the shared secret")
            self._private = self._public = private
            default: Any = self._jws.get_algorithm_by_name(method)
            self._jws.unregister_algorithm(method)
            self._jws.register_algorithm(method, _SharedSecret(default.hash_alg))
            return
        if not public and not private:
            raise UsageError(f"--auth-token: {method} needs priv-key=FILE or pub-key=FILE")
        try:
            if private:
                self._private = serialization.load_pem_private_key(private, None)
            self._public = _load_public(public) if public else self._private.public_key()
        except (ValueError, TypeError) as error:
            raise UsageError(f"--auth-token: keys of {method}: {error}") from None
        if not self._is_usable(self._public):
            raise UsageError(f"--auth-token: the key type does not match {method}")
        if self._private is not None and self._private.public_key() != self._public:
            raise UsageError("--auth-token: pub-key and priv-key do not match")

    def _is_usable(self, key: Any) -> bool:
        try:
            self._jws.get_algorithm_by_name(self._method).prepare_key(key)
        except InvalidKeyError, TypeError:
            return False
        # Go's EdDSA does not support Ed448.
        return self._method != "EdDSA" or isinstance(key, Ed25519PublicKey)

    @property
    def can_sign(self) -> bool:
        return self._private is not None

    def sign(self, payload: bytes) -> str:
        """Return the payload as a signed token."""
        key = bound_key(self._jws, self._private, self._method)
        return self._jws.encode(payload, key, self._method)

    def verify(self, token: str) -> bytes | None:
        """Return the payload of a token with a valid signature, else None."""
        key = bound_key(self._jws, self._public, self._method)
        try:
            payload: bytes = self._jws.decode(token, key, [self._method])
        except PyJWTError, UnicodeEncodeError:
            return None
        return payload


def _load_public(data: bytes) -> object:
    if b"CERTIFICATE" in data:
        return x509.load_pem_x509_certificate(data).public_key()
    return serialization.load_pem_public_key(data)


class JwtTokens:
    """A stateless TokenProvider; ``wall_time`` returns Unix time in seconds."""

    def __init__(self, signer: _Signer, ttl_s: float, wall_time: Callable[[], float]) -> None:
        self._signer = signer
        self._ttl_s = ttl_s
        self._wall_time = wall_time

    @classmethod
    def from_options(cls, options: Mapping[str, str], wall_time: Callable[[], float]) -> JwtTokens:
        """Parse the options of ``--auth-token jwt,…``; UsageError for invalid ones."""
        ttl_s = parse_duration_s(options["ttl"]) if options.get("ttl") else DEFAULT_TTL_S
        if ttl_s is None or ttl_s <= 0:
            raise UsageError(
                f"--auth-token: ttl {options['ttl']!r}: expected a duration such as 10m"
            )
        keys = []
        for option in ("pub-key", "priv-key"):
            path = options.get(option, "")
            try:
                with open(path or "/dev/null", "rb") as file:
                    keys.append(file.read())
            except OSError as error:
                raise UsageError(f"--auth-token: {option} {path}: {error.strerror}") from None
        return cls(_Signer(options.get("sign-method", ""), *keys), ttl_s, wall_time)

    def assign(self, username: str, revision: int, index: int, *, now: float) -> str:
        """See TokenProvider; EtcdError without a private key."""
        if not self._signer.can_sign:
            # etcd returns this internal error, too.
            raise EtcdError(Code.UNKNOWN, "auth: token signing attempted with verify-only key")
        expiry = int(self._wall_time() + self._ttl_s)
        claims = {"exp": expiry, "revision": revision, "username": username}
        return self._signer.sign(json.dumps(claims, separators=(",", ":")).encode())

    def info(self, token: str, revision: int, *, now: float) -> AuthInfo | None:
        """See TokenProvider; the revision is the token's own."""
        if len(token) > MAX_TOKEN_BYTES:
            return None
        try:
            claims = json.loads(self._signer.verify(token) or b"null")
        except ValueError, RecursionError:
            return None
        if not isinstance(claims, dict):
            return None
        expiry, auth_revision, username = (
            claims.get(name) for name in ("exp", "revision", "username")
        )
        if expiry is not None and (not _is_number(expiry) or self._wall_time() >= expiry):
            return None
        if not _is_number(auth_revision) or not isinstance(username, str):
            return None
        return AuthInfo(username, int(auth_revision))

    def invalidate(self, username: str) -> None:
        """Nothing to do: the new auth revision invalidates the tokens."""

    def clear(self) -> None:
        """Nothing to do: no tokens are stored."""


def _is_number(value: object) -> TypeGuard[float]:
    return isinstance(value, int | float) and not isinstance(value, bool) and abs(value) < 2**63
