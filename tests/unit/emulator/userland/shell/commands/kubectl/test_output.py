"""JSONPath templates and YAML as kubectl prints them."""

from __future__ import annotations

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery import jsonpath
from podwire.emulator.userland.shell.commands.kubectl.core.documents import (
    exported,
    to_json,
    to_yaml,
)
from podwire.emulator.userland.shell.commands.kubectl.core.release import RELEASES

PODS = {
    "kind": "List",
    "items": [
        {"metadata": {"name": "a", "labels": {"x.io/tier": "web"}}, "n": 1},
        {"metadata": {"name": "b", "labels": {}}, "n": 2},
    ],
}


@pytest.mark.parametrize(
    ("template", "text"),
    [
        ("{.kind}", "List"),
        ("{.items[*].metadata.name}", "a b"),
        ("{.items[0].metadata.name}-{.items[-1].n}", "a-2"),
        ("{.items[0:1].n}", "1"),
        ("{..name}", "a b"),
        (r"{.items[0].metadata.labels.x\\.io/tier}".replace("\\\\", "\\"), "web"),
        ("{.items[0]['metadata'].name}", "a"),
        ("{.items[?(@.n==2)].metadata.name}", "b"),
        ('{.items[?(@.metadata.name!="b")].n}', "1"),
        ('{range .items[*]}{.metadata.name}{"\\t"}{.n}{"\\n"}{end}', "a\t1\nb\t2\n"),
        ("{.items[0].metadata}", '{"labels":{"x.io/tier":"web"},"name":"a"}'),
        ("{.nothing}", ""),
    ],
)
def test_templates(template: str, text: str) -> None:
    assert jsonpath.render(template, PODS) == text


@pytest.mark.parametrize("template", ["{.items[5]}", "{range .items}", "{end}", "{.a", "{.a[x]}"])
def test_invalid_templates_are_rejected(template: str) -> None:
    with pytest.raises(UsageError, match="jsonpath"):
        jsonpath.render(template, {"items": [], "a": [1]})


def test_yaml_quotes_what_would_be_read_as_something_else() -> None:
    obj = {
        "time": "2018-08-21T14:47:48Z",
        "list": ["80", "true", "yes", "1e10", "25%", "", "a: b", "x"],
        "lines": "a\nb\n",
        "none": None,
        "empty": {},
    }
    assert to_yaml(obj, RELEASES["1.37"]) == (
        'empty: {}\nlines: |\n  a\n  b\nlist:\n- "80"\n- "true"\n- "yes"\n- "1e10"\n- 25%\n'
        '- ""\n- \'a: b\'\n- x\nnone: null\ntime: "2018-08-21T14:47:48Z"\n'
    )
    assert "time: 2018-08-21T14:47:48Z\n" in to_yaml(obj, RELEASES["1.11"])


def test_json_is_indented_and_escapes_html() -> None:
    assert to_json({"b": "<a>", "a": 1}) == '{\n    "a": 1,\n    "b": "\\u003ca\\u003e"\n}\n'


def test_exported_objects_omit_cluster_specific_fields() -> None:
    found = exported(
        {
            "kind": "Deployment",
            "metadata": {
                "name": "rng",
                "namespace": "default",
                "uid": "1",
                "resourceVersion": "2",
                "generation": 3,
                "creationTimestamp": "2018-08-21T14:47:48Z",
            },
            "spec": {"replicas": 1},
            "status": {"replicas": 1},
        }
    )
    assert found == {
        "kind": "Deployment",
        "metadata": {"name": "rng", "generation": 1, "creationTimestamp": None},
        "spec": {"replicas": 1},
        "status": {},
    }
