"""A change that has led traffic into a closed policy is undone, and the policy stays closed."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.changes.before_opening import undo_instead, undoes_a_change
from podwire.diagnosis.core.model.change import Change
from podwire.emulator.base.remedy import Remedy
from tests.support.diagnosis.edits import annotated, edited
from tests.support.diagnosis.evidence import service
from tests.support.diagnosis.policies import WEAVE, dropped, policy
from tests.support.diagnosis.servers import WEB_IP, site
from tests.support.diagnosis.services import CLUSTER_IP, about, attempt, client_pod, finding

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.attempt import Exchange
    from podwire.diagnosis.core.model.finding import Finding

ADMIT = Remedy("Admit it", purpose="admission")
OPENING = finding("policy-mismatch", "NetworkPolicy/guard", "The policy drops it.", ADMIT)
DROPPED = dropped(to=(WEB_IP, 8099), sent_to=(CLUSTER_IP, 80))


def instead(
    admitted: int = 80, listening: int = 80, known: Finding = OPENING, exchange: Exchange = DROPPED
) -> Any:
    """Return the better finding after the targetPort has changed from 80 to 8099."""
    guard = policy(ingress=[{"ports": [{"port": admitted, "protocol": "TCP"}]}])
    before = site(client_pod(), guard, listening={"web-1": [listening]}, **WEAVE)
    moved = service("web", target_port=8099)
    return undo_instead(known, attempt(exchange), edited(before, moved, annotated(moved)))


def test_a_target_port_that_no_policy_admits_is_set_back() -> None:
    found = instead()
    assert found.subject == about("Service/web")
    assert found.cause == (
        "In Service web, spec.ports[0].targetPort changed from 80 to 8099, so the packet is "
        "dropped: the policy drops it."
    )
    assert found.remedy.startswith("If that was not intended, undo that change: kubectl patch")


def test_an_undo_that_would_not_help_is_not_offered() -> None:
    assert instead(admitted=81) is None
    assert instead(listening=8099) is None
    assert instead(exchange=dropped(to=(WEB_IP, 8099))) is None
    assert instead(exchange=replace(DROPPED, purpose="lookup")) is None
    assert instead(known=replace(OPENING, remedy="Undo the edit of the policy.")) is None


@pytest.mark.parametrize(
    ("remedy", "expected"),
    [
        (Remedy("Take it back", "kubectl patch", purpose="undo"), True),
        (Remedy("Start it again", "kubectl scale"), True),
        (Remedy("Open the port", "echo undo that change"), False),
    ],
)
def test_an_undo_is_recognized_by_its_purpose_or_its_command(remedy: str, expected: bool) -> None:
    changes = tuple(Change(0, "object", "", "", undo=undo) for undo in ("", "kubectl scale"))
    assert undoes_a_change(replace(OPENING, remedy=remedy, changes=changes)) == expected
