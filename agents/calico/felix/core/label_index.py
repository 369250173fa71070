"""Finds the endpoints that a selector matches, without testing all of them; pure."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.kube.apimachinery.label_index import ObjectsByLabel

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.calico.felix.core.model import Endpoint
    from podwire.agents.calico.resources.selector import Selector


class LabelIndex:
    """Endpoints by each of their labels."""

    def __init__(self, endpoints: Sequence[Endpoint]) -> None:
        self._index = ObjectsByLabel((endpoint, endpoint.labels) for endpoint in endpoints)

    def matching(self, selector: Selector) -> list[Endpoint]:
        """Return the selected endpoints, in their order."""
        candidates = self._index.candidates(selector.required_labels)
        return [endpoint for endpoint in candidates if selector.matches(endpoint.labels)]
