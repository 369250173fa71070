"""Mistakes are errors with their line, and the dumps of other releases are accepted."""

from __future__ import annotations

import contextlib
import copy
import re
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest
import yaml
from hypothesis import assume, given, settings
from hypothesis import strategies as st

from podwire.apps.reach.inputs.reader import read
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.yaml_limits import FAST_PARSER
from tests.support.effort import examples

if TYPE_CHECKING:
    from collections.abc import Iterator

POLICIES = (Path(__file__).parent / "policies.yaml").read_text()
WORKLOADS = (Path(__file__).parent / "workloads.yaml").read_text()
KEYS = [key.span(1) for key in re.finditer(r"^[ -]*(\w+):", POLICIES, re.MULTILINE)]


@pytest.fixture(scope="module")
def file(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("inputs") / "in.yaml"


def errors_of(file: Path, text: str) -> list[str]:
    file.write_text(text)
    with pytest.raises(UsageError) as caught:
        read([file])
    return [line.removeprefix(f"{file}:") for line in str(caught.value).splitlines()]


@settings(max_examples=examples(160))
@given(st.sampled_from(KEYS), st.sampled_from(["drop", "double", "swap", "case"]), st.data())
def test_any_misspelled_key_of_a_policy_is_an_error_in_its_line(
    file: Path, span: tuple[int, int], slip: str, data: st.DataObject
) -> None:
    key = POLICIES[span[0] : span[1]]
    at = data.draw(st.integers(0, len(key) - 2))
    pair = key[at : at + 2]
    slips = {"drop": pair[0], "double": pair + pair[1], "swap": pair[::-1], "case": pair.swapcase()}
    typo = key[:at] + slips[slip] + key[at + 2 :]
    assume(typo != key)
    line = POLICIES.count("\n", 0, span[0]) + 1
    found = errors_of(file, POLICIES[: span[0]] + typo + POLICIES[span[1] :])
    [error] = [each for each in found if f"{typo}: unknown field" in each]
    assert error.startswith(f"{line}: ")
    assert len(key) < 5 or error.endswith(f"did you mean {key}?")


@pytest.mark.parametrize("is_dump", [False, True])
@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("hostNetwork", "hostNetwrk", "spec.hostNetwrk: unknown field; did you mean hostNetwork?"),
        ("containerPort", "contianerPort", "ports[0].contianerPort: unknown field"),
        ("labels", "lables", "did you mean labels?"),
        ("targetPort", "targetport", "did you mean targetPort?"),
        ("runAsUser: 1000", "hostNetwork: true", "securityContext.hostNetwork: unknown field"),
        ("port: 80\n", "port: '80'\n", "spec.ports[0].port: must be an integer, not a string"),
        ("containerPort: 8080", "containerPort: 80800", "must be between 1 and 65535"),
        ("cpu: 1", "cpu: much", "limits.cpu: quantities must match"),
        ("endPort: 8100", "endPort: 1", "NetworkPolicy shop/api: spec.ingress[0].ports[0].endPort"),
        ("endPort: 8100", "future: 1", "spec.ingress[0].ports[0].future: unknown field"),
        ("action: Deny", "action: Drop", "GlobalNetworkPolicy no-telnet: spec.ingress[0].action"),
        ("ports: [23]", "ports: [70000]", "destination.ports[0]: Port = '70000' (invalid port)"),
        ("priority: 5", "priority: 5000", "ClusterNetworkPolicy monitoring: spec.priority"),
        ("name: monitoring", "name: Monitoring", "metadata.name: Invalid value"),
        ("kind: NetworkPolicy", "kind: NetworkPolcy", "did you mean NetworkPolicy?"),
        ("kind: Global", "kind: Globl", "did you mean GlobalNetworkPolicy?"),
        ("kind: Service", "kind: service", "did you mean Service?"),
        (" networking.k8s.io/v1\n", " extensions/v1beta1\n", "use networking.k8s.io/v1"),
        (" networking.k8s.io/v1\n", " networking.k8.io/v1\n", "use networking.k8s.io/v1"),
        (" networking.k8s.io/v1\n", " networking.k8s.io/v1beta1\n", "use networking.k8s.io/v1"),
        ("projectcalico.org/v3", "projectcalico.org/v1", "use projectcalico.org/v3"),
        ("v1alpha2", "v1alpha1", "use policy.networking.k8s.io/v1alpha2"),
        ("apps/v1", "app/v1", "use apps/v1"),
    ],
)
def test_a_mistake_is_reported_in_its_line(
    file: Path, old: str, new: str, expected: str, is_dump: bool
) -> None:
    text = f"{WORKLOADS}---\n{POLICIES}"
    if is_dump:
        text = text.replace("\nmetadata:\n", "\nmetadata:\n  uid: a1\n")
    line = text.count("\n", 0, text.index(old)) + 1
    [error] = errors_of(file, text.replace(old, new, 1))
    assert error.startswith(f"{line}: ")
    assert expected in error


def test_errors_are_reported_together(file: Path) -> None:
    text = POLICIES.replace("kind: NetworkPolicy\n", "").replace("order", "rank")
    assert errors_of(file, text) == [
        "1: document shop/api: kind: a string is required",
        "32: GlobalNetworkPolicy no-telnet: spec.rank: unknown field",
    ]


def test_new_fields_are_accepted_where_they_cannot_matter(file: Path) -> None:
    text = WORKLOADS.replace("runAsUser: 1000", "runAsUser: 1000, futureSandbox: {}")
    file.write_text(text)
    assert "future" not in repr(read([file]).documents)
    text = text.replace("hostNetwork: false", "futureGroup: a")
    assert "spec.futureGroup: unknown field" in errors_of(file, text)[0]
    file.write_text(text.replace("  namespace: shop\n", "  uid: a1\n"))
    assert len(read([file]).documents) == 2


def test_a_trimmed_dump_is_accepted_but_not_such_a_manifest() -> None:
    container = {"volumeMounts": [{"name": "token", "mountPath": "/t"}]}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}}
    pod["spec"] = {"containers": [container]}
    with pytest.raises(UsageError, match=r"containers\[0\].image: Required"):
        read([pod])
    [found] = read([{**pod, "status": {"phase": "Running", "future": 1}}]).of_kind("Pod")
    assert found["status"] == {"phase": "Running"}
    assert found["spec"]["containers"] == [{**container, "name": "container-0"}]


@pytest.mark.parametrize(
    "text",
    [
        "{apiVersion: apiregistration.k8s.io/v1, kind: APIService, metadata: {name: v1.apps},"
        " spec: {group: apps, version: v1, groupPriorityMinimum: 1, versionPriority: 1}}",
        "{apiVersion: discovery.k8s.io/v1beta1, kind: EndpointSlice, metadata: {name: a, uid: a1},"
        " addressType: IPv4}",
        "{apiVersion: v1, kind: Service, metadata: {name: a, uid: a1},"
        " spec: {ports: [port: 80], trafficDistribution: PreferSameNode}}",
        "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: a}, status: {}}",
        "{apiVersion: batch/v1, kind: Job, metadata: {name: a, ownerReferences: [name: b]}, spec:"
        " {selector: {matchLabels: &l {controller-uid: a1}}, template: {metadata: {labels: *l},"
        " spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}",
    ],
)
def test_objects_that_a_cluster_has_completed_are_accepted(text: str) -> None:
    assert len(read([yaml.safe_load(text)]).documents) == 1


def slots(value: Any) -> Iterator[tuple[Any, Any]]:
    if isinstance(value, dict | list):
        for slot in list(value) if isinstance(value, dict) else range(len(value)):
            yield value, slot
            yield from slots(value[slot])


@pytest.mark.slow
@pytest.mark.parametrize("junk", [None, "", "\ud800", 1.5, True, [], [None], [[1]], {"a": [1]}])
def test_no_value_causes_another_exception(junk: object) -> None:
    text = f"{WORKLOADS}---\n{POLICIES}".replace("2024-05-01", "today")
    rejected = 0
    for obj in yaml.load_all(text, FAST_PARSER):
        for holder, slot in list(slots(obj)):
            holder[slot], before = copy.deepcopy(junk), holder[slot]
            rejected += 1
            with contextlib.suppress(UsageError):
                read([obj])
                rejected -= 1
            holder[slot] = before
    assert rejected > 20
