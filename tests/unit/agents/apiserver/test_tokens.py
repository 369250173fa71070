"""Service account tokens: their claims and their expiry."""

from __future__ import annotations

import base64
import json
import random
from typing import TYPE_CHECKING, Any

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from podwire.agents.apiserver.authentication.authenticator import Authenticator
from podwire.agents.apiserver.authentication.tokens import ServiceAccountTokens
from podwire.agents.apiserver.rbac.component_tokens import ComponentTokens
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.status import StatusError
from podwire.emulator.kube.apimachinery.times import parse_rfc3339, rfc3339

if TYPE_CHECKING:
    from podwire.agents.apiserver.config import UserInfo

ACCOUNT = {"metadata": {"name": "bot", "namespace": "ns", "uid": "u1"}}
POD = {
    "metadata": {"name": "p", "namespace": "ns", "uid": "u2"},
    "spec": {"serviceAccountName": "bot"},
}


def pem(key: Any) -> bytes:
    data: bytes = key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    )
    return data


class TokenHarness:
    def __init__(self) -> None:
        self.now = 1_000_000.0
        self.objects: dict[tuple[str, str, str], Any] = {
            ("serviceaccounts", "ns", "bot"): ACCOUNT,
            ("pods", "ns", "p"): POD,
        }
        self.tokens = ServiceAccountTokens(
            pem(ec.generate_private_key(ec.SECP256R1())),
            self,
            lambda: self.now,
            random.Random(1),
        )

    def peek(self, plural: str, namespace: str, name: str) -> Any:
        return self.objects.get((plural, namespace, name))

    def all(self, plural: str) -> list[Any]:
        return [obj for key, obj in self.objects.items() if key[0] == plural]

    def issue(self, **spec: Any) -> bytes:
        text: str = self.tokens.issue({"spec": spec}, ACCOUNT)["status"]["token"]
        return text.encode()

    def user(self, token: bytes) -> UserInfo | None:
        return Authenticator({}, ComponentTokens(""), self.tokens).user_of(token)


def test_a_token_identifies_its_bearer_until_it_expires() -> None:
    world = TokenHarness()
    token = world.issue()
    head, claims = (
        json.loads(base64.urlsafe_b64decode(part + b"=" * (-len(part) % 4)))
        for part in token.split(b".")[:2]
    )
    assert head["alg"] == "ES256"
    assert head.keys() == {"alg", "kid"}
    assert claims["sub"] == "system:serviceaccount:ns:bot"
    assert claims["exp"] == claims["iat"] + 3600
    user = world.user(token)
    assert user is not None
    assert user.name == "system:serviceaccount:ns:bot"
    assert user.groups == (
        "system:serviceaccounts",
        "system:serviceaccounts:ns",
        "system:authenticated",
    )
    world.now += 3600
    assert world.user(token) is None


def test_a_token_is_invalid_once_its_pod_or_account_is_deleted() -> None:
    world = TokenHarness()
    bound = world.issue(boundObjectRef={"kind": "Pod", "name": "p", "uid": "u2"})
    assert world.user(bound) is not None
    del world.objects["pods", "ns", "p"]
    assert world.user(bound) is None
    free = world.issue()
    world.objects["serviceaccounts", "ns", "bot"] = {"metadata": {"uid": "another"}}
    assert world.user(free) is None


def test_forged_foreign_and_broken_tokens_authenticate_no_user() -> None:
    world, other = TokenHarness(), TokenHarness()
    token = world.issue()
    head, body, signature = token.split(b".")
    forged = base64.urlsafe_b64encode(b'{"aud":["x"]}').rstrip(b"=")
    for bad in (
        b"",
        b"..",
        b"a.b.c",
        b"\xff.\xff.\xff",
        head + b"." + forged + b"." + signature,
        head + b"." + body + b".",
        other.issue(),
        world.issue(audiences=["somebody-else"]),
    ):
        assert world.user(bad) is None


def test_invalid_requests_are_reported() -> None:
    world = TokenHarness()
    with pytest.raises(StatusError, match="less than 10 minutes"):
        world.issue(expirationSeconds=60)
    with pytest.raises(StatusError, match='pods "gone" not found'):
        world.issue(boundObjectRef={"kind": "Pod", "name": "gone"})
    key = pem(ec.generate_private_key(ec.SECP384R1()))
    tokens = ServiceAccountTokens(key, world, lambda: 0.0, random.Random(1))
    with pytest.raises(UsageError, match="P-256"):
        tokens.verify(b"a.b.c", ())


def test_a_kubelet_token_is_valid_for_a_year() -> None:
    """Old programs read their token only once; the response still gives the refresh time."""
    world = TokenHarness()
    reference = {"kind": "Pod", "apiVersion": "v1", "name": "p", "uid": "u2"}
    spec = {"expirationSeconds": 3607, "boundObjectRef": reference}
    status = world.tokens.issue({"spec": spec}, ACCOUNT)["status"]
    assert parse_rfc3339(status["expirationTimestamp"]) == world.now + 3607
    token = status["token"].encode()
    world.now += 360 * 24 * 3600
    assert world.user(token) is not None
    world.now += 6 * 24 * 3600
    assert world.user(token) is None


def test_a_token_outlasts_the_deletion_time_of_its_pod_by_a_minute() -> None:
    world = TokenHarness()
    token = world.issue(boundObjectRef={"kind": "Pod", "name": "p"})
    metadata = {"uid": "u2", "deletionTimestamp": rfc3339(world.now)}
    world.objects["pods", "ns", "p"] = {"metadata": metadata}
    world.now += 60
    assert world.user(token) is not None
    world.now += 1
    assert world.user(token) is None


def test_a_stored_unbound_token_is_valid_only_while_a_secret_holds_it() -> None:
    world = TokenHarness()
    requested = world.issue(expirationSeconds=2**32)
    claims = json.loads(base64.urlsafe_b64decode(requested.split(b".")[1] + b"=="))
    stored = world.tokens._sign(claims | {"exp": claims["iat"] + 2**32}).encode()
    data = {"token": base64.b64encode(stored).decode()}
    world.objects["secrets", "ns", "s"] = {"metadata": {"namespace": "ns"}, "data": data}
    assert world.user(stored) is not None
    del world.objects["secrets", "ns", "s"]
    assert world.user(stored) is None
    assert world.user(requested) is not None
