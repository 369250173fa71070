"""Which pods are meant to connect to the API server."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.apps.reach.core.accounts import TOKEN_ACCOUNT, Accounts, Grant
from tests.support.reach.manifests import Object, obj

RBAC = "rbac.authorization.k8s.io/v1"
OWN = {"kind": "ServiceAccount", "name": "app"}
POD = {"serviceAccountName": "app"}


def binding(role: str, kind: str = "ClusterRole", *subjects: Object) -> Object:
    reference = {"kind": kind, "name": role}
    return obj(RBAC, "RoleBinding", role, "shop", roleRef=reference, subjects=[*subjects] or [OWN])


def grant(*objects: Object, **spec: Any) -> Grant | None:
    return Accounts(objects).grant_for("shop", POD | spec)


def test_an_account_is_bound_by_its_name_or_as_a_user() -> None:
    subjects = [
        {"kind": "ServiceAccount", "name": "default"},
        {"kind": "ServiceAccount", "name": "b", "namespace": "ops"},
        {"kind": "User", "name": "system:serviceaccount:dev:c"},
        {"kind": "Group", "name": "system:serviceaccount:dev:d"},
    ]
    accounts = Accounts([binding("view", "ClusterRole", *subjects)])
    assert accounts.grant_for("shop", {}) == Grant("ClusterRole view", is_certain=True)
    assert accounts.grant_for("ops", {"serviceAccount": "b"})
    assert accounts.grant_for("dev", {"serviceAccountName": "c"})
    assert not accounts.grant_for("dev", {"serviceAccountName": "d"})
    assert not accounts.grant_for("shop", {"serviceAccountName": "b"})


@pytest.mark.parametrize(
    ("of_account", "of_pod", "has_token"),
    [
        (None, None, True),
        (False, None, False),
        (False, True, True),
        (True, False, False),
        (None, False, False),
    ],
)
def test_the_pod_overrides_the_automount_of_its_account(
    of_account: bool | None, of_pod: bool | None, has_token: bool
) -> None:
    account = obj("v1", "ServiceAccount", "app", "shop", automountServiceAccountToken=of_account)
    assert bool(grant(account, binding("view"), automountServiceAccountToken=of_pod)) == has_token


def projected(**source: Object) -> Object:
    return {"projected": {"sources": [source]}}


@pytest.mark.parametrize(
    ("volume", "path", "has_token"),
    [
        (projected(serviceAccountToken={"path": "token"}), "/x", True),
        (projected(serviceAccountToken={"audience": "https://kubernetes.default.svc"}), "/x", True),
        (projected(serviceAccountToken={"audience": "vault"}), "/x", False),
        (projected(secret={"name": "own"}), "/x", True),
        ({"secret": {"secretName": "own"}}, "/x", True),
        ({"secret": {"secretName": "password"}}, "/x", False),
        ({"secret": {"secretName": "x"}}, "/var/run/secrets/kubernetes.io/serviceaccount/", True),
        ({"emptyDir": {}}, "/var/run/secrets/kubernetes.io/serviceaccount", False),
    ],
)
def test_a_mounted_token_counts(volume: Object, path: str, has_token: bool) -> None:
    secret = obj("v1", "Secret", "own", "shop")
    secret["metadata"]["annotations"] = {TOKEN_ACCOUNT: "app"}
    spec = {"automountServiceAccountToken": False, "volumes": [{"name": "v", **volume}]}
    containers = [{"volumeMounts": [{"name": "v", "mountPath": path}]}]
    assert bool(grant(secret, binding("view"), containers=containers, **spec)) == has_token
    assert not grant(secret, binding("view"), containers=[{}], **spec)


@pytest.mark.parametrize(
    ("rules", "is_for_a_client"),
    [
        ([{"resources": ["pods"], "verbs": ["get"]}], True),
        ([{"resources": ["tokenreviews"], "verbs": ["create"]}], True),
        ([], False),
        ([{"resources": ["podsecuritypolicies"], "verbs": ["*"]}], False),
        ([{"resources": ["*"], "verbs": ["use"]}], False),
        ([{"resources": ["nodes/metrics"], "verbs": ["get"]}], False),
        ([{"nonResourceURLs": ["/metrics"], "verbs": ["get"]}], False),
    ],
)
def test_a_role_counts_if_it_allows_requests(rules: list[Object], is_for_a_client: bool) -> None:
    role = obj(RBAC, "Role", "r", "shop", rules=rules)
    is_active = any(rule["verbs"] != ["get"] for rule in rules or ())
    expected = (
        Grant("Role r", is_certain=True, watches_or_writes=is_active) if is_for_a_client else None
    )
    assert grant(role, binding("r", "Role")) == expected


def test_a_role_without_known_rules_is_uncertain_and_yields_to_the_first_certain_one() -> None:
    unknown = binding("system:auth-delegator")
    aggregated = obj(RBAC, "ClusterRole", "all", aggregationRule={"clusterRoleSelectors": []})
    assert grant(unknown, binding("other")) == Grant(
        "ClusterRole system:auth-delegator", is_certain=False
    )
    assert grant(unknown, aggregated, binding("all"), binding("view")) == Grant(
        "ClusterRole all", is_certain=True
    )
    assert grant(binding("system:openshift:scc:anyuid")) is None
