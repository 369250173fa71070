"""The fields that are kept of Secrets and CustomResourceDefinitions."""

from __future__ import annotations

from typing import Any

from podwire.apps.reach.core.accounts import TOKEN_ACCOUNT, TOKEN_TYPE
from podwire.apps.reach.inputs.reader import read
from tests.support.reach.manifests import Object, deployment, obj


def definition(name: str, versions: int = 2, strategy: str = "Webhook", **service: Any) -> Object:
    client = {"service": {"namespace": "shop", "name": "hook"} | service}
    conversion = {"strategy": strategy, "webhook": {"clientConfig": client}}
    spec = {"versions": [{"name": f"v{n}"} for n in range(versions)], "conversion": conversion}
    return obj("apiextensions.k8s.io/v1", "CustomResourceDefinition", name, spec=spec)


def test_only_a_conversion_webhook_that_is_called_is_kept() -> None:
    skipped = [
        definition("single", versions=1),
        definition("unused", strategy="None"),
        definition("text", port="https"),
        definition("large", port=65536),
        definition("nowhere", namespace=None),
    ]
    inputs = read([definition("called", port=9443), *skipped])
    assert [each.object["metadata"]["name"] for each in inputs.documents] == ["called"]
    assert inputs.skipped_kinds == {"CustomResourceDefinition": len(skipped)}


def test_only_the_names_of_a_token_secret_are_kept() -> None:
    secrets = []
    for name, kind in (("token", TOKEN_TYPE), ("password", "Opaque")):
        secrets.append(obj("v1", "Secret", name, type=kind, stringData={"token": "private"}))
        secrets[-1]["metadata"]["annotations"] = {TOKEN_ACCOUNT: "app", "note": "private"}
    [kept] = read([deployment("web"), *secrets]).of_kind("Secret")
    assert kept["metadata"]["annotations"] == {TOKEN_ACCOUNT: "app"}
    assert "private" not in str(kept)
