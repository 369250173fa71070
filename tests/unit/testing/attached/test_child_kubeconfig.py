"""Which contexts of a test's kubeconfig lead to the proxy."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.emulator.kube.client.config import KubeConfig
from podwire.testing.attached.child_kubeconfig import Redirection, redirect

ADMIN = KubeConfig("https://own.test", token="admin")


def document(**contexts: tuple[str, dict[str, str]]) -> dict[str, Any]:
    """Return a kubeconfig with a server and a user for each context."""
    items = contexts.items()
    return {
        "clusters": [{"name": name, "cluster": {"server": each[0]}} for name, each in items],
        "users": [{"name": name, "user": each[1]} for name, each in items],
        "contexts": [
            {"name": name, "context": {"cluster": name, "user": name, "namespace": "shop"}}
            for name in contexts
        ],
        "current-context": next(iter(contexts)),
    }


OWN = (ADMIN.server, {"token": "admin"})
OTHER = ("https://other.test", {"token": "secret"})
PROXY = document(proxy=("https://proxy.test", {"token": "proxy"}))


def redirected(original: dict[str, Any]) -> Redirection | None:
    return redirect(original, "c", ADMIN, PROXY, is_one_file=True)


@pytest.mark.parametrize(
    "original",
    [
        document(c=OWN),
        document(**{"kind-c": ("https://published.test", OWN[1])}),
        redirected(document(c=OWN)).document,
    ],
    ids=["own", "kind", "of an attached parent"],
)
def test_a_file_with_only_the_cluster_is_replaced(original: dict[str, Any]) -> None:
    found = redirected(original)
    assert found.is_complete
    want = KubeConfig("https://proxy.test", token="proxy", namespace="shop")
    assert KubeConfig.from_dict(found.document) == want


@pytest.mark.parametrize(
    "context",
    [
        OTHER,
        (OTHER[0], OWN[1]),
        (ADMIN.server, {"token": "another user's"}),
        (ADMIN.server, {"token": "admin", "as": "another user"}),
        (ADMIN.server, {}),
    ],
)
def test_other_clusters_and_users_are_left_alone(context: tuple[str, dict[str, str]]) -> None:
    assert redirected(document(c=context)) is None


def test_another_cluster_stays_selected_and_is_not_copied() -> None:
    found = redirected(document(other=OTHER, c=OWN))
    assert not found.is_complete
    assert found.document["current-context"] == "other"
    assert "secret" not in str(found.document)
    assert KubeConfig.from_dict(found.document, "c").server == "https://proxy.test"
