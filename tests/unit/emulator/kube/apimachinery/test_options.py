"""Queries decode into options by Kubernetes' rules, and paths into routes."""

from __future__ import annotations

import pytest
from yarl import URL

from podwire.emulator.kube.apimachinery.options import (
    CreateOptions,
    DeleteOptions,
    GetOptions,
    ListOptions,
    PatchOptions,
)
from podwire.emulator.kube.apimachinery.query import decode
from podwire.emulator.kube.apimachinery.routes import Route, route_of
from podwire.emulator.kube.apimachinery.status import StatusError


def decoded[T](kind: type[T], query: str) -> T:
    return decode(kind, URL(f"/?{query}").query)


@pytest.mark.parametrize(
    ("text", "value"),
    [("True", True), ("1", True), ("", True), ("no", True), ("FALSE", False), ("0", False)],
)
def test_only_zero_and_false_are_false(text: str, value: bool) -> None:
    assert decoded(ListOptions, f"watch={text}").watch is value


def test_the_first_of_repeated_values_counts_and_unknown_parameters_do_not() -> None:
    options = decoded(ListOptions, "limit=%2B02&limit=9&continue=x&colour=red")
    assert options == ListOptions(limit=2, continue_="x")


@pytest.mark.parametrize("text", ["", "x", "1.5", "1_0", " 1", "١", str(2**63), "9" * 5000])
def test_an_integer_is_decimal_and_has_64_bits(text: str) -> None:
    with pytest.raises(StatusError, match=r"strconv\.ParseInt") as caught:
        decoded(ListOptions, f"limit={text}")
    assert caught.value.code == 400


@pytest.mark.parametrize(
    ("kind", "query", "field"),
    [
        (CreateOptions, "dryRun=true", "dryRun"),
        (CreateOptions, "fieldValidation=strict", "fieldValidation"),
        (CreateOptions, "fieldManager=" + "m" * 129, "fieldManager"),
        (CreateOptions, "fieldManager=a%09b", "fieldManager"),
        (DeleteOptions, "propagationPolicy=", "propagationPolicy"),
        (DeleteOptions, "propagationPolicy=Orphan&orphanDependents=true", "propagationPolicy"),
        (ListOptions, "resourceVersionMatch=Exact", "resourceVersionMatch"),
        (ListOptions, "sendInitialEvents=false", "sendInitialEvents"),
        (ListOptions, "watch=1&sendInitialEvents=true", "resourceVersionMatch"),
        (ListOptions, "watch=1&continue=x", "resourceVersionMatch"),
    ],
)
def test_an_invalid_option_is_named(kind: type, query: str, field: str) -> None:
    with pytest.raises(StatusError) as caught:
        decoded(kind, query).validated()
    details = caught.value.details
    assert (caught.value.code, details["kind"]) == (422, kind.__name__)
    assert [cause["field"] for cause in details["causes"]] == [field]


def test_force_belongs_to_an_apply_and_an_apply_needs_a_manager() -> None:
    assert decoded(PatchOptions, "force=True&fieldManager=m").validated_for(is_apply=True).force
    with pytest.raises(StatusError, match="force: Forbidden"):
        decoded(PatchOptions, "force=false").validated_for(is_apply=False)
    with pytest.raises(StatusError, match="fieldManager: Required"):
        PatchOptions().validated_for(is_apply=True)


def test_export_is_rejected() -> None:
    with pytest.raises(StatusError, match="no longer supported"):
        decoded(GetOptions, "export=true").validated()


def test_admission_sees_the_options_of_a_deletion_as_they_are_written_in_a_body() -> None:
    options = decoded(DeleteOptions, "orphanDependents=True&gracePeriodSeconds=0&uid=u&dryRun=All")
    assert options.policy == "Orphan"
    assert options.as_object() == {
        "kind": "DeleteOptions",
        "apiVersion": "meta.k8s.io/v1",
        "dryRun": ["All"],
        "gracePeriodSeconds": 0,
        "orphanDependents": True,
        "preconditions": {"uid": "u"},
    }
    assert DeleteOptions.from_object(options.as_object()) == options


@pytest.mark.parametrize(
    ("query", "is_exact", "page_size"),
    [
        ("limit=5", False, 5),
        ("limit=-1", False, 0),
        ("limit=5&resourceVersion=0", False, 0),
        ("limit=5&resourceVersion=7", True, 5),
        ("limit=5&resourceVersion=7&resourceVersionMatch=NotOlderThan", False, 5),
        ("resourceVersion=7", False, 0),
    ],
)
def test_the_revision_and_pages_of_a_list(query: str, is_exact: bool, page_size: int) -> None:
    options = decoded(ListOptions, query)
    assert (options.is_exact, options.page_size) == (is_exact, page_size)


@pytest.mark.parametrize(
    ("request_line", "route"),
    [
        ("GET /apis/apps/v1", None),
        ("GET /api/v1/pods?watch=True", Route("watch", "", "v1", "pods")),
        ("GET /api/v1/nodes/n?watch=true", Route("get", "", "v1", "nodes", name="n")),
        ("GET /api/v1/watch/namespaces/a/pods/p", Route("watch", "", "v1", "pods", "a", "p")),
        ("DELETE /api/v1/namespaces/a/pods", Route("deletecollection", "", "v1", "pods", "a")),
        (
            "PUT /api/v1/namespaces/a/finalize",
            Route("update", "", "v1", "namespaces", "", "a", "finalize"),
        ),
        (
            "GET /api/v1/proxy/nodes/n/x/y",
            Route("proxy", "", "v1", "nodes", "", "n", "proxy", ("x", "y")),
        ),
    ],
)
def test_routes(request_line: str, route: Route | None) -> None:
    method, target = request_line.split()
    assert route_of(method, URL(target).path, URL(target).query) == route
