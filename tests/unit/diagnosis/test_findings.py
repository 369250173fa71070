"""The fields of findings, and the pods that a finding concerns."""

from __future__ import annotations

import copy
import json
import pickle

import pytest

from podwire import Depth, Finding, FindingKind, Subject
from podwire.diagnosis.core.model.evidence import Evidence
from podwire.diagnosis.core.model.finding import causing
from podwire.diagnosis.core.model.obstacle import Breaks, Obstacle
from podwire.diagnosis.core.obstacles.attribution import root_of
from podwire.diagnosis.core.output.report import finding_as_json

NODE = Subject("Machine", "node-1")


@pytest.mark.parametrize("kind", ["firewall-drop", "kind-of-a-plug-in"])
def test_a_kind_behaves_like_its_string(kind: str) -> None:
    finding = Finding(kind, Depth.LINK, "A cause.", "A remedy.", NODE)
    assert isinstance(finding.kind, FindingKind)
    assert (finding.kind, f"{finding.kind}", repr(finding.kind)) == (kind, kind, repr(kind))
    assert json.loads(json.dumps(finding_as_json(finding)))["kind"] == kind
    assert pickle.loads(pickle.dumps(finding)) == copy.deepcopy(finding) == finding
    assert (kind in [*FindingKind]) == (kind == "firewall-drop")


def test_a_new_consequence_keeps_the_whole_problem() -> None:
    finding = Finding(FindingKind.LINK, Depth.LINK, "It reports 'full, so closed'.", "", NODE)
    restated = causing(causing(finding, "packets are lost"), "web is unreachable")
    assert restated.cause == "It reports 'full, so closed', so web is unreachable."
    assert (restated.problem, restated.consequence) == (finding.problem, "web is unreachable")


@pytest.mark.parametrize(
    ("labels", "is_explained"), [({}, True), ({"app": "web"}, True), ({"app": "db"}, False)]
)
def test_the_pods_of_a_workload_follow_its_match_expressions(
    labels: dict[str, str], is_explained: bool
) -> None:
    def metadata(name: str, **labels: str) -> dict[str, object]:
        return {"metadata": {"name": name, "namespace": "default", "labels": labels}}

    expression = {"key": "track", "operator": "In", "values": ["canary"]}
    selector = {"matchLabels": labels, "matchExpressions": [expression]}
    pods = [metadata(track, app="web", track=track) for track in ("canary", "stable")]
    deployment = metadata("web") | {"spec": {"selector": selector}}
    evidence = Evidence(objects={"Deployment": [deployment], "Pod": pods})
    full = Finding(FindingKind.NO_FREE_ADDRESS, Depth.CONFIGURATION, "", "", NODE)
    obstacle = Obstacle(full, Breaks.NOTHING, frozenset(), pods=frozenset([("default", "canary")]))
    about = Subject("Deployment", "web", "default")
    finding = Finding(FindingKind.POD_STARTING, Depth.WORKLOAD, "", "", about)
    assert (root_of(finding, evidence, [obstacle]) is obstacle) == is_explained
