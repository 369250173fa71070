"""Secrets with the tokens of service accounts, as values."""

from __future__ import annotations

import base64
from typing import Any

from podwire.agents.controllers.serviceaccounttoken.core import (
    ACCOUNT_NAME,
    ACCOUNT_UID,
    lacking_token,
    plan_secrets,
)
from podwire.agents.controllers.shared.core.actions import Create, Delete, Patch, Plan

Object = dict[str, Any]
ACCOUNT: Object = {"metadata": {"name": "default", "namespace": "ns", "uid": "u1"}}


def secret(name: str, **data: str) -> Object:
    annotations = {ACCOUNT_NAME: "default", ACCOUNT_UID: "u1"}
    meta = {"name": name, "namespace": "ns", "uid": f"uid-{name}", "annotations": annotations}
    return {"metadata": meta, "data": data}


def plan(account: Object | None, *secrets: Object, makes_secrets: bool) -> Plan:
    return plan_secrets(
        account,
        secrets,
        makes_secrets=makes_secrets,
        new_name="default-token-abcde",
        tokens={each["metadata"]["name"]: "t" for each in lacking_token(account, secrets)},
        ca_pem="ca",
    )


def test_the_old_profile_creates_a_token_secret_for_every_account() -> None:
    (create,) = plan(ACCOUNT, makes_secrets=True).actions
    assert isinstance(create, Create)
    fill, refer = plan(ACCOUNT, create.obj, makes_secrets=True).actions
    assert isinstance(fill, Patch)
    assert isinstance(refer, Patch)
    assert base64.b64decode(fill.body["data"]["token"]) == b"t"
    assert refer.body == {"secrets": [{"name": "default-token-abcde"}]}
    known = secret("default-token-abcde", token="dA==")
    account = ACCOUNT | {"secrets": [{"name": "default-token-abcde"}]}
    assert plan(account, known, makes_secrets=True).actions == ()


def test_the_modern_profile_fills_only_user_created_secrets() -> None:
    assert plan(ACCOUNT, makes_secrets=False).actions == ()
    (fill,) = plan(ACCOUNT, secret("mine"), makes_secrets=False).actions
    assert isinstance(fill, Patch)
    assert {*fill.body["data"]} == {"ca.crt", "namespace", "token"}


def test_secrets_are_deleted_with_their_account() -> None:
    (gone,) = plan(None, secret("default-token-abcde", token="dA=="), makes_secrets=True).actions
    assert isinstance(gone, Delete)
    assert (gone.name, gone.uid) == ("default-token-abcde", "uid-default-token-abcde")


def test_the_secret_of_an_earlier_account_of_the_same_name_is_deleted() -> None:
    account = {"metadata": ACCOUNT["metadata"] | {"uid": "u2"}}
    (gone,) = plan(account, secret("old"), makes_secrets=False).actions
    assert isinstance(gone, Delete)
    assert gone.name == "old"
