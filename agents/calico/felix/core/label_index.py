"""Finds the endpoints that a selector matches, without testing all of them; pure."""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING

from podwire.agents.calico.resources.selector import And, Comparison

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.agents.calico.felix.core.model import Endpoint
    from podwire.agents.calico.resources.selector import Node, Selector


class LabelIndex:
    """Endpoints by each of their labels."""

    def __init__(self, endpoints: Sequence[Endpoint]) -> None:
        self._all = endpoints
        self._by_label: dict[tuple[str, str], list[Endpoint]] = defaultdict(list)
        for endpoint in endpoints:
            for label in endpoint.labels.items():
                self._by_label[label].append(endpoint)

    def matching(self, selector: Selector) -> list[Endpoint]:
        """Return the selected endpoints, in their order."""
        groups = [self._by_label.get(each, ()) for each in _required(selector.root)]
        return [
            each for each in min((self._all, *groups), key=len) if selector.matches(each.labels)
        ]


def _required(node: Node) -> Iterator[tuple[str, str]]:
    """Yield labels that every selected endpoint has."""
    if isinstance(node, Comparison) and node.op == "==":
        yield node.label, node.value
    for operand in node.operands if isinstance(node, And) else ():
        yield from _required(operand)
