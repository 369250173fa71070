"""Which nodes pod affinity and spread constraints allow, as in kube-scheduler 1.34."""

from __future__ import annotations

import random
from typing import Any

from podwire.agents.scheduler.core.algorithm import schedule
from podwire.agents.scheduler.core.cluster import ClusterState, PodInfo, pod_info
from podwire.agents.scheduler.core.topology import topology_for
from tests.support.cluster.controller_values import Object, obj

REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
WEB = {"matchLabels": {"app": "web"}}


def pod(name: str, namespace: str = "shop", *, deleting: bool = False, **spec: Any) -> PodInfo:
    """Return a pod whose label ``app`` is its name up to the first hyphen."""
    labels = {"app": name.partition("-")[0], "name": name}
    return pod_info(obj(name, spec=spec, namespace=namespace, labels=labels, deleting=deleting))


def cluster(**placed: list[PodInfo]) -> ClusterState:
    """Return the nodes a and b with SSDs, and c, which is tainted and in no zone."""
    state = ClusterState()
    for name in "abc":
        labels = {"host": name} | ({} if name == "c" else {"zone": name, "disk": "ssd"})
        taints = [{"key": "edge", "effect": "NoSchedule"}] if name == "c" else []
        state.set_node(obj(name, labels=labels, spec={"taints": taints}))
        for each in placed.get(name, ()):
            state.confirm(each, name)
    return state


def allowed(state: ClusterState, incoming: PodInfo) -> str:
    topology = topology_for(incoming, state.nodes(), state)
    assert topology is not None
    return "".join(info.name for info in state.nodes() if not topology.reason_not_to_fit(info))


def spread(key: str = "host", **fields: Any) -> Object:
    return {"topologyKey": key, "maxSkew": 1, "labelSelector": WEB, **fields}


def spreading(*constraints: Object, **spec: Any) -> PodInfo:
    return pod("web-new", topologySpreadConstraints=constraints, **spec)


def with_terms(kind: str, *terms: Object, name: str = "client") -> PodInfo:
    complete = [{"topologyKey": "host", "labelSelector": WEB, **term} for term in terms]
    return pod(name, affinity={kind: {REQUIRED: complete}})


def test_policies_decide_whether_unusable_nodes_count_as_empty_domains() -> None:
    state = cluster(a=[pod("web-1")], b=[pod("web-2")])
    ssd = {"disk": "ssd"}
    assert allowed(state, spreading(spread())) == "c"
    assert allowed(state, spreading(spread(maxSkew=2))) == "abc"
    assert "a" in allowed(state, spreading(spread(), nodeSelector=ssd))
    assert allowed(state, spreading(spread(nodeAffinityPolicy="Ignore"), nodeSelector=ssd)) == "c"
    honoring = spread(nodeTaintsPolicy="Honor")
    assert "a" in allowed(state, spreading(honoring))
    assert allowed(state, spreading(honoring, tolerations=[{"operator": "Exists"}])) == "c"


def test_a_node_without_one_of_the_keys_counts_for_no_constraint() -> None:
    state = cluster(a=[pod("web-1")], b=[pod("web-2")])
    assert allowed(state, spreading(spread(), spread("zone"))) == "ab"
    assert allowed(state, spreading(spread("zone", minDomains=2))) == "ab"
    assert allowed(state, spreading(spread("zone", minDomains=3))) == ""


def test_terminating_pods_count_for_anti_affinity_but_not_for_spreading() -> None:
    state = cluster(a=[pod("web-1", deleting=True)], b=[pod("web-2")])
    assert allowed(state, spreading(spread())) == "ac"
    state.mark_terminating("uid-web-2")
    assert allowed(state, spreading(spread())) == "abc"
    assert allowed(state, with_terms("podAntiAffinity", {})) == "c"


def test_a_constraint_without_a_selector_only_requires_its_key() -> None:
    state = cluster(a=[pod("web-1"), pod("web-2")])
    assert allowed(state, spreading(spread("zone", labelSelector=None))) == "ab"
    assert allowed(state, spreading(spread("zone", labelSelector={}))) == "ab"


def test_a_term_selects_the_listed_namespaces_and_those_of_its_selector() -> None:
    state = cluster(a=[pod("web-1")], b=[pod("web-2", "blue")], c=[pod("web-3", "green")])
    state.namespace_labels = {"blue": {"team": "x"}, "green": {"team": "y"}}

    def near(**term: Any) -> str:
        return allowed(state, with_terms("podAffinity", term))

    team_x = {"matchLabels": {"team": "x"}}
    assert (near(), near(namespaces=["blue"])) == ("a", "b")
    assert near(namespaceSelector=team_x) == "b"
    assert near(namespaceSelector=team_x, namespaces=["green"]) == "bc"
    assert near(namespaceSelector={}, namespaces=["green"]) == "abc"
    assert with_terms("podAffinity", {"namespaceSelector": team_x}).rules.needs_namespace_labels
    assert not with_terms("podAffinity", {"namespaceSelector": {}}).rules.needs_namespace_labels


def test_one_pod_must_match_all_terms_of_an_affinity() -> None:
    state = cluster(a=[pod("web-1"), pod("db")], b=[pod("web-2")])
    db, second = ({"labelSelector": {"matchLabels": {"name": name}}} for name in ("db", "web-2"))
    assert allowed(state, with_terms("podAffinity", {}, db)) == ""
    assert allowed(state, with_terms("podAffinity", {}, second)) == "b"
    assert allowed(state, with_terms("podAffinity", {"labelSelector": None})) == ""
    # Only the first pod of a group may start anywhere.
    member = with_terms("podAffinity", {"topologyKey": "zone"}, name="web-3")
    assert (allowed(cluster(), member), allowed(cluster(b=[pod("web-1")]), member)) == ("ab", "b")


def test_a_pod_takes_its_nominated_node_though_another_scores_higher() -> None:
    state = cluster(b=[pod("web-1")])
    incoming = spreading(spread(whenUnsatisfiable="ScheduleAnyway"))
    assert schedule(incoming, state, random.Random(1)).node == "a"
    state.nominate(incoming, "b", ())
    assert schedule(incoming, state, random.Random(1)).node == "b"


def test_a_nominated_pod_keeps_its_victims_replacement_off_its_node() -> None:
    state = cluster()
    state.nominate(with_terms("podAntiAffinity", {})._replace(priority=5), "a", ())

    def node_of(incoming: PodInfo) -> str:
        return schedule(incoming, state, random.Random(1)).node

    only_a = {"host": "a"}
    assert node_of(pod("web-1", nodeSelector=only_a)) == ""
    assert node_of(pod("web-1")) == "b"
    assert node_of(pod("web-1", nodeSelector=only_a, priority=6)) == "a"
    assert node_of(pod("db", nodeSelector=only_a)) == "a"


def test_the_anti_affinity_of_a_placed_pod_excludes_its_domain() -> None:
    shy = with_terms("podAntiAffinity", {"topologyKey": "zone"})
    assert allowed(cluster(a=[shy]), pod("web-1")) == "bc"
    assert allowed(cluster(a=[shy]), pod("db")) == allowed(cluster(c=[shy]), pod("web-1")) == "abc"
