"""The warning for changes of IPv6 rules."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire.apps.reach.ipv6_changes import ipv6_warnings
from tests.support.reach.manifests import policy
from tests.support.reach.policy_edits import inputs_of

if TYPE_CHECKING:
    from podwire.apps.reach.inputs.model import Inputs


def admitting(*cidrs: str, port: int = 80, name: str = "db", app: str = "db") -> Inputs:
    rule = {"from": [{"ipBlock": {"cidr": cidr}} for cidr in cidrs], "ports": [{"port": port}]}
    return inputs_of([policy(name, app, ingress=[rule])])


BASE = admitting("fd00::/64")


@pytest.mark.parametrize(
    "other",
    [
        admitting("::/0"),
        admitting("10.0.0.0/8"),
        admitting("fd00::/64", port=81),
        admitting("fd00::/64", app="api"),
    ],
)
def test_a_changed_rule_for_ipv6_gives_a_warning(other: Inputs) -> None:
    [warning] = ipv6_warnings(other, BASE)

    assert "IPv6 changes of NetworkPolicy shop/db," in warning
    assert ipv6_warnings(BASE, other) == [warning]


@pytest.mark.parametrize(
    "other", [None, BASE, admitting("fd00::/64", "10.0.0.0/8"), admitting("fd00::/64", name="new")]
)
def test_other_changes_give_none(other: Inputs | None) -> None:
    assert ipv6_warnings(BASE, other) == []
