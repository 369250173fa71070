"""Files, directories and formats give the same objects."""

from __future__ import annotations

import io
import json
import os
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as st

from podwire.apps.reach.inputs import capacity, files, reader
from podwire.apps.reach.inputs.reader import read
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files import yaml_limits

if TYPE_CHECKING:
    from podwire.apps.reach.inputs.model import Inputs

HERE = Path(__file__).parent
SAMPLES = [HERE / "workloads.yaml", HERE / "policies.yaml"]
POD = (
    "apiVersion: v1\nkind: Pod\nmetadata: {name: web}\nspec: {containers: [{name: c, image: i}]}\n"
)


def objects(inputs: Inputs) -> list[Any]:
    return [each.object for each in inputs.documents]


def read_bytes(data: str | bytes) -> Inputs:
    with pytest.MonkeyPatch.context() as patch:
        raw = data.encode() if isinstance(data, str) else data
        patch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(raw)))
        return read(["-"])


def error_of(data: str | bytes) -> str:
    with pytest.raises(UsageError) as caught:
        read_bytes(data)
    return str(caught.value)


def typed_list(obj: Any) -> Any:
    item = {key: value for key, value in obj.items() if key not in ("kind", "apiVersion")}
    return {"kind": f"{obj['kind']}List", "apiVersion": obj["apiVersion"], "items": [item]}


def as_list(found: list[Any]) -> Any:
    return {"apiVersion": "v1", "kind": "List", "items": found}


FORMATS = {
    "documents": lambda found: "---\n# empty\n---\n" + yaml.safe_dump_all(found) + "---\n",
    "flow style": lambda found: yaml.safe_dump_all(found, default_flow_style=True),
    "list": lambda found: yaml.safe_dump(as_list(found), allow_unicode=True),
    "json list": lambda found: json.dumps(as_list(found), indent="\t", ensure_ascii=False),
    "json lines": lambda found: "\n".join(map(json.dumps, found)),
    "json documents": lambda found: "\n---\n".join(map(json.dumps, found)),
    "typed lists": lambda found: "".join(json.dumps(typed_list(each)) for each in found),
    "array of lists": lambda found: yaml.safe_dump([typed_list(each) for each in found]),
}
ENCODINGS = ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"]


@settings(max_examples=40)
@given(
    st.sampled_from(sorted(FORMATS)),
    st.sampled_from(ENCODINGS),
    st.sampled_from(["\n", "\r\n", "\r"]),
    st.permutations(range(5)),
)
def test_format_encoding_and_order_do_not_matter(
    form: str, encoding: str, newline: str, order: list[int]
) -> None:
    clean = objects(read(SAMPLES))
    text = FORMATS[form]([clean[i] for i in order]).replace("\n", newline)
    assert objects(read_bytes(text.encode(encoding))) == clean


def test_scalars_are_typed_as_by_kubectl() -> None:
    annotations = read(SAMPLES).of_kind("Deployment")[0]["metadata"]["annotations"]
    assert annotations == {"released": "2024-05-01", "window": "22:22", "owner": "Zoë"}
    pod = read_bytes(POD.replace("web}", "web, labels: {80: !!str 1, on: 'yes', a: }}"))
    assert objects(pod)[0]["metadata"]["labels"] == {"80": "1", "true": "yes", "a": ""}
    assert error_of(POD.replace("web}", "web, labels: {tls: on}}")).endswith(
        "Pod default/web: metadata.labels.tls: must be a string, not a boolean; put it in quotes"
    )


def test_anchors_and_merge_keys_give_separate_objects() -> None:
    text = """
apiVersion: v1
kind: List
items:
- &first {apiVersion: v1, kind: ServiceAccount, metadata: &meta {name: a, labels: {k: v}}}
- {<<: *first, kind: Namespace}
- {<<: [{metadata: {<<: *meta, name: b}}, *first]}
"""
    assert [(each["kind"], each["metadata"]) for each in objects(read_bytes(text))] == [
        ("Namespace", {"name": "a", "labels": {"k": "v"}}),
        ("ServiceAccount", {"name": "a", "labels": {"k": "v"}, "namespace": "default"}),
        ("ServiceAccount", {"name": "b", "labels": {"k": "v"}, "namespace": "default"}),
    ]


def test_a_repeated_key_is_a_warning_only_if_a_value_is_lost() -> None:
    same = read_bytes(POD + "kind: Pod\n")
    assert (objects(same), same.warnings) == (objects(read_bytes(POD)), ())
    found = read_bytes(POD + "metadata: {name: other}\n")
    assert objects(found)[0]["metadata"]["name"] == "other"
    assert found.warnings == (
        '<stdin>:5: the key "metadata" has two different values, and the last one is used, as in '
        "kubectl; is a line with --- missing?",
    )


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
def test_standard_output_of_a_cluster_dump(encoding: str) -> None:
    def pods(name: str, port: object) -> str:
        pod = yaml.safe_load(POD.replace("web", name))
        pod["spec"]["containers"][0]["ports"] = [{"containerPort": port}]
        return json.dumps(typed_list(pod), indent=4) + "\n"

    marker = "logs for container c of pod default/a ====\n"
    logs = f'==== START {marker}{{"kind": "Pod"}}\n\x1b[0m\0 no newline==== END {marker}'
    empty = '{"kind": "EventList", "apiVersion": "v1", "items": null}\n'
    found = read_bytes((empty + pods("a", 80) + logs + pods("b", 80)).encode(encoding))
    assert [each["metadata"]["name"] for each in objects(found)] == ["a", "b"]
    broken = pods("a", 80) + logs + pods("b", "http")
    line = broken[: broken.index('"http"')].count("\n") + 1
    assert error_of(broken.encode(encoding)).startswith(f"<stdin>:{line}: Pod default/b: spec.")


def test_a_directory_is_read_recursively_and_other_files_are_listed(tmp_path: Path) -> None:
    others = {
        "Chart.yaml": "apiVersion: v2\nname: shop\nversion: 1.0.0\n",
        "README.md": f"```\n{POD}```\n",
        "empty.yaml": "# nothing\n",
        "flows.yaml": "- {from: deployment/web, to: 'api:80', expect: open}\n",
        "kustomization.yaml": "kind: Kustomization\nresources: [a/b/pod.YML]\n",
        "package.json": '{"name": "shop"}',
        "tsconfig.json": '{/* a comment */ "strict": true',
        "values.yaml": "kind: Deployment\nimage: {tag: 1}\n",
    }
    for name, text in {**others, "a/b/pod.YML": f"\n{POD}", ".git/x.yaml": "kind: [\n"}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    (tmp_path / "a/loop").symlink_to(tmp_path)
    os.mkfifo(tmp_path / "z.yaml")
    found = read([tmp_path], namespace="shop")
    assert [each.origin for each in found.documents] == [f"{tmp_path}/a/b/pod.YML:2"]
    assert objects(found)[0]["metadata"] == {"name": "web", "namespace": "shop"}
    assert [Path(each).name for each in found.skipped_files] == [*others, "z.yaml"]


def test_an_input_without_objects_is_an_error(tmp_path: Path) -> None:
    with pytest.raises(UsageError, match=r"no Kubernetes objects.*\n.*missing: No such file"):
        read([SAMPLES[0], tmp_path, tmp_path / "missing"])
    assert error_of("").startswith("standard input: no Kubernetes objects")
    assert "no workload" in error_of("{apiVersion: v1, kind: ConfigMap, metadata: {name: c}}")


def test_a_later_object_replaces_an_earlier_one() -> None:
    other = POD.replace("image: i", "image: j")
    found = read([yaml.safe_load(POD), yaml.safe_load(other)])
    assert (objects(found), found.warnings) == (objects(read_bytes(other)), ())
    assert read_bytes(f"{POD}---\n{POD}").warnings == ()
    assert read_bytes(f"{POD}---\n{other}").warnings == (
        "<stdin>:6: Pod default/web replaces a different object of the same name in <stdin>:1",
    )


def test_helm_hooks_and_generated_names() -> None:
    def hook(name: str, event: str) -> str:
        return POD.replace("name: web", f"{name}, annotations: {{helm.sh/hook: '{event}'}}")

    generated = hook("generateName: migrate-", "pre-install, test")
    parts = [POD, hook("name: web", "pre-install"), hook("name: t", "test"), generated, generated]
    found = read_bytes("---\n".join(parts))
    names = [each["metadata"]["name"] for each in objects(found)]
    assert names == ["migrate-00001", "migrate-00002", "web"]
    assert "annotations" not in objects(found)[2]["metadata"]
    assert (found.skipped_kinds, found.warnings) == ({"Pod (Helm test)": 1}, ())


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (POD.replace("web", "{{ .Release.Name }}"), ":3: invalid YAML: a key must be a string; th"),
        ("{{- if .Values.enabled }}\n" + POD + "{{- end }}\n", "helm template"),
        (POD + "status:\n\tphase: Running\n", ":6: invalid YAML: found character"),
        (POD + "status: \x1b\n", ":5: YAML allows no control characters"),
        (POD.replace("spec:", "---\nspec:"), ":5: document: apiVersion: a string is required"),
        (POD + "status: " + "[" * 300 + "]" * 300, "nested too deeply (more than 200 levels)"),
        (POD + "status: &a [*a]", "anchor value contains itself"),
        (POD + "status: *a", "alias without an earlier anchor"),
        ('{"apiVersion": "v1", "kind": "List", "itmes": [{}]}', "List"),
    ],
)
def test_a_broken_manifest_is_an_error(text: str, expected: str) -> None:
    assert expected in error_of(f"{text}\n---\n{POD}")


@pytest.mark.parametrize(
    ("module", "limit", "expected"),
    [
        (files, "MAX_FILE_BYTES", "export fewer namespaces"),
        (files, "MAX_FILES", "more than 1 files"),
        (yaml_limits, "MAX_ALIASED_VALUES", "aliases expand to more than 1 values"),
        (capacity, "MAX_OBJECTS", "more than 1 objects"),
        (reader, "MAX_ERRORS", "\nand 1 more errors"),
        (reader, "MAX_COUNTED_ERRORS", r"a.yaml:1: stopped reading; correct these errors first$"),
    ],
)
def test_limits(
    module: object, limit: str, expected: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "a.yaml").write_text(POD + "a: &a [1]\nb: *a\n---\n" + POD)
    monkeypatch.setattr(module, limit, 1)
    with pytest.raises(UsageError, match=expected):
        read([tmp_path])


@pytest.mark.parametrize(
    "value", ["*hunter2", "'hunter2", "[hunter2", "hunter2: x", "@hunter2", "!!int hunter2", "\\"]
)
def test_secrets_are_neither_kept_nor_quoted(value: str) -> None:
    secret = "---\napiVersion: v1\nkind: Secret\nmetadata: {name: s}\nstringData:\n  password: "
    found = read_bytes(f"{POD}{secret}hunter2\n")
    assert "hunter2" not in repr(found)
    assert found.skipped_kinds == {"Secret": 1}
    broken = f"{POD}{secret}{value}\n".replace("\\", '"hunter2\\q"')
    assert "hunter2" not in error_of(broken.encode("latin-1"))


def test_bytes_that_are_not_utf8_cause_a_warning_that_quotes_nothing() -> None:
    (warning,) = read_bytes(f"{POD}# hunter2\xe9\n".encode("latin-1")).warnings
    assert warning.startswith("<stdin>: line 5, column 10: byte 0xE9 is not UTF-8")
    assert "hunter2" not in warning


@pytest.mark.parametrize(
    ("limit", "sample", "what"),
    [("MAX_PODS", "Pod", "pods"), ("MAX_WORKLOADS", "Deployment", "workloads")],
)
def test_reading_stops_at_the_first_object_that_the_cluster_cannot_run(
    limit: str, sample: str, what: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    written = yaml.safe_load(POD) if sample == "Pod" else read(SAMPLES).of_kind(sample)[0]
    for name in "abc":
        text = json.dumps(written | {"metadata": {"name": name}})
        # An object that is repeated counts once.
        (tmp_path / f"{name}.json").write_text(f"{text}\n{text}")
    (tmp_path / "d.yaml").write_text("apiVersion: [")
    monkeypatch.setattr(capacity, limit, 2)
    with pytest.raises(UsageError) as caught:
        read([tmp_path])
    assert str(caught.value) == (
        f"{tmp_path}/c.json:1: the input has too many {what}, the limit is 2; pass fewer namespaces"
    )


def test_finished_pods_and_other_files_count_toward_no_limit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    done = [POD.replace("web", name) + "status: {phase: Succeeded}\n" for name in "ab"]
    (tmp_path / "data.json").write_text(json.dumps(list(range(100))))
    (tmp_path / "pods.yaml").write_text("---\n".join([*done, POD]))
    monkeypatch.setattr(capacity, "MAX_PODS", 1)
    monkeypatch.setattr(capacity, "MAX_OBJECTS", 3)
    found = read([tmp_path])
    assert (len(found.documents), found.skipped_files) == (3, (f"{tmp_path}/data.json",))


def test_control_characters_are_escaped() -> None:
    message = error_of(POD.replace("web", '"a\\e[2J\\nb"') + '"\\e": 1\n')
    assert message == "<stdin>:5: Pod default/a\\x1b[2J\\nb: \\x1b: unknown field"
    other = '---\n{apiVersion: a.example/v1, kind: "\\e", metadata: {name: a}}'
    assert read_bytes(POD + other).skipped_kinds == {"\\x1b": 1}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('{"a":' * 300, "nested too deeply"),
        (f"s: &s {'x' * 20_000}\nl: [{'*s,' * 1000}]", "excessive aliasing"),
    ],
    ids=["depth", "aliases"],
)
def test_a_named_file_over_a_limit_is_reported_although_it_is_no_manifest(
    text: str, expected: str, tmp_path: Path
) -> None:
    large = tmp_path / "large.yaml"
    large.write_text(text)
    (tmp_path / "pod.yaml").write_text(POD)
    with pytest.raises(UsageError, match=rf"large\.yaml:\d: .*{expected}"):
        read([large])
    assert expected in error_of(text)
    (warning,) = read([large, tmp_path / "pod.yaml"]).warnings
    assert expected in warning
    in_directory = read([tmp_path])
    assert (in_directory.skipped_files, in_directory.warnings) == ((str(large),), ())
