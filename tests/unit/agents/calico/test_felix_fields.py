"""Misspelt and mistyped fields of a FelixConfiguration."""

from __future__ import annotations

import pytest

from podwire.agents.calico.resources.errors import ValidationError
from podwire.agents.calico.resources.kinds import new_resource
from podwire.agents.calico.resources.known_fields import unknown_fields
from podwire.agents.calico.resources.validation.resource import checked


def test_a_misspelt_field_is_unknown() -> None:
    resource = new_resource("FelixConfiguration", "default", {"ipipMtu": 1400, "ipipMTU": 1400})
    assert unknown_fields(resource) == ["spec.ipipMtu"]


@pytest.mark.parametrize("name", ["wireguardEnabled", "ipipMTU", "healthPort"])
def test_a_value_of_the_wrong_type_is_rejected(name: str) -> None:
    with pytest.raises(ValidationError, match=f"spec.{name}"):
        checked(new_resource("FelixConfiguration", "default", {name: "false"}))
