"""The JSON Schema of the cluster file agrees with the validation."""

from __future__ import annotations

import ast
import contextlib
import dataclasses
import json
import re
import textwrap
from typing import TYPE_CHECKING, Any

import pytest
import yaml
from jsonschema import Draft7Validator

from podwire.agents import networks
from podwire.cli.main import main
from podwire.cluster.spec.cluster_file import API_VERSION, load_spec
from podwire.cluster.spec.field_descriptions import DESCRIPTIONS
from podwire.cluster.spec.schema import cluster_schema
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.yaml_limits import FAST_PARSER
from podwire.emulator.spec.fields import Fields
from tests.support.other_packages import metadata_of
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

SCHEMA = cluster_schema(networks.NAMES)
VALIDATOR = Draft7Validator(SCHEMA)


def walk(schema: dict[str, Any], path: str = "") -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield all fields below a mapping with their paths."""
    for name, field in schema.get("properties", {}).items():
        yield f"{path}{name}", field
        yield from walk(field, f"{path}{name}.")
        yield from walk(field.get("items", {}), f"{path}{name}[].")


# The pod network ("" for any), the path and the schema of every field.
FIELDS = [("", *each) for each in walk(SCHEMA)] + [
    (name, path, field)
    for name, network in SCHEMA["definitions"].items()
    for path, field in walk(network, "network.")
    if path != "network.type"
]


# The mandatory fields of list entries.
REQUIRED = {
    "taints[]": {"key": "a"},
    "routers[]": {"name": "tor-0"},
    "links[]": {"ends": ["spine-0", "spine-1"]},
}


def document_with(network: str, path: str, value: Any) -> dict[str, Any]:
    """The smallest cluster file that has this value at this path."""
    for part in reversed(path.split(".")):
        if part in REQUIRED:
            value = {**REQUIRED[part], **value}
        if part == "zones" and "." in path:
            value = {"count": 2, **value}
        if part == "topology" and "." in path:
            value = {"shape": "random:0.7", **value}
        value = {part[:-2]: [value]} if part.endswith("[]") else {part: value}
    if path.startswith(("spines", "routers[]", "links[]", "loadBalancerMode")):
        value = {"racks": 1, **value}
    if network:
        value["network"]["type"] = network
    return value


def is_accepted(document: Any) -> bool:
    try:
        load_spec(json.dumps(document))
    except UsageError:
        return False
    return True


def cluster_files() -> Iterator[tuple[str, Any]]:
    """Yield the cluster files among YAML files and among the YAML blocks of Markdown files."""
    patterns = ("*.md", "docs/*.md", "examples/**/*.md", "examples/**/*.yaml")
    for pattern in (*patterns, "agents/*/presets/*.yaml", "tests/released/**/*.yaml"):
        for path in sorted(ROOT.glob(pattern)):
            texts = [path.read_text()]
            if path.suffix == ".md":
                texts = re.findall(r"```ya?ml\n(.*?)^ *```", texts[0], re.DOTALL | re.MULTILINE)
            for text in texts:
                # Manifests with several documents or with placeholders are not cluster files.
                with contextlib.suppress(yaml.YAMLError):
                    document = yaml.load(textwrap.dedent(text), FAST_PARSER)
                    if is_cluster_file(document):
                        yield path.relative_to(ROOT).as_posix(), document


def is_cluster_file(document: Any) -> bool:
    if not isinstance(document, dict):
        return False
    if "apiVersion" in document:
        return document["apiVersion"] == API_VERSION
    # Compose files have "name" too, and kind's files "nodes".
    fields = SCHEMA["properties"].keys() - {"name", "kind"}
    return "kind" not in document and not fields.isdisjoint(document)


@pytest.fixture
def with_example_network(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(str(metadata_of(ROOT / "examples/own-network", tmp_path)))


def test_it_is_a_valid_schema() -> None:
    Draft7Validator.check_schema(SCHEMA)


@pytest.mark.usefixtures("with_example_network")
def test_all_cluster_files_of_the_repository_pass() -> None:
    validator = Draft7Validator(cluster_schema(networks.installed()))
    files = list(cluster_files())
    errors = [(path, each.message) for path, file in files for each in validator.iter_errors(file)]
    assert errors == []
    assert {path.split("/")[0] for path, _ in files} >= {"docs", "examples", "agents", "tests"}


@pytest.mark.parametrize(
    "text",
    [
        "node: 3",
        "nodes: three",
        "nodes: 0",
        "nodes: [Worker_1]",
        "nodes: [{lables: {a: b}}]",
        "nodes: [{labels: {a: 1}}]",
        "nodes: [{taints: [{effect: NoSchedule}]}]",
        "nodes: [{taints: [{key: a, effect: noschedule}]}]",
        "network: flanel",
        "network: {type: flanel}",
        "network: {blockSize: 26}",
        "network: {type: flannel, backend: hostgw}",
        "network: {type: calico, backend: vxlan}",
        "network: {type: calico, blockSize: 33}",
        "network: {type: calico, bfd: {intervall: 100ms}}",
        "network: {type: gossip, profile: quick}",
        "network: {type: weave, seed: random}",
        "serviceCIDR: 10.3.0/16",
        "era: 2018",
        "kubeProxy: {mode: ipvs}",
        "timings: {evictAfter: 300}",
        "etcd: {endpoints: 'http://127.0.0.1:2379'}",
        "apiVersion: v1",
    ],
)
def test_mistakes_fail_both_the_schema_and_the_validation(text: str) -> None:
    document = yaml.safe_load(text)
    assert not VALIDATOR.is_valid(document)
    assert not is_accepted(document)


@pytest.mark.slow
def test_the_schema_rejects_no_value_that_the_validation_accepts() -> None:
    values = [None, True, 0, 1, 24, 1400, 1.5, "", "a", "0", "1m30s", "100ms", "none", "172.17.4.9"]
    values += ["10.9.0.0/16", "172.17.4.9/24", "127.0.0.1:53", "4000-5000", [], {}, {"a": None}]
    values += [["a"], ["/a"], ["8080:80"], [None], [{}], {"a": "b"}]
    rejected = [
        document
        for network, path, _ in FIELDS
        for document in (document_with(network, path, value) for value in values)
        if is_accepted(document) and not VALIDATOR.is_valid(document)
    ]
    assert rejected == []


def test_defaults_and_enum_values_are_accepted_and_values_out_of_range_are_not() -> None:
    for network, path, field in FIELDS:
        for value in field.get("enum", ()):
            assert is_accepted(document_with(network, path, value)), (path, value)
        if "default" in field:
            explicit, absent = (
                load_spec(json.dumps(document_with(network, path, value)))
                for value in (field["default"], None)
            )
            if path == "rbac":  # only an explicit value overrides that of a stored cluster
                absent = dataclasses.replace(absent, is_rbac_implied=False)
            assert explicit == absent, path
        for limit, step in (("minimum", -1), ("maximum", 1)):
            if limit in field:
                assert not is_accepted(document_with(network, path, field[limit] + step)), path


def test_every_field_has_a_type_and_a_description() -> None:
    assert [path for _, path, field in FIELDS if not {"type", "description"} <= set(field)] == []


def test_every_description_belongs_to_a_field() -> None:
    described = {("", path) for path in DESCRIPTIONS if path != "network.podCIDR"} | {
        (name, f"network.{path}")
        for name in networks.NAMES
        for path in networks.find(name).field_descriptions
    }
    assert described == {(network, path) for network, path, _ in FIELDS}


def test_every_field_that_the_source_reads_is_in_the_schema() -> None:
    """This finds a field that is read only under a condition that no sample file meets."""
    sources = [*ROOT.glob("podwire/cluster/spec/*.py"), *ROOT.glob("agents/*/*.py")]
    sources.remove(ROOT / "podwire/cluster/spec/schema.py")
    readers = [text for path in sources if "spec.fields import" in (text := path.read_text())]
    read = {
        call.args[0].value
        for text in readers
        for call in ast.walk(ast.parse(text))
        if isinstance(call, ast.Call)
        and isinstance(call.func, ast.Attribute)
        and hasattr(Fields, call.func.attr)
        and call.args
        and isinstance(call.args[0], ast.Constant)
        and isinstance(call.args[0].value, str)
    }
    assert {"joinsLast", "effect", "multiplier", "seed"} <= read
    assert read - {path.rpartition(".")[2] for _, path, _ in FIELDS} == set()


@pytest.mark.usefixtures("with_example_network")
def test_the_command_includes_networks_of_other_packages(
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert main(["schema"]) == 0
    schema = json.loads(capsys.readouterr().out)
    validator = Draft7Validator(schema)
    assert "prefix length" in str(schema["definitions"]["static"]["properties"]["subnetLen"])
    assert not validator.is_valid({"network": {"type": "static", "subnetlen": 25}})
    # Its lower limit depends on podCIDR.
    network = {"type": "static", "podCIDR": "11.0.0.0/8", "subnetLen": 10}
    assert is_accepted({"network": network})
    assert validator.is_valid({"network": network})
