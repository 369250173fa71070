"""Who may use the kubelet's API, and which streams a request asks for."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.agents.kubelet.api.access import rejection

API_SERVER = "kube-apiserver-kubelet-client"


def certificate(user: str, *groups: str) -> dict[str, Any]:
    subject = [(("organizationName", group),) for group in groups]
    return {"subject": (*subject, (("commonName", user),))}


@pytest.mark.parametrize(
    ("authorization", "presented", "status"),
    [
        ("Bearer secret", None, None),
        ("Bearer secret", certificate("jane"), None),
        ("", certificate(API_SERVER, "system:masters"), None),
        ("Bearer other", certificate("admin", "dev", "system:masters"), None),
        ("", None, 401),
        ("", {}, 401),
        ("Bearer \udcff", None, 401),
        ("", certificate(API_SERVER), 403),
        ("", certificate("system:masters"), 403),
        ("", certificate("system:node:node-0", "system:nodes"), 403),
    ],
)
def test_the_token_or_a_certificate_of_an_administrator_gives_access(
    authorization: str, presented: dict[str, Any] | None, status: int | None
) -> None:
    rejected = rejection("secret", authorization, presented)
    assert (rejected and rejected.status) == status
