"""Roles and bindings in any combination: the index agrees with a scan of all of them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from hypothesis import given
from hypothesis import strategies as st

from podwire.agents.apiserver.config import UserInfo
from podwire.agents.apiserver.rbac.core.attributes import Attributes
from podwire.agents.apiserver.rbac.core.policy import Policy
from podwire.agents.apiserver.rbac.core.rules import EVERYTHING, Rule, missing

if TYPE_CHECKING:
    from collections.abc import Sequence

    Obj = dict[str, Any]

VERBS = ("get", "list", "create")
GROUPS = ("", "apps")
RESOURCES = ("pods", "pods/log", "pods/scale", "secrets")
NAMES = ("a", "b")
PATHS = ("/api", "/api/v1", "/apis", "/metrics")
NAMESPACES = ("red", "blue")
USERS = ("ann", "bob", "system:serviceaccount:red:bot")
TEAMS = ("dev", "ops")


def some(values: Sequence[str], *, least: int = 1) -> st.SearchStrategy[tuple[str, ...]]:
    return st.lists(st.sampled_from(values), min_size=least, max_size=2, unique=True).map(tuple)


of_resources = st.builds(
    Rule,
    some((*VERBS, "*")),
    some((*GROUPS, "*")),
    some((*RESOURCES, "*", "*/scale")),
    some(NAMES, least=0),
    st.just(()),
)
of_paths = st.builds(
    lambda verbs, urls: Rule(verbs, urls=urls), some((*VERBS, "*")), some((*PATHS, "/api/*", "*"))
)
rules = of_resources | of_paths


def _about_resource(verb: str, group: str, resource: str, name: str, namespace: str) -> Attributes:
    main, _, subresource = resource.partition("/")
    return Attributes(verb, group, main, subresource, name, namespace)


requests = st.builds(
    _about_resource,
    st.sampled_from(VERBS),
    st.sampled_from(GROUPS),
    st.sampled_from(RESOURCES),
    st.sampled_from(("", *NAMES)),
    st.sampled_from(("", *NAMESPACES)),
) | st.builds(lambda verb, path: Attributes(verb, path=path), st.sampled_from(VERBS),
              st.sampled_from(PATHS))  # fmt: skip
users = st.builds(UserInfo, st.sampled_from(USERS), some(TEAMS, least=0))


def subject(kind: str, name: str) -> Obj:
    if kind == "ServiceAccount":
        return {"kind": kind, "name": "bot", "namespace": "red"}
    return {"kind": kind, "name": name}


subjects = st.builds(subject, st.just("User"), st.sampled_from(USERS)) | st.builds(
    subject, st.sampled_from(("Group", "ServiceAccount")), st.sampled_from(TEAMS)
)


def role(namespace: str, name: str, held: list[Rule]) -> Obj:
    metadata = {"name": name} | ({"namespace": namespace} if namespace else {})
    return {"metadata": metadata, "rules": [rule.to_object() for rule in held]}


def binding(namespace: str, name: str, kind: str, of: str, who: list[Obj]) -> Obj:
    metadata = {"name": name} | ({"namespace": namespace} if namespace else {})
    kind = kind if namespace else "ClusterRole"
    return {"metadata": metadata, "roleRef": {"kind": kind, "name": of}, "subjects": who}


places = st.sampled_from(("", *NAMESPACES))
roles = st.builds(role, places, st.sampled_from(NAMES), st.lists(rules, max_size=3))
bindings = st.builds(
    binding,
    places,
    st.sampled_from(("x", "y", "z")),
    st.sampled_from(("Role", "ClusterRole")),
    st.sampled_from(NAMES),
    st.lists(subjects, max_size=3),
)


def key(obj: Obj) -> tuple[str, str]:
    return obj["metadata"].get("namespace", ""), obj["metadata"]["name"]


def is_bound(user: UserInfo, who: Obj) -> bool:
    match who["kind"]:
        case "User":
            return bool(user.name == who["name"])
        case "Group":
            return who["name"] in user.groups
    return bool(user.name == f"system:serviceaccount:{who['namespace']}:{who['name']}")


def allows(obj: Obj, asked: Attributes) -> bool:
    return any(Rule.of(each).allows(asked) for each in obj["rules"])


@given(st.lists(roles, max_size=6), st.lists(bindings, max_size=8), users, requests)
def test_the_index_agrees_with_a_scan_of_every_binding(
    made: list[Obj], bound: list[Obj], user: UserInfo, asked: Attributes
) -> None:
    policy = Policy()
    for obj in made:
        policy.put_role(obj)
    for obj in bound:
        policy.put_binding(obj)
    by_key = {key(obj): obj for obj in made}
    expected = False
    for (namespace, _), obj in {key(obj): obj for obj in bound}.items():
        if namespace not in ("", asked.namespace) or not any(
            is_bound(user, who) for who in obj["subjects"]
        ):
            continue
        place = namespace if obj["roleRef"]["kind"] == "Role" else ""
        found = by_key.get((place, obj["roleRef"]["name"]))
        expected |= found is not None and allows(found, asked)
    decision = policy.decide(user, asked)
    assert decision.allowed == expected
    assert not expected or decision.reason.startswith("RBAC: allowed by ")


@given(st.lists(bindings, min_size=1, max_size=8), users, requests)
def test_what_is_deleted_allows_nothing(
    bound: list[Obj], user: UserInfo, asked: Attributes
) -> None:
    policy = Policy()
    for name in NAMES:
        for namespace in ("", *NAMESPACES):
            policy.put_role(role(namespace, name, list(EVERYTHING)))
    for obj in bound:
        policy.put_binding(obj)
    for obj in bound:
        policy.drop_binding(*key(obj))
    assert not policy.decide(user, asked).allowed
    assert policy.rules_of_user(user, "red") == ([], "")


@given(st.lists(rules, max_size=4), st.lists(rules, max_size=3), requests)
def test_held_and_missing_rules_together_cover_the_wanted_rules(
    held: list[Rule], wanted: list[Rule], asked: Attributes
) -> None:
    lacking = missing(held, wanted)
    if any(rule.allows(asked) for rule in wanted):
        assert any(rule.allows(asked) for rule in (*held, *lacking))
    assert missing([*held, *lacking], wanted) == []
    assert missing(EVERYTHING, wanted) == []


@given(rules)
def test_a_rule_is_covered_by_its_parts(rule: Rule) -> None:
    assert missing([rule], rule.parts()) == []
    assert Rule.of(rule.to_object()) == rule
