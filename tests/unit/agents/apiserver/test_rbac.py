"""RBAC: authorization, impersonation and escalation prevention."""

from __future__ import annotations

from typing import Any

import pytest
from multidict import MultiDict

from podwire.agents.apiserver.config import UserInfo
from podwire.agents.apiserver.rbac.component_tokens import ComponentTokens, component_token
from podwire.agents.apiserver.rbac.core.attributes import Attributes, attributes_of, forbidden_error
from podwire.agents.apiserver.rbac.core.defaults import (
    AUTOUPDATE,
    default_objects,
    repaired,
)
from podwire.agents.apiserver.rbac.core.impersonation import impersonation
from podwire.agents.apiserver.rbac.core.nodes import (
    NodePods,
    decide_for_node,
    foreign,
    foreign_creation,
    node_of,
)
from podwire.agents.apiserver.rbac.core.policy import Policy
from podwire.agents.apiserver.rbac.core.writes import check_write
from podwire.emulator.kube.apimachinery.routes import route_of
from podwire.emulator.kube.apimachinery.status import StatusError

Obj = dict[str, Any]
GROUP = "rbac.authorization.k8s.io"
JANE = UserInfo("jane", ("dev", "system:authenticated"))


def role(name: str, *rules: Obj, namespace: str = "") -> Obj:
    return {"metadata": {"name": name, "namespace": namespace}, "rules": [*rules]}


def rule(verbs: str, resources: str, group: str = "", **more: Any) -> Obj:
    return {
        "verbs": verbs.split(), "apiGroups": [group], "resources": resources.split(), **more,
    }  # fmt: skip


def binding(name: str, to: str, *subjects: Obj, namespace: str = "", kind: str = "") -> Obj:
    kind = kind or ("Role" if namespace else "ClusterRole")
    return {
        "metadata": {"name": name, "namespace": namespace},
        "roleRef": {"kind": kind, "name": to},
        "subjects": [*subjects],
    }


def user(name: str) -> Obj:
    return {"kind": "User", "name": name}


def policy_of(*objects: Obj) -> Policy:
    policy = Policy()
    for obj in objects:
        (policy.put_binding if "roleRef" in obj else policy.put_role)(obj)
    return policy


@pytest.mark.parametrize(
    ("method", "path", "said"),
    [
        ("GET", "/", 'get path "/"'),
        ("GET", "/api/v1", 'get path "/api/v1"'),
        ("POST", "/apis/apps/v1", 'post path "/apis/apps/v1"'),
        ("GET", "/api/v1/pods", "list pods.  "),
        ("GET", "/api/v1/pods?watch=true", "watch pods.  "),
        ("GET", "/api/v1/pods?watch=True", "watch pods.  "),
        ("GET", "/api/v1/pods?watch=False", "list pods.  "),
        ("GET", "/api/v1/pods?fieldSelector=spec.nodeName=n,metadata.name=a", "list pods. a "),
        ("HEAD", "/api/v1/namespaces/red/pods/a", "get pods. a red"),
        ("DELETE", "/api/v1/namespaces/red/pods", "deletecollection pods.  red"),
        ("GET", "/api/v1/namespaces/red", "get namespaces. red red"),
        ("PUT", "/api/v1/namespaces/red/finalize", "update namespaces/finalize. red red"),
        ("GET", "/api/v1/namespaces/red/pods/a/proxy/status", "get pods/proxy. a red"),
        ("POST", "/api/v1/namespaces/red/pods/a/exec", "create pods/exec. a red"),
        ("PATCH", "/apis/apps/v1/namespaces/red/deployments/web", "patch deployments.apps web red"),
        ("GET", "/api/v1/proxy/namespaces/red/services/web/x", "proxy services. web red"),
        ("GET", "/api/v1/watch/pods", "watch pods.  "),
    ],
)
def test_request_attributes(method: str, path: str, said: str) -> None:
    path, _, text = path.partition("?")
    query = dict(term.split("=", 1) for term in filter(None, text.split("&")))
    found = attributes_of(method, path, route_of(method, path, MultiDict(query)))
    if found.path:
        assert found.what == said
    else:
        about = f"{found.full_resource}.{found.group} {found.name} {found.namespace}"
        assert f"{found.verb} {about}" == said


def test_forbidden_errors_match_upstream_messages() -> None:
    asked = Attributes("get", "apps", "deployments", "scale", "web", "red")
    error = forbidden_error(JANE, asked, "RBAC: x")
    assert error.message == (
        'deployments.apps "web" is forbidden: User "jane" cannot get resource "deployments/scale" '
        'in API group "apps" in the namespace "red": RBAC: x'
    )
    assert error.details == {"name": "web", "group": "apps", "kind": "deployments"}
    path = forbidden_error(UserInfo("<b>"), Attributes("get", path="/metrics"))
    assert path.message == 'forbidden: User "&lt;b&gt;" cannot get path "/metrics"'


def test_a_decision_names_its_binding_or_the_role_that_is_missing() -> None:
    account = {"kind": "ServiceAccount", "name": "bot"}
    policy = policy_of(
        role("pods", rule("get", "pods")),
        role("all", rule("*", "*", "*"), namespace="red"),
        binding("b", "pods", {"kind": "Group", "name": "dev"}, user("jane")),
        binding("c", "all", account, namespace="red"),
        binding("d", "gone", user("jane"), namespace="red"),
        binding("e", "lost", user("jane")),
    )
    got = policy.decide(JANE, Attributes("get", "", "pods", namespace="blue"))
    assert got == (
        True, 'RBAC: allowed by ClusterRoleBinding "b" of ClusterRole "pods" to Group "dev"',
    )  # fmt: skip
    bot = UserInfo("system:serviceaccount:red:bot")
    assert policy.decide(bot, Attributes("get", "", "secrets", namespace="red")) == (
        True, 'RBAC: allowed by RoleBinding "c/red" of Role "all" to ServiceAccount "bot/red"',
    )  # fmt: skip
    assert not policy.decide(bot, Attributes("get", "", "secrets", namespace="blue")).allowed
    lost = f'clusterrole.{GROUP} "lost" not found'
    assert policy.decide(JANE, Attributes("list", "", "pods")) == (False, f"RBAC: {lost}")
    both = f'RBAC: [{lost}, role.{GROUP} "gone" not found]'
    assert policy.decide(JANE, Attributes("list", "", "pods", namespace="red")) == (False, both)


def test_a_user_cannot_grant_permissions_they_do_not_hold() -> None:
    policy = policy_of(
        role("own", rule("get list", "pods"), rule("create", "roles", GROUP), namespace="red"),
        binding("own", "own", user("jane"), namespace="red"),
        role("reader", rule("get", "pods")),
        role("writer", rule("get update", "pods secrets")),
    )
    check_write(policy, JANE, "roles", role("r", rule("list", "pods"), namespace="red"), None)
    new = role("r", rule("get watch delete", "pods"), namespace="red")
    with pytest.raises(StatusError) as refused:
        check_write(policy, JANE, "roles", new, None)
    assert str(refused.value) == (
        f'roles.{GROUP} "r" is forbidden: user "jane" (groups=["dev" "system:authenticated"]) is '
        "attempting to grant RBAC permissions not currently held:\n"
        '{APIGroups:[""], Resources:["pods"], Verbs:["watch" "delete"]}'
    )
    masters = UserInfo("root", ("system:masters",))
    check_write(policy, masters, "roles", new, None)
    # Only finalizers differ: nothing is granted.
    check_write(policy, JANE, "roles", new, {**new, "metadata": {**new["metadata"]}})

    def bind(to: str, old: Obj | None = None) -> None:
        wanted = binding("b", to, user("bob"), namespace="red", kind="ClusterRole")
        check_write(policy, JANE, "rolebindings", wanted, old)

    bind("reader")
    with pytest.raises(StatusError, match="not currently held"):
        bind("writer")
    with pytest.raises(StatusError, match=f'clusterroles.{GROUP} "none" not found'):
        bind("none")
    policy.put_role(
        role("own", rule("bind", "clusterroles", GROUP, resourceNames=["writer"]), namespace="red")
    )
    bind("writer")


def test_an_aggregation_rule_needs_cluster_admin_and_escalate_allows_any_rule() -> None:
    policy = policy_of(role("r", rule("*", "clusterroles", GROUP)), binding("r", "r", user("jane")))
    gathering = role("new") | {"aggregationRule": {"clusterRoleSelectors": [{}]}}
    check_write(policy, JANE, "clusterroles", gathering, None)
    policy.put_role(role("r", rule("create update", "clusterroles", GROUP)))
    with pytest.raises(StatusError, match="must have cluster-admin privileges"):
        check_write(policy, JANE, "clusterroles", gathering, None)


def test_impersonation_needs_permission_for_each_attribute() -> None:
    assert impersonation([("Accept", "*/*")]) is None
    wanted = impersonation(
        [("Impersonate-User", "bob"), ("Impersonate-Group", "dev"), ("Impersonate-Group", "ops"),
         ("Impersonate-Uid", "7"), ("Impersonate-Extra-Acme.com%2fteam", "red")]
    )  # fmt: skip
    assert wanted is not None
    groups = ("dev", "ops", "system:authenticated")
    assert wanted.user == UserInfo("bob", groups, "7", (("acme.com/team", ("red",)),))
    assert [(need.full_resource, need.group, need.name) for need in wanted.needs] == [
        ("users", "", "bob"), ("groups", "", "dev"), ("groups", "", "ops"),
        ("userextras/acme.com/team", "authentication.k8s.io", "red"),
        ("uids", "authentication.k8s.io", "7"),
    ]  # fmt: skip
    account = impersonation([("Impersonate-User", "system:serviceaccount:red:bot")])
    assert account is not None
    assert account.user.groups == (
        "system:serviceaccounts", "system:serviceaccounts:red", "system:authenticated",
    )  # fmt: skip
    assert account.needs == (Attributes("impersonate", "", "serviceaccounts", "", "bot", "red"),)
    nobody = impersonation([("Impersonate-User", "system:anonymous")])
    assert nobody is not None
    assert nobody.user.groups == ("system:unauthenticated",)
    with pytest.raises(StatusError, match="without a user"):
        impersonation([("Impersonate-Group", "dev")])


def test_a_kubelet_reads_what_its_own_pods_need() -> None:
    pods = NodePods()
    spec: Obj = {
        "nodeName": "n1",
        "serviceAccountName": "bot",
        "volumes": [{"name": "v", "projected": {"sources": [{"configMap": {"name": "ca"}}]}}],
        "containers": [{"env": [{"valueFrom": {"secretKeyRef": {"name": "key"}}}]}],
    }
    pods.put({"metadata": {"name": "p", "namespace": "red"}, "spec": spec})

    def may(node: str, verb: str, resource: str, name: str = "", **more: str) -> str | bool:
        group = {"leases": "coordination.k8s.io"}.get(resource, "")
        main, _, subresource = resource.partition("/")
        more = {"namespace": "red"} | more
        asked = Attributes(verb, group, main, subresource, name, **more)
        return (decision := decide_for_node(node, asked, pods)).allowed or decision.reason

    unrelated = "no relationship found between node 'n2' and this object"
    for resource, name in (("secrets", "key"), ("configmaps", "ca"), ("pods", "p")):
        assert may("n1", "get", resource, name) is True
        assert may("n2", "get", resource, name) == unrelated
        assert may("n1", "get", resource, name, namespace="blue") is not True
    assert may("n1", "create", "serviceaccounts/token", "bot") is True
    assert may("n1", "create", "serviceaccounts/token", "default") is not True
    assert may("n1", "update", "secrets", "key") == "can only read resources of this type"
    assert may("n1", "list", "pods", fields="spec.nodeName=n1") is True
    assert may("n1", "list", "pods", fields="spec.nodeName=n2") is not True
    assert may("n1", "watch", "nodes", "n1", namespace="") is True
    assert may("n1", "list", "nodes", namespace="") == (
        "node 'n1' cannot read all nodes, only its own Node object"
    )
    assert may("n1", "patch", "leases", "n1", namespace="kube-node-lease") is True
    assert may("n1", "patch", "leases", "n2", namespace="kube-node-lease") is not True
    assert may("n1", "delete", "deployments", "web") == ""
    status = Attributes("patch", "", "pods", "status", "p", "red")
    assert foreign("n1", status, pods) == ""
    assert foreign("n2", status, pods) == (
        'node "n2" can only update pod status for pods with spec.nodeName set to itself'
    )
    other = Attributes("patch", "", "nodes", "status", "n1")
    assert foreign("n2", other, pods) == 'node "n2" is not allowed to modify node "n1"'
    pods.drop("red", "p")
    assert foreign("n2", status, pods) == ""
    assert foreign_creation("n1", {"kind": "Node", "metadata": {"name": "n1"}}) == ""
    assert foreign_creation("n2", {"kind": "Node", "metadata": {"name": "n1"}}) != ""
    assert "can only create mirror pods" in foreign_creation("n1", {"kind": "Pod"})
    assert may("n1", "get", "secrets", "key") is not True


def test_component_tokens_name_their_users() -> None:
    tokens = ComponentTokens("key")
    node = tokens.user(component_token("key", "system:node:n1").encode())
    assert node == UserInfo("system:node:n1", ("system:nodes",))
    assert node_of(node) == "n1"
    assert node_of(UserInfo("x", ("system:nodes",))) == ""
    assert node_of(JANE) is None
    account = tokens.user(component_token("key", "system:serviceaccount:kube-system:cni").encode())
    assert account is not None
    assert account.groups == ("system:serviceaccounts", "system:serviceaccounts:kube-system")
    for wrong in (component_token("other", "system:node:n1"), "component.", "component.x.y", "x"):
        assert tokens.user(wrong.encode()) is None
    assert ComponentTokens("").user(component_token("", "x").encode()) is None


def test_default_roles_are_restored_but_additions_are_kept() -> None:
    roles = {
        obj["metadata"]["name"]: obj for obj in default_objects() if obj["kind"] == "ClusterRole"
    }
    bindings = {
        obj["metadata"]["name"]: obj
        for obj in default_objects()
        if obj["kind"] == "ClusterRoleBinding"
    }
    assert bindings.keys() <= roles.keys()
    default = roles["system:discovery"]
    own = rule("get", "pods")
    found = repaired({**default, "rules": [own]}, default)
    assert found is not None
    assert found["rules"][0] == own
    assert repaired(found, default) is None
    protected = {"name": "x", "annotations": {AUTOUPDATE: "false"}}
    assert repaired({**default, "rules": [], "metadata": protected}, default) is None
    assert repaired({**default, "metadata": {"name": "system:discovery"}}, default) == default
    assert repaired({**default, "aggregationRule": {}}, default) == default
    view = roles["view"]
    assert repaired({**view, "aggregationRule": None}, view) == view
    assert [each for each in default_objects() if repaired(each, each)] == []
    bound = bindings["cluster-admin"]
    more = {**bound, "subjects": [user("jane")]}
    assert repaired(more, bound) == {**bound, "subjects": [user("jane"), *bound["subjects"]]}
