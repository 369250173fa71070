"""An invalid Ingress causes a warning, and is still analyzed."""

from __future__ import annotations

import pytest

from podwire.apps.reach.core.named.routes import backends
from podwire.apps.reach.inputs.reader import read
from tests.support.reach.manifests import deployment, obj

BACKEND = {"service": {"name": "api", "port": {"number": 80}}}


@pytest.mark.parametrize(
    ("spec", "problem", "services"),
    [
        ({"defaultBackend": BACKEND}, "", ["api"]),
        ({}, "defaultBackend", []),
        (None, "defaultBackend", []),
        ({"rules": [5]}, "must be a mapping", []),
        ({"rules": [{"http": {"paths": [None]}}]}, "pathType", []),
        ({"rules": [{"http": {"paths": [{"backend": BACKEND}]}}]}, "pathType", ["api"]),
    ],
)
def test_an_ingress_is_validated(spec: object, problem: str, services: list[str]) -> None:
    ingress = obj("networking.k8s.io/v1", "Ingress", "web", "shop", spec=spec)
    inputs = read([deployment("api", 80), ingress])
    assert [problem in warning for warning in inputs.gaps] == ([True] if problem else [])
    assert [each.service for each in backends(inputs.references[0].object)] == services
