"""A closed port of a Gateway is explained by the edit that has removed its listener."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.model.attempt import Attempt, Destination
from podwire.diagnosis.core.servers.former_listeners import why_listener_is_gone
from tests.support.diagnosis.edits import annotated, edited
from tests.support.diagnosis.evidence import Fields, service
from tests.support.diagnosis.servers import EDGE_IP, URL, edge, route, site
from tests.support.diagnosis.services import POD_CLIENT, about, finding
from tests.support.gateways import GROUP, listener

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.finding import Finding

CLOSED = finding("service-port", "Service/edge", "It has no port 80.", "Add it.")
NO_RULE = finding("gateway-no-rule", f"Gateway.{GROUP}/edge", "It has no listener.", "Add one.")
MOVED = edge(listener("http", 8080))


def explained(*writes: Fields, known: Finding = CLOSED, url: Destination = URL) -> Any:
    evidence = edited(site(service("edge", ip=EDGE_IP)), *writes)
    return why_listener_is_gone(known, Attempt(POD_CLIENT, url), evidence)


@pytest.mark.parametrize("known", [CLOSED, NO_RULE])
def test_a_listener_that_has_moved_is_moved_back(known: Finding) -> None:
    found = explained(route(), MOVED, annotated(MOVED), known=known)
    assert (found.kind, found.subject) == (NO_RULE.kind, NO_RULE.subject)
    assert found.cause == (
        "Gateway edge has no listener on port 80, only on 8080; this follows a change: "
        "in Gateway edge, spec.listeners[0].port changed from 80 to 8080."
    )
    assert found.remedy.startswith("If clients still use port 80, undo that change: kubectl patch")


def test_other_failures_are_not_explained_by_that_edit() -> None:
    assert explained(MOVED, known=replace(CLOSED, subject=about("Service/web"))) is None
    assert explained(MOVED, known=replace(CLOSED, kind="target-port")) is None
    assert explained(MOVED, known=replace(NO_RULE, kind="gateway-condition")) is None
    assert explained(MOVED, url=URL._replace(port=81)) is None
    assert explained(annotated(edge())) is None


def test_the_host_of_a_listener_matters_only_to_a_url_with_a_name() -> None:
    narrowed = edge(listener("http", hostname="other.test"))
    assert "no listener on port 80 for that host;" in explained(narrowed).cause
    assert explained(narrowed, url=URL._replace(host=EDGE_IP)) is None
    assert explained(narrowed, url=URL._replace(scheme="")) is None


def test_the_protocol_returns_with_the_port() -> None:
    assert '"HTTP"' in explained(edge(listener("http", 443, "HTTPS"))).remedy


def test_no_undo_detaches_a_route_from_the_new_port() -> None:
    def remedy(parent: str) -> str:
        return explained(MOVED, route(parents=[{"name": parent, "port": 8080}])).remedy

    assert remedy("edge") == "Add a listener on port 80; an undo would detach HTTPRoute shop."
    assert remedy("other").startswith("If clients still use port 80")
