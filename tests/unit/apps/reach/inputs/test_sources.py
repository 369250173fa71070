"""Kustomizations and charts are rejected, unless their files are what they deploy."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from podwire.apps.reach.inputs.reader import read
from podwire.emulator.base.errors import UsageError
from tests.support.reach.manifests import obj
from tests.support.reach.trees import (
    CHART,
    PATCHES,
    TEMPLATE,
    account,
    error_of,
    listing,
    names,
    write,
)

if TYPE_CHECKING:
    from pathlib import Path


@pytest.fixture(autouse=True)
def _without_tools(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))


@pytest.mark.parametrize(
    "tree",
    [
        {"kustomization.yaml": listing("./a.yaml", patches=[], images=[{"name": "i"}])},
        {"Kustomization": listing("a.yaml", kind="Component")},
        {"kustomization.yml": listing("a.yaml", namespace="default")},
        {"kustomization.yaml": listing("a.yaml"), "x.yaml": obj("v1", "Secret", "unlisted")},
        {"kustomization.yaml": listing("a.yaml", bases=["b"]), "b/Kustomization": listing()},
        {
            "kustomization.yaml": obj(
                "kustomize.toolkit.fluxcd.io/v1", "Kustomization", "k", spec={}
            )
        },
        {"other/kustomization.yaml": listing()},
        {
            "on/Kustomization": listing(),
            "off/Kustomization": listing(kind="Component", patches=PATCHES),
        },
        {f"chart/{name}": text for name, text in (CHART | {"templates/_a.tpl": "{{"}).items()},
        {"backup.tgz": "no archive"},
    ],
)
def test_files_are_read_if_building_changes_nothing(tree: dict[str, Any]) -> None:
    write({"a.yaml": account("a"), **tree})
    assert names("in") == names("in", build=True) == ["a"]


@pytest.mark.parametrize(
    ("tree", "reason"),
    [
        ({"kustomization.yaml": listing("a.yaml", patches=PATCHES)}, "has patches"),
        ({"kustomization.yml": listing("a.yaml", namePrefix="x-")}, "has namePrefix"),
        ({"Kustomization": listing("a.yaml", namespace="shop")}, "sets the namespace"),
        ({"kustomization.yaml": "resources:\n# - a.yaml\n"}, "does not include in/a.yaml"),
        ({"kustomization.yaml": listing("a.yaml", "https://git.example/b")}, "includes https:"),
        ({"kustomization.yaml": listing("a.yaml", "b.txt"), "b.txt": account("b")}, "b.txt"),
        ({"kustomization.yaml": listing("a.yaml", "\0", "x" * 5000)}, "includes \\x00"),
        ({"x/y/kustomization.yaml": listing(commonLabels={"a": "b"})}, "in/x/y: this"),
        (
            {
                "kustomization.yaml": listing("a.yaml"),
                "off/kustomization.yaml": listing("b.yaml", kind="Component"),
                "off/b.yaml": account("b"),
            },
            "does not include in/off/b.yaml",
        ),
        (
            {
                "kustomization.yaml": listing("a.yaml", components=["on"]),
                "on/kustomization.yaml": listing(kind="Component", patches=PATCHES),
            },
            "in/on/kustomization.yaml has patches",
        ),
        (
            {"Kustomization": listing("a.yaml"), "b.yaml": obj("a.example/v1", "HTTPRoute", "b")},
            "does not include in/b.yaml",
        ),
        (CHART | TEMPLATE, "a.yaml is a template"),
        (CHART | {"templates/b.tpl": account("b")}, "b.tpl is a template"),
        (CHART | {"templates/b.yaml": account("b")}, "does not include in/a.yaml"),
        (CHART | {"charts/sub.tgz": ""}, "includes other charts"),
        (
            {
                "c/Chart.yaml": CHART["Chart.yaml"],
                "c/.helmignore": "old/\n",
                "c/templates/old/b.yaml": account("b"),
            },
            "does not include in/c/templates/old/b.yaml",
        ),
    ],
)
def test_what_deploys_something_else_is_rejected(tree: dict[str, Any], reason: str) -> None:
    write({"a.yaml": account("a"), **tree})
    problem, advice, _command = error_of("in").splitlines()
    assert reason in problem
    assert "--build" in advice


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("configMapGenerator", [{"name": "settings", "literals": ["LOG_LEVEL=info"]}]),
        ("commonLabels", {"team": "a"}),
        ("patches", [{"patch": "spec: {replicas: 2}"}, {"path": "patch.json"}]),
        ("patchesStrategicMerge", ["spec: {replicas: 2}"]),
    ],
)
def test_a_change_of_no_connection_warns_and_is_built_on_request(field: str, value: Any) -> None:
    write({"a.yaml": account("a"), "kustomization.yaml": listing("a.yaml", **{field: value})})
    write({"patch.json": [{"op": "remove", "path": "/spec/strategy"}]})
    assert names("in") == ["a"]
    (warning,) = read(["in"]).gaps
    assert warning.startswith(f"in/kustomization.yaml is read without its {field},")
    assert "PATH" in error_of("in", build=True)


def test_an_outage_needs_the_replicas_and_labels_need_all_selectors() -> None:
    fields = {"replicas": [{"name": "a", "count": 2}], "labels": [{"pairs": {"team": "a"}}]}
    write({"a.yaml": account("a"), "kustomization.yaml": listing("a.yaml", **fields)})
    with pytest.raises(UsageError, match="has replicas\n"):
        read(["in"], counts_replicas=True)
    with pytest.raises(UsageError, match="has labels\n"):
        read(["in", account("b")])


def test_a_namespace_also_changes_references_and_namespaces() -> None:
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "r"}

    def binding(namespace: str) -> Any:
        subjects = [{"kind": "ServiceAccount", "name": "a", "namespace": namespace}]
        version = "rbac.authorization.k8s.io/v1"
        return obj(version, "ClusterRoleBinding", "b", roleRef=role, subjects=subjects)

    write({"kustomization.yaml": listing("a.yaml", namespace="shop")})
    for unchanged in (binding("shop"), obj("v1", "Namespace", "shop"), account("a", "shop")):
        write({"a.yaml": unchanged})
        assert len(names("in")) == 1
    for changed in (binding("other"), obj("v1", "Namespace", "other"), account("a", "other")):
        write({"a.yaml": changed})
        assert "sets the namespace" in error_of("in")


def test_applications_may_share_a_component_but_not_define_an_object_differently() -> None:
    write({"shared/kustomization.yaml": listing(kind="Component")})
    for name in "ab":
        kustomization = listing("x.yaml", components=["../shared"])
        write({f"{name}/kustomization.yaml": kustomization, f"{name}/x.yaml": account(name)})
    assert names("in") == ["a", "b"]
    write({"b/x.yaml": account("a", labels={"stage": "b"})})
    assert "in/a and in/b each define ServiceAccount default/a differently" in error_of("in")
    assert names("in/a", "in/b") == ["a"]


@pytest.mark.parametrize(
    ("tree", "expected"),
    [
        ({"a/Kustomization": listing(), "a/b/Kustomization": listing()}, "not include in/a/b"),
        ({"a/Kustomization": listing("../b"), "b/Kustomization": listing("../a")}, "cycle"),
        (CHART | TEMPLATE | {"Kustomization": listing()}, "has Chart.yaml and Kustomization"),
        ({"kustomization.yaml": "resources: ["}, "in/kustomization.yaml: line"),
        ({"kustomization.yaml": "- a.yaml"}, "expected a kustomization"),
    ],
)
def test_an_unclear_tree_is_rejected_even_with_build(tree: dict[str, Any], expected: str) -> None:
    write(tree)
    assert expected in error_of("in", build=True)
