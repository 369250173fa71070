"""The change that has broken a reference of an Ingress or a route, and when it is undone."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.changes.listing import with_changes
from podwire.diagnosis.core.changes.references import breaking_change
from podwire.diagnosis.core.services.gateways import gateway_finding, gateway_snapshot
from podwire.diagnosis.core.services.ingress_backends import missing_backend
from podwire.emulator.kube.gateway.reasons import route_faults
from podwire.emulator.userland.ingress.core.routes import routes_of
from tests.support.diagnosis.edits import Delete, edited
from tests.support.diagnosis.evidence import Fields, service
from tests.support.diagnosis.servers import admin_service, custom, route, site
from tests.support.diagnosis.services import finding, ingress
from tests.support.gateways import backend, grant

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.finding import Finding

WEB, RENUMBERED = service("web"), service("web", port=81)


def of_ingress(*writes: Any) -> tuple[Finding, Finding]:
    """Return the finding about the backend of the Ingress shop, without and with its changes."""
    evidence = edited(site(), *writes)
    (path,) = routes_of(evidence.get("Ingress", "shop", "default"))
    plain = missing_backend(path, evidence)
    return plain, with_changes(plain, None, evidence)


@pytest.mark.parametrize(
    ("write", "clause", "action"),
    [
        (Delete(WEB), "Service web was deleted", "create the Service again"),
        (
            RENUMBERED,
            "in Service web, spec.ports[0].port changed from 80 to 81",
            "undo that change",
        ),
    ],
)
def test_a_change_of_the_backend_is_named_and_undone(write: Any, clause: str, action: str) -> None:
    unrelated = ingress("later", backend="admin"), admin_service(target_port=81)
    plain, found = of_ingress(ingress(), write, *unrelated)
    assert found.cause == f"{plain.problem}; this follows a change: {clause}."
    (change,) = found.changes
    assert found.remedy == f"If that was not intended, {action}: {change.undo}"
    assert change.age_s == 30


def test_a_reference_that_has_never_worked_follows_no_change() -> None:
    plain, found = of_ingress(RENUMBERED, ingress())
    assert found == plain


@pytest.mark.parametrize(
    "writes",
    [
        pytest.param([ingress(backend_port=81)], id="own-mistake"),
        pytest.param([RENUMBERED, ingress("later", backend_port=81)], id="breaks-another"),
        pytest.param([RENUMBERED, ingress("later")], id="opens-another"),
    ],
)
def test_some_changes_are_named_but_not_undone(writes: list[Fields]) -> None:
    plain, found = of_ingress(ingress(), *writes)
    assert "this follows a change" in found.cause
    assert (found.remedy, len(found.changes)) == (plain.remedy, 1)


def test_another_problem_of_the_object_is_not_explained_by_that_change() -> None:
    evidence = edited(site(ingress()), RENUMBERED)
    for subject in ("Ingress/shop", "Ingress/gone"):
        assert breaking_change(finding("ingress-backend", subject, "No TLS.", ""), evidence) is None


def test_a_route_gets_its_grant_or_its_backend_back_instead_of_a_new_permission() -> None:
    permission = custom(grant("data", "HTTPRoute", "Service"))
    foreign = route({"backendRefs": [backend("web", namespace="data")]})

    def remedy(*writes: Any) -> str:
        evidence = edited(site(service("web", namespace="data")), *writes)
        (reason,) = route_faults(gateway_snapshot(evidence), evidence.all(foreign["kind"])[0])
        return with_changes(gateway_finding(reason, evidence), None, evidence).remedy

    assert remedy(foreign).startswith("This opens")
    assert "create the ReferenceGrant again" in remedy(permission, foreign, Delete(permission))
    assert "undo that change" in remedy(route({"backendRefs": [backend("web")]}), foreign)
