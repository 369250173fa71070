"""How the changes of objects are listed, searched and turned into commands."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.calico.kubecontrollers.core.cluster_policies import global_policy
from podwire.diagnosis.core.journal.change_list import (
    ChangeList,
    Name,
    as_text,
    of_objects,
)
from podwire.diagnosis.core.journal.change_texts import of_object
from podwire.diagnosis.core.journal.search import after, search
from podwire.diagnosis.core.journal.undoing import command_line
from podwire.diagnosis.core.model.change import Change
from podwire.diagnosis.core.views.objects import selected_pods
from tests.support.diagnosis.edits import START, STEP_S, Delete, created, edited, owned, with_field
from tests.support.diagnosis.evidence import Fields, api_object, service
from tests.support.diagnosis.policies import calico_policy
from tests.support.diagnosis.servers import route, site
from tests.support.diagnosis.services import about, cluster_with, web_pod, workload

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence

WEB, RENUMBERED = service("web"), service("web", port=81)


def test_each_reason_for_an_incomplete_list_has_a_note() -> None:
    assert ChangeList([], 0).notes() == []
    incomplete = ChangeList([], 0, 5, {"node-1": "timeout"}, ["node-0 is cut off"], unsaved=2)
    missing, undated, dropped, unsaved = incomplete.notes()
    assert missing == "The changes of node-1 are missing: timeout."
    assert undated.endswith("unknown time: node-0 is cut off.")
    assert "dropped 3 changes" in dropped
    assert "lost 2 changes" in unsaved
    assert ChangeList([], 0, dropped=2, unsaved=2).notes() == [unsaved]


def test_the_text_aligns_the_targets_and_does_not_repeat_them() -> None:
    changes = [
        Change(START, "object", "Service web", "in Service web, a", ("a",), "admin", "kubectl"),
        Change(START, "kernel", "node-0", "on node-0: ip", ("b", "c"), is_in_effect=False),
    ]
    first, second = as_text(changes, verbose=False).splitlines()
    assert first.endswith(":20  Service web  a")
    assert second.endswith(":20  node-0       ip (no longer in effect)")
    assert as_text(changes, verbose=True).splitlines() == [
        *(first, "    By:   admin", "    Undo: kubectl"),
        *(second, "    - b", "    - c"),
    ]


def test_the_list_is_filtered_by_time_and_by_name() -> None:
    evidence = edited(cluster_with(), WEB, workload(), RENUMBERED)
    entries = ChangeList([*of_objects(evidence)], 0)
    creation, other, edit = entries.select()
    assert entries.select(since=other.time) == [other, edit]
    assert entries.select(Name("Service", "", "web")) == [creation, edit]


@pytest.mark.parametrize(
    ("writes", "is_replaced", "is_in_effect"),
    [
        ([RENUMBERED], False, True),
        ([RENUMBERED], True, False),
        ([RENUMBERED, Delete(WEB)], False, False),
        ([Delete(WEB)], False, True),
        ([Delete(WEB), WEB], False, False),
    ],
)
def test_a_change_without_its_values_has_no_undo_but_may_be_in_effect(
    writes: list[Any], is_replaced: bool, is_in_effect: bool
) -> None:
    evidence = edited(cluster_with(WEB), *writes)
    record = evidence.object_changes[0] | {"is_partial": True, "is_replaced": is_replaced}
    change = of_object(record, evidence)
    assert (change.undo, change.is_in_effect) == ("", is_in_effect)


def last_undo(*writes: Any) -> str:
    return command_line(search(edited(cluster_with(), *writes)).first())


def test_calicos_own_kinds_are_restored_with_calicoctl() -> None:
    peer = api_object("Node.projectcalico.org", "node-0", "", spec={"asNumber": 1})
    assert last_undo(peer) == "podwire calicoctl delete Node node-0"
    assert last_undo(with_field(peer, "metadata.namespace", "shop")).endswith("node-0 -n shop")
    assert last_undo(peer, Delete(peer)).endswith("| podwire calicoctl create -f -")
    assert last_undo(peer, with_field(peer, "spec.asNumber", 2)) == (
        """podwire calicoctl patch Node node-0 -p '{"spec":{"asNumber":1}}'"""
    )


def test_an_immutable_field_needs_a_new_object_and_a_backslash_needs_printf() -> None:
    command = last_undo(WEB, Delete(WEB), service("web", ip="10.96.0.21"))
    assert command.startswith("kubectl delete service/web && echo ")
    files = api_object("ConfigMap", "files", data={"page": "a\nb"})
    assert last_undo(files, Delete(files)).startswith("printf %s ")


def test_what_preceded_an_object_has_not_broken_it() -> None:
    def suspects(evidence: Evidence, name: str) -> list[str]:
        return [undo.key.name for undo in search(evidence).since_creation(about(name)).undos]

    evidence = edited(site(created(WEB, START + STEP_S)), service("old"), route(), service("new"))
    assert suspects(evidence, f"{route()['kind']}/shop") == ["new"]
    assert suspects(evidence, "Service/web") == ["new", "shop"]
    assert suspects(evidence, "Service/gone") == ["new", "shop", "old"]


def test_a_trial_passes_the_former_template_on_to_the_workloads_pods() -> None:
    before = site(workload(labels={"app": "old"}), owned(web_pod()), web_pod(2))
    evidence = edited(before, workload())
    undo = search(evidence).undos[-1]
    trial = after(undo, evidence)
    assert selected_pods(WEB, trial) == [web_pod(2)]
    assert after(undo, evidence) is trial


def test_a_trial_replaces_calicos_copy_of_a_cluster_wide_policy() -> None:
    copies = "GlobalNetworkPolicy.crd.projectcalico.org"

    def admin(priority: int) -> Fields:
        spec = {"priority": priority, "subject": {"namespaces": {}}}
        return api_object("AdminNetworkPolicy.policy.networking.k8s.io", "admin", "", spec=spec)

    copy = global_policy(admin(2) | {"kind": "AdminNetworkPolicy"}) | {"kind": copies}
    evidence = edited(cluster_with(calico_policy("own", order=7), copy), admin(1), admin(2))
    trials = search(evidence).trials(
        lambda trial: [each["spec"]["order"] for each in trial.all(copies)]
    )
    assert [orders for _, orders in trials] == [[7, 1], [7]]
