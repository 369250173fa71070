"""Which objects the commands of a remedy write, and how the differences are laid out."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.commands.command_lines import pipelines_of
from podwire.diagnosis.core.diffs.releases import with_release
from podwire.diagnosis.core.diffs.remedies import with_full_remedy
from podwire.diagnosis.core.diffs.rendering import diff_of
from podwire.diagnosis.core.diffs.writes import (
    Write,
    is_empty_patch,
    targets_of,
    writes_of,
)
from podwire.diagnosis.core.journal.undoing import creation
from podwire.diagnosis.core.model.change import Change
from podwire.diagnosis.core.model.finding import Depth
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.kube.changes.records import key_of
from tests.support.diagnosis.edits import edited
from tests.support.diagnosis.evidence import api_object, service
from tests.support.diagnosis.servers import admin_service
from tests.support.diagnosis.services import cluster_with, finding, workload

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence

RELEASE = {"meta.helm.sh/release-name": "store", "meta.helm.sh/release-namespace": "default"}
WEB = service("web", metadata={"annotations": RELEASE})
POOL = api_object("IPPool.crd.projectcalico.org", "pool", "", spec={"uses": ["a"]})
EVIDENCE = cluster_with(admin_service(), WEB, workload(), POOL, service("web", namespace="test"))
RENUMBER = """patch service/web --patch '{"spec":{"ports":[{"port":81}]}}'"""


def writes(command: str, evidence: Evidence = EVIDENCE) -> list[Any]:
    return writes_of(pipelines_of(command), evidence)


def diff(before: Any, after: Any) -> list[str]:
    """Return the lines, without the heading, for two versions of an object's data."""
    versions = ({"metadata": {"name": "a"}, "data": data} for data in (before, after))
    return diff_of(Write("ConfigMap", *versions))[1:]


@pytest.mark.parametrize(
    ("command", "labels"),
    [
        ("kubectl delete service web --namespace=test", ["Service test/web"]),
        ("kubectl delete ippool.crd.projectcalico.org/pool", ["IPPool pool"]),
        ("podwire calicoctl delete IPPool pool", ["IPPool pool"]),
        (
            "kubectl patch service/web -p invalid && kubectl delete deployment/web",
            ["Deployment web"],
        ),
        ("""echo '{"kind":"Pod","metadata":{"name":"a"}}' | kubectl create -f -""", ["Pod a"]),
        ("""echo '{"kind":"Pod","metadata":{"name":"a"}}'""", []),
        ("""echo '{"metadata":{"name":"a"}}' | kubectl create -f -""", []),
        ("""echo '{"kind":"List"}' | kubectl create -f -""", []),
        ("kubectl delete service web admin", []),
        ("helm delete service web", []),
        ("kubectl --help", []),
    ],
)
def test_only_the_writes_of_single_objects_are_predicted(command: str, labels: list[str]) -> None:
    assert [write.label for write in writes(command)] == labels


@pytest.mark.parametrize(
    ("command", "kinds"),
    [
        ("kubectl set env deployment/web A=1", ["Deployment"]),
        ("kubectl rollout restart deployment/web", []),
        ("kubectl get deployment/web", []),
        ("kubectl delete services --all", []),
    ],
)
def test_only_an_edit_of_settings_has_a_target(command: str, kinds: list[str]) -> None:
    assert [kind for kind, _ in targets_of(pipelines_of(command), EVIDENCE)] == kinds


def test_only_a_strategic_patch_merges_lists() -> None:
    for option, numbers in (("", {80, 81}), (" --type merge", {81})):
        (write,) = writes(f"kubectl {RENUMBER}{option}")
        assert {each["port"] for each in write.after["spec"]["ports"]} == numbers
    (write,) = writes("""podwire calicoctl patch ippool pool -p '{"spec":{"uses":["b"]}}'""")
    assert write.after["spec"] == {"uses": ["b"]}


def test_a_deleted_object_stays_deleted_after_a_patch() -> None:
    (write,) = writes(f"kubectl delete service/web && kubectl {RENUMBER}")
    assert diff_of(write) == ["Service web is deleted"]
    assert diff_of(write._replace(after=write.before)) == []


@pytest.mark.parametrize(
    ("arguments", "is_empty"),
    [
        ("""-p '{"metadata":{"labels":{"absent":null}}}'""", True),
        ("""--type=json -p '[{"op":"add","path":"/spec/type","value":"ClusterIP"}]'""", True),
        ("""-p '{"spec":{"publishNotReadyAddresses":false}}'""", False),
        ("""-p '{"status":null}'""", False),
        ("""-p '{"metadata":{"finalizers":null}}'""", False),
        ("admin -p '{}'", False),
        ("-p invalid", False),
    ],
)
def test_the_journal_shows_only_that_settings_stay_the_same(arguments: str, is_empty: bool) -> None:
    evidence = replace(edited(cluster_with(), WEB), objects={})
    (pipeline,) = pipelines_of(f"kubectl patch service web {arguments}")
    assert is_empty_patch(pipeline, evidence) == is_empty


@pytest.mark.parametrize(("count", "rest"), [(3, ()), (4, ("... and 1 more",))])
def test_a_remedy_shows_three_objects(count: int, rest: tuple[str, ...]) -> None:
    objects = [api_object("Secret", "hidden", data={"a": "x" * 90})]
    objects += [{"kind": "Pod", "metadata": {"name": f"p{number}"}} for number in range(count)]
    remedy = Remedy("Create them", *map(creation, objects))
    found = with_full_remedy(finding("unknown", "Pod/p0", "", remedy), EVIDENCE)
    assert found.diff == ("Pod p0 is created:", "Pod p1 is created:", "Pod p2 is created:", *rest)


def test_a_release_is_named_once_if_the_user_has_to_correct_its_object() -> None:
    plain = finding("target-port", "Service/web", "", "Correct the port.")
    found = with_release(plain, EVIDENCE)
    assert found.remedy == (
        "Correct the port. Service web belongs to the Helm release store, so correct its values, "
        "or run 'helm rollback store' if the last upgrade is at fault."
    )
    for unchanged in (
        found,
        replace(plain, is_note=True),
        replace(plain, kind="pod-starting"),
        replace(plain, kind="pod-node-down"),
        replace(plain, depth=Depth.UNKNOWN),
        replace(plain, remedy=Remedy("End the fault", "podwire heal")),
    ):
        assert with_release(unchanged, EVIDENCE) == unchanged
    suspected = replace(plain, depth=Depth.UNKNOWN, changes=(Change(0, "object", "", ""),))
    assert with_release(suspected, EVIDENCE).remedy == found.remedy


@pytest.mark.parametrize(
    ("revisions", "has_rollback"),
    [(["store.v1", "other.v2"], False), (["store.v1", "store.v2"], True), (["store.v2"], True)],
)
def test_a_first_revision_has_no_rollback(revisions: list[str], has_rollback: bool) -> None:
    names = (f"sh.helm.release.v1.{each}" for each in revisions)
    records = (api_object("Secret", name, apiVersion="v1") for name in names)
    evidence = replace(EVIDENCE, changed_objects={key_of(each): each for each in records})
    found = with_release(finding("target-port", "Service/web", "", "Correct it."), evidence)
    assert "belongs to the Helm release store, so correct its values" in found.remedy
    assert ("helm rollback" in found.remedy) == has_rollback


def test_long_values_and_texts_are_written_as_blocks() -> None:
    long = "x" * 70
    assert diff({}, {"fits": [long], "list": [{"a": long, "b": 1}], "text": "a\nb\n"}) == [
        f"+ fits: [{long}]",
        *("+ list:", f"+   - a: {long}", "+     b: 1"),
        *("+ text: |", "+   a", "+   b"),
    ]


@pytest.mark.parametrize(
    ("before", "after", "lines"),
    [
        (
            {"a": [1], "b": [1]},
            {"a": [2], "b": [2]},
            ["- a: [1]", "- b: [1]", "+ a: [2]", "+ b: [2]"],
        ),
        ({"a": [1]}, {"a": 1}, ["- a: [1]", "+ a: 1"]),
        ([[1]], [[2], [3]], ["- - [1]", "+ - [2]", "+ - [3]"]),
    ],
)
def test_a_diff_shows_the_field_that_has_all_changes(before: Any, after: Any, lines: Any) -> None:
    assert diff(before, after) == lines


@pytest.mark.parametrize(
    ("letters", "shown"),
    [
        ("XabcdeY", "X a b c d e Y"),
        ("XabcdefY", "X a b ... e f Y"),
        ("aXbcdefYghi", "a X b c d e f Y g h"),
        ("abXcdefgYhi", "b X c ... g Y h"),
        ("UaVbWcXdYeZ", "U ... V ... W ... X ... Y ... and 1 more added, 0 more removed"),
    ],
)
def test_the_context_shrinks_until_ten_lines_are_enough(letters: str, shown: str) -> None:
    """Each letter is a line, and the capital ones are added."""
    lines = diff("\n".join(filter(str.islower, letters)), "\n".join(letters))
    assert " ".join(line[2:] for line in lines) == shown


def test_a_long_line_shows_its_change_or_else_its_beginning() -> None:
    side = "x" * 200
    assert diff(f"a{side}\n{side}b{side}", f"a{side}\n{side}c{side}") == [
        f"  a{side[:109]}...",
        f"- ...{side[:55]}b{side[:54]}...",
        f"+ ...{side[:55]}c{side[:54]}...",
    ]
    assert diff("a\nb", f"a\nb{side}")[-1] == f"+ b{side[:109]}..."
