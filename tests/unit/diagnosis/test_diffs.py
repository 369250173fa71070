"""A remedy's long command is shown as a diff of what it changes."""

from __future__ import annotations

import json

import pytest

from podwire.diagnosis.core.diffs.layout import remedy_lines
from podwire.diagnosis.core.diffs.remedies import with_full_remedy
from podwire.diagnosis.core.diffs.rendering import MAX_LINE_CHARACTERS, MAX_LINES
from podwire.diagnosis.core.model.evidence import Evidence
from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind, Subject
from podwire.emulator.base.commands import Command
from podwire.emulator.base.remedy import Remedy

LINES = [f"    line {number}" for number in range(30)]
PADDING = {"note": "x" * 90}


def named(name, namespace="default", **fields):
    return {"metadata": {"name": name, "namespace": namespace, "uid": "1"}, **fields}


def text_of(lines):
    return "\n".join(lines) + "\n"


def kubectl(*words, patch=None):
    return str(Command("kubectl", (*words, *(("-p", json.dumps(patch)) if patch else ()))))


def creation(kind, obj):
    return f"{Command('printf', ('%s', json.dumps({'kind': kind, **obj})))} | kubectl create -f -"


def finding_for(command, **objects):
    remedy = Remedy("Correct that", command)
    finding = Finding(FindingKind.UNKNOWN, Depth.SERVICE, "It fails.", remedy, Subject("Pod", "a"))
    return with_full_remedy(finding, Evidence(objects=objects))


def edited_file(lines, original=LINES):
    words = "-n", "kube-system", "patch", "configmap", "coredns"
    patch = kubectl(*words, patch={"data": {"Corefile": text_of(lines)}})
    files = [
        named("coredns", data={"Corefile": "of another\nnamespace\n"}),
        named("coredns", "kube-system", data={"Corefile": text_of(original)}),
    ]
    return finding_for(f"{patch} && kubectl rollout restart deployment/coredns", ConfigMap=files)


def test_the_changed_lines_of_a_text_follow_the_command_and_the_sentence():
    finding = edited_file([*LINES[:10], "    it's \\ \x1b", *LINES[11:]])
    assert finding.diff == (
        "ConfigMap kube-system/coredns, data.Corefile:",
        *("      line 8", "      line 9"),
        *("-     line 10", "+     it's \\ \\x1b"),
        *("      line 11", "      line 12"),
    )
    command, sentence, *diff = remedy_lines(finding, "Remedy: ")
    assert command == finding.remedy.replace("Correct that", "Remedy")
    assert sentence == "        Correct that."
    assert diff == [" " * 10 + line for line in finding.diff]
    assert "    line 1\\n    line 2\\n" in command


def test_context_is_omitted_before_changes_and_those_are_counted():
    few = edited_file([line for line in LINES if not line.endswith("5")]).diff
    assert few[1:] == ("-     line 5", "  ...", "-     line 15", "  ...", "-     line 25")
    many = edited_file(["x" * 50] * 2).diff
    assert len(many) == 1 + MAX_LINES
    assert many[-1] == "  ... and 2 more added, 21 more removed"


def test_a_long_line_is_clipped_around_its_change():
    _, _, removed, added = edited_file(["", "x" * 500 + "new"], ["", "x" * 500 + "old"]).diff
    kept = "x" * (MAX_LINE_CHARACTERS - 3)
    assert (removed, added) == (f"- ...{kept}old", f"+ ...{kept}new")


MAIN = {"name": "main", "image": "a", "args": ["--old", "x" * 90]}
FIXED = ["--new", "x" * 90]


def template(*containers):
    return {"template": {"spec": {"containers": list(containers)}}}


@pytest.mark.parametrize(
    ("options", "patch"),
    [
        ((), {"spec": template({"name": "main", "args": FIXED})}),
        (("--type=merge",), {"spec": template(MAIN | {"args": FIXED})}),
        (
            ("--type=json",),
            [{"op": "replace", "path": "/spec/template/spec/containers/0/args", "value": FIXED}],
        ),
    ],
)
def test_each_type_of_patch(options, patch):
    command = kubectl("patch", "daemonset/agent", *options, patch=patch)
    assert finding_for(command, DaemonSet=[named("agent", spec=template(MAIN))]).diff == (
        "DaemonSet agent, spec.template.spec.containers[0].args:",
        *("- - --old", "+ - --new", f"  - {'x' * 90}"),
    )


def test_a_created_object_is_all_new_and_a_recreated_one_shows_its_changes():
    spec = {"clusterIP": "None", "ports": [{"port": 80}], "selector": {"app": "true"}}
    command = creation("Service", named("web", spec=spec))
    assert finding_for(command).diff == (
        "Service web is created:",
        '+ spec: {clusterIP: None, ports: [{port: 80}], selector: {app: "true"}}',
    )
    present = named("web", spec=spec | {"clusterIP": "10.3.0.9"}, status={"a": 1})
    assert finding_for(f"kubectl delete service/web && {command}", Service=[present]).diff == (
        "Service web, spec:",
        '  selector: {app: "true"}',
        *("- clusterIP: 10.3.0.9", "+ clusterIP: None"),
        "  ports: [{port: 80}]",
    )


@pytest.mark.parametrize(
    "command",
    [
        creation("Secret", named("new", stringData=PADDING)),
        kubectl("patch", "secret", "key", patch={"stringData": PADDING}),
        kubectl("patch", "configmap", "absent", patch={"data": PADDING}),
        kubectl("patch", "configmap", "site", patch={"data": {"short": "patch"}}),
        kubectl("patch", "configmap", "site", "--type=json", patch=[{"op": "wrong", **PADDING}]),
    ],
)
def test_no_diff_of_a_secret_an_unknown_object_or_a_short_or_invalid_patch(command):
    finding = finding_for(command, Secret=[named("key")], ConfigMap=[named("site")])
    assert remedy_lines(finding, "Remedy: ") == [f"Remedy: {command}", "        Correct that."]


def of_release(name, release="store", namespace="default"):
    obj = named(name, namespace, spec={})
    annotations = {
        "meta.helm.sh/release-name": release,
        "meta.helm.sh/release-namespace": namespace,
    }
    obj["metadata"]["annotations"] = annotations
    return obj


@pytest.mark.parametrize(
    "command",
    [
        kubectl("-n", "shop", "patch", "deployment/web", patch={"spec": PADDING}),
        "kubectl scale deployment web -n shop --replicas=1",
        "kubectl -n shop label deployment/web a=b",
        "kubectl -n shop rollout undo deployment/web",
        creation("Deployment", of_release("deleted", namespace="shop")),
    ],
)
def test_an_edit_of_a_release_s_object_names_the_release_before_its_command(command):
    remedy = finding_for(command, Deployment=[of_release("web", namespace="shop")]).remedy
    assert remedy.startswith("Correct that. Deployment shop/")
    assert remedy.count("'helm rollback store -n shop'") == 1
    assert remedy.endswith(f"or be lost in it: {command}")


def test_a_remedy_without_an_edit_names_the_release_of_the_pod_s_workload():
    pod = named("a", "")
    pod["metadata"]["ownerReferences"] = [{"kind": "StatefulSet", "name": "db", "controller": True}]
    workload = of_release("db")
    workload["metadata"]["namespace"] = ""
    remedy = finding_for("kubectl logs a", Pod=[pod], StatefulSet=[workload]).remedy
    assert remedy.startswith("StatefulSet db belongs to the Helm release store")
    assert remedy.endswith("Correct that: kubectl logs a")


@pytest.mark.parametrize("name", ["plain", "invalid"])
def test_other_objects_have_no_release(name):
    services = [of_release("web"), named("plain"), of_release("invalid", "it's")]
    command = f"kubectl delete service/{name}"
    assert finding_for(command, Service=services).remedy == f"Correct that: {command}"


def test_a_patch_that_changes_nothing_is_not_offered():
    pods = [named("a", spec={"dnsPolicy": "ClusterFirst"})]

    def is_offered(patch, rest=""):
        command = kubectl("patch", "pod", "a", "--type=merge", patch=patch) + rest
        return "kubectl" in finding_for(command, Pod=pods).remedy

    same = {"spec": {"dnsPolicy": "ClusterFirst", "dnsConfig": None}}
    assert not is_offered(same)
    assert not is_offered(same, " | kubectl replace --force -f -")
    assert is_offered(same, " && kubectl rollout restart deployment/a")
    assert is_offered({"spec": {"dnsPolicy": "Default"}})
    assert is_offered({"metadata": {"managedFields": None}})


@pytest.mark.parametrize(
    ("patch", "is_offered"),
    [
        ({"metadata": {"labels": {"app": "status"}}}, False),
        ({"metadata": {"annotations": {"absent": None}, "ownerReferences": None}}, False),
        ({"status": {"phase": "Running"}}, False),
        ({"metadata": {"labels": {"app": None}}}, True),
        ({"metadata": {"finalizers": None}}, True),
        ({"metadata": {"managedFields": None}}, True),
        ({"status": None}, True),
    ],
)
def test_a_patch_of_metadata_or_status_must_change_something_too(patch, is_offered):
    pod = named("a", status={"phase": "Running"})
    pod["metadata"] |= {"resourceVersion": "1", "labels": {"app": "status"}, "finalizers": ["x"]}
    command = kubectl("patch", "pod", "a", "--type=merge", patch=patch)
    assert (command in finding_for(command, Pod=[pod]).remedy) == is_offered
