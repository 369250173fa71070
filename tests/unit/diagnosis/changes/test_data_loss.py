"""Which commands delete claims, volumes or namespaces, and what a remedy then shows."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from podwire.diagnosis.core.commands.data_loss import losses_of
from podwire.diagnosis.core.diffs.remedies import with_full_remedy
from podwire.diagnosis.core.model.evidence import Evidence
from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind, Subject
from podwire.emulator.base.remedy import Remedy

CLAIM = "PersistentVolumeClaim"


def obj(name: str, owner: str = "", **spec: Any) -> dict[str, Any]:
    kind, _, owner_name = owner.partition("/")
    owners = [{"kind": kind, "name": owner_name, "controller": True}] if owner else []
    labels = {"app": name, "pod-template-hash": "1"}
    metadata = {"name": name, "namespace": "default", "ownerReferences": owners, "labels": labels}
    return {"metadata": metadata, "spec": spec}


EVIDENCE = Evidence(
    objects={
        CLAIM: [
            obj("kept-0"),
            obj("db-0", "StatefulSet/db"),
            obj("scratch", "Pod/web-1-a"),
            obj("report", "Job/nightly-29"),
        ],
        "StatefulSet": [
            obj("kept", replicas=2),
            obj("db", "Database/orders", replicas=2),
            obj("queue", replicas=2, persistentVolumeClaimRetentionPolicy={"whenScaled": "Delete"}),
        ],
        "Deployment": [obj("web", replicas=1)],
        "Pod": [obj("web-1-a", "ReplicaSet/web-1", nodeName="node-0"), obj("other")],
    }
)


@pytest.mark.parametrize(
    ("command", "lost"),
    [
        ("kubectl -n shop delete persistentvolumeclaim/data", "data"),
        ("kubectl delete pvc a b", "a b"),
        ("kubectl delete service/a persistentvolume/b", "b"),
        ("kubectl delete services,persistentvolumeclaims --all", "*"),
        ("kubectl get pods && podwire kubectl --name a delete ns shop", "shop"),
        ("podwire exec node-0 -- kubectl delete namespace/shop", "shop"),
        ("kubectl delete customresourcedefinition.apiextensions.k8s.io/a.b.c", "a.b.c"),
        ("kubectl delete -f https://example.test/install.yaml", "*"),
        ("""echo '{"kind":"Namespace","metadata":{"name":"a"}}' | kubectl delete -f -""", "a"),
        ("kubectl get pvc/a -o json | kubectl replace --force -f -", "a"),
        ("kubectl delete statefulset/db", "db-0"),
        ("kubectl delete database.example.test/orders", "db-0"),
        ("kubectl delete cronjob/nightly", "report"),
        ("kubectl scale statefulset/queue --replicas=1", "queue"),
        ("""kubectl patch sts/queue -p '{"spec":{"replicas":0}}'""", "queue"),
        ("""kubectl patch pv/a -p '{"spec":{"persistentVolumeReclaimPolicy":"Delete"}}'""", "a"),
        ("kubectl delete pod -l app=web-1-a", "scratch"),
        ("kubectl delete node node-0", "scratch"),
        ("kubectl drain node-0", "scratch"),
        ("kubectl rollout restart deployment/web", "scratch"),
        ("""kubectl patch deployment/web -p '{"spec":{"template":{}}}'""", "scratch"),
        ("kubectl scale deployment/web --replicas=0", "scratch"),
        ("kubectl delete statefulset/kept", ""),
        ("kubectl -n shop delete statefulset/db", ""),
        ("kubectl delete pod -l app=other", ""),
        ("kubectl scale statefulset/db --replicas=0", ""),
        ("kubectl scale statefulset/queue --replicas=3", ""),
        ("kubectl rollout restart statefulset/db", ""),
        ("kubectl label namespace/shop team-", ""),
        ("kubectl get pod/other -o json | kubectl replace --force -f -", ""),
        ("""echo '{"kind":"Namespace","metadata":{"name":"a"}}' | kubectl create -f -""", ""),
        ("kubectl apply -f https://example.test/install.yaml", ""),
    ],
)
def test_direct_and_indirect_deletions_are_recognized(command: str, lost: str) -> None:
    assert [loss.lost.name for loss in losses_of(command, EVIDENCE)] == lost.split()


def remedy(text: str, about: Subject, kind: FindingKind = FindingKind.POD_CRASH) -> str:
    finding = Finding(kind, Depth.SERVICE, "It fails.", text, about)
    once = with_full_remedy(finding, EVIDENCE)
    assert with_full_remedy(once, EVIDENCE) == once
    return once.remedy


def test_no_kind_of_finding_deletes_a_claim_that_is_not_its_cause() -> None:
    about = Subject("StatefulSet", "db", "default")
    shown = {
        remedy(Remedy("Undo that", "kubectl delete statefulset/db"), about, x) for x in FindingKind
    }
    assert shown == {
        f"Undo that. There is no command, because it would delete {CLAIM} db-0 and its files."
    }


def test_the_deletion_of_the_cause_says_what_is_lost() -> None:
    assert remedy(Remedy("Undo that", "kubectl delete pvc/a"), Subject(CLAIM, "a", "default")) == (
        f"Undo that. This deletes {CLAIM} a and its files: kubectl delete pvc/a"
    )


def test_an_ephemeral_claim_goes_only_with_the_pod_that_is_the_cause() -> None:
    command = Remedy("", "kubectl rollout restart deployment/web")
    pod = Subject("Pod", "web-1-a", "default")
    assert remedy(command, pod) == f"This deletes {CLAIM} scratch and its files: {command}"
    assert "kubectl" not in remedy(command, pod._replace(name="other"))


@pytest.mark.parametrize("has_claim", [False, True])
def test_a_release_with_a_claim_gets_no_rollback(has_claim: bool) -> None:
    web, claim = obj("web"), obj("data")
    for each in (web, claim) if has_claim else (web,):
        each["metadata"]["annotations"] = {
            "meta.helm.sh/release-name": "store",
            "meta.helm.sh/release-namespace": "default",
        }
    evidence = replace(EVIDENCE, objects={"Service": [web], CLAIM: [claim]})
    about = Subject("Service", "web", "default")
    finding = Finding(FindingKind.POD_CRASH, Depth.SERVICE, "It fails.", "Correct it.", about)
    shown = with_full_remedy(finding, evidence).remedy
    assert "Helm release store" in shown
    assert ("helm rollback" in shown) != has_claim
