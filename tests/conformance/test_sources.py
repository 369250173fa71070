"""The changes to upstream's sources before they are built, and the report of results."""

from __future__ import annotations

import json

from tests.conformance.results import EXCEPTIONS, read, table, with_exception
from tests.conformance.upstream import only_last, with_sources


def test_source_packages_use_the_same_mirrors_as_binary_packages() -> None:
    old = (
        "deb http://mirror.test/debian stable main\ndeb-src http://x.test/ stable main\n# deb no\n"
    )
    new = "Types: deb\nURIs: http://mirror.test/debian\n"
    assert with_sources(old) == f"{old}deb-src http://mirror.test/debian stable main\n"
    assert with_sources(new) == "Types: deb deb-src\nURIs: http://mirror.test/debian\n"


def test_a_go_file_without_its_first_tests_needs_fewer_imports() -> None:
    source = """package network

import (
	"fmt"
	v1 "k8s.io/api/core/v1"

	"k8s.io/kubernetes/test/e2e/framework/cloud"
)

var _ = Describe("Clouds", func() { cloud.Ask(fmt.Sprint(1)) })

var _ = Describe("Ingress API", func() { use(v1.Pod{}) })
"""
    assert (
        only_last(source, '"Ingress API"')
        == """package network

import (
	v1 "k8s.io/api/core/v1"

)

var _ = Describe("Ingress API", func() { use(v1.Pod{}) })
"""
    )


def test_the_table_counts_and_gives_reasons() -> None:
    def line(name: str, state: str, message: str = "") -> str:
        other = {"seconds": 2.4, "where": "a.go:1", "output": ""}
        return json.dumps({"name": name, "state": state, "message": message, **other})

    results = read(
        [
            line("one", "passed"),
            line("two", "skipped", "needs\na cloud"),
            line("three  (3)", "failed", "no"),
        ]
    )
    results.append(with_exception(results[-1]._replace(name=next(iter(EXCEPTIONS)))))
    lines = table({"sig-a": results, "b": []}).splitlines()
    assert lines[:9] == [
        "         passed    failed  excepted   skipped",
        "sig-a         1         1         1         1",
        "b             0         0         0         0",
        "",
        "skipped     2 s  two",
        "        needs a cloud",
        "failed      2 s  three (3)",
        "        no",
        f"excepted    2 s  {next(iter(EXCEPTIONS))}",
    ]
