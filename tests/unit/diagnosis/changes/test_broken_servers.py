"""A change of a pod's files or settings is undone if its failure shows that change."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.changes.listing import with_changes
from podwire.diagnosis.core.changes.scope import Scope
from podwire.diagnosis.core.changes.service_trials import leads_to_servers
from podwire.diagnosis.core.model.finding import Depth
from podwire.emulator.kube.client.meta import format_time
from tests.support.diagnosis.calls import CRASHED, SHOP, calling
from tests.support.diagnosis.edits import START, Delete, created, edited, owned, with_field
from tests.support.diagnosis.evidence import (
    Fields,
    api_object,
    cluster,
    listener,
    node_object,
    pod,
    service,
)
from tests.support.diagnosis.servers import site
from tests.support.diagnosis.services import (
    DELETED,
    attempt,
    cluster_with,
    event,
    finding,
    port,
    probe,
    web_pod,
    workload,
)

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence

VOLUMES = [{"name": "site", "configMap": {"name": "site"}}]
SERVER = with_field(owned(CRASHED, "shop"), "spec.volumes", VOLUMES)
CONTAINER = "spec.template.spec.containers.0"


def files(**data: str) -> Fields:
    return api_object("ConfigMap", "site", data=data)


def remedy(kind: str, cause: str, before: Evidence, *writes: Any) -> str:
    """Return the remedy that the journal gives a finding about the pod shop, or ""."""
    known = finding(kind, "Pod/shop", cause, "", Depth.WORKLOAD)
    return with_changes(known, None, edited(before, *writes)).remedy


@pytest.mark.parametrize(
    ("line", "is_undone"),
    [
        ("error in /etc/conf:1", False),
        ("error in /etc/conf:2", True),
        ("error in /etc/conf:3", True),
        ("error in /etc/conf:4", False),
        ("error in /etc/conf:20", False),
        ('unknown directive "retrun"', True),
        ("invalid status 2000", True),
        ("exit code 127", False),
    ],
)
def test_a_crash_must_cite_the_changed_line(line: str, is_undone: bool) -> None:
    versions = files(conf="a\nreturn\nb\n"), files(conf="a\nretrun 2000 127\nb\n")
    found = remedy("pod-crash", "", calling([], SERVER, last_line=line), *versions)
    assert found.endswith(" && kubectl rollout restart deployment/shop") == is_undone
    assert not remedy("pod-stuck", "", calling([], SERVER, last_line=line), *versions)


@pytest.mark.parametrize(
    ("key", "value", "is_undone"),
    [
        ("POOL_SIZE", "x", True),
        ("app.conf", None, True),
        ("app.conf", "x", False),
        ("app.conf", "a\nb\n", False),
    ],
)
def test_the_name_of_a_file_counts_only_if_the_file_is_gone(
    key: str, value: Any, is_undone: bool
) -> None:
    before = calling([], SERVER, files(**{key: "a\nb\nc\n"}), last_line=f"cannot use {key}")
    edit = files(**{key: value}) if value else files()
    assert bool(remedy("pod-crash", "", before, edit)) == is_undone


def test_the_kubelets_error_must_name_what_was_removed_or_required() -> None:
    before = cluster_with(SERVER, files(mode="1", size="2", path="3"), workload("shop"))
    explain = partial(remedy, "pod-configuration")
    assert explain("no key mode", before, files(size="2"))
    assert not explain("no key size", before, files(size="2"))
    assert explain('"site" not found', before, Delete(files())).endswith("kubectl create -f -")
    for value in (True, False):
        edit = with_field(workload("shop"), f"{CONTAINER}.securityContext.runAsNonRoot", value)
        assert bool(explain("container has runAsNonRoot", before, edit)) == value


@pytest.mark.parametrize(
    ("old", "new", "listening", "is_undone"),
    [
        ("80", "localhost:80", [listener(80, address="127.0.0.1")], True),
        ("0.0.0.0:80", "80", [listener(80, address="127.0.0.1")], True),
        ("80 slow", "80 fast", [listener(80, address="127.0.0.1")], False),
        ("listen 80", "listen", [8080], True),
        ("listen 80", "listen 81 ssl", [8080], False),
        ("listen 80", "listen", [], False),
        ("listen", "listen 81", [81, 82], False),
        ("listen", "listen 80", [80], False),
    ],
)
def test_a_closed_port_must_follow_from_the_edited_words(
    old: str, new: str, listening: list[Any], is_undone: bool
) -> None:
    before = cluster_with(pod("shop", spec={"volumes": VOLUMES}), listening={"shop": listening})
    found = remedy("no-listener", "Port 80 is closed.", before, files(conf=old), files(conf=new))
    advice = "Undo that change, and then restart the server in shop yourself"
    assert found.partition(": ")[0] == (advice if is_undone else "")


@pytest.mark.parametrize(
    ("index", "created_s", "failed_s", "is_undone"),
    [(0, 0, 15, True), (0, 0, 16, False), (0, -1, 0, False), (1, 0, 0, False)],
)
def test_the_named_port_of_a_probe_is_blamed_if_the_new_pod_has_never_worked(
    index: int, created_s: int, failed_s: int, is_undone: bool
) -> None:
    ports = [{"name": "http", "containerPort": 80}, {"name": "admin", "containerPort": 90}]
    container = {"name": "main", "ports": ports, "readinessProbe": {"httpGet": {"port": "http"}}}
    old = with_field(workload("shop"), CONTAINER, container)
    new = with_field(old, f"{CONTAINER}.ports.{index}.containerPort", 81)
    unready = with_field(SERVER, "status.conditions.0.lastTransitionTime", format_time(START + 99))
    failure = event(SERVER, "Unhealthy", "", firstTimestamp=format_time(START + failed_s))
    before = cluster_with(old, created(unready, START + created_s), failure)
    found = remedy("pod-probe", "Its readiness probe fails.", before, new)
    assert found.startswith("Set containerPort to 80 again") == is_undone


@pytest.mark.parametrize(("phase", "is_undone"), [("Succeeded", True), ("Running", False)])
def test_a_cordon_is_blamed_only_if_the_node_has_room(phase: str, is_undone: bool) -> None:
    small = with_field(node_object("node-0"), "status.allocatable", {"pods": "1"})
    objects = [small, with_field(SHOP, "spec.nodeName", ""), pod("job", status={"phase": phase})]
    cordon = with_field(small, "spec.unschedulable", True)
    assert (
        bool(remedy("pod-unschedulable", "", cluster("node-0", objects=objects), cordon))
        == is_undone
    )


@pytest.mark.parametrize(
    ("objects", "expected"),
    [
        ([web_pod(), web_pod(2, ready=False)], True),
        ([web_pod(), web_pod(2, metadata=DELETED)], True),
        ([web_pod(), web_pod(2)], False),
        ([web_pod(ready=False), workload()], False),
        ([web_pod(ready=False, status={"phase": "Failed"}), workload()], True),
        ([workload(replicas=0)], False),
        ([workload(replicas=2)], False),
    ],
)
def test_a_trial_needs_pods_that_all_listen_or_a_restored_workload(
    objects: Any, expected: bool
) -> None:
    today, scope = cluster_with(workload(replicas=2)), Scope(services=[service("web")])
    trial = cluster_with(service("web"), *objects, listening={"web-1": [80]})
    assert leads_to_servers(None, scope, today, trial) == expected


def test_a_trial_needs_the_port_that_has_failed_or_else_all_ports() -> None:
    web = service("web", ports=[port(80), port(81)])
    trial, scope = site(web, listening={"web-1": [80]}), Scope(services=[web])
    assert leads_to_servers(attempt(probe(number=81, result="ok"), probe()), scope, trial, trial)
    assert not leads_to_servers(None, scope, trial, trial)
    assert not leads_to_servers(None, scope, trial, cluster_with())
