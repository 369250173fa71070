"""Builds the ``NodeState`` that ``podwire diagnose``, ``trace`` and the map read."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.node.control.kernel_state import namespace_state

if TYPE_CHECKING:
    from podwire.agents.node.services import Services
    from podwire.emulator.host.control.node_state import NodeState
    from podwire.emulator.net.stack.kernel import Kernel


def inspect(name: str, kernel: Kernel, services: Services) -> NodeState:
    """Return the state of a node, without changing it."""
    others = (kernel.netns(each) for each in kernel.netns_names() if each != kernel.root.name)
    return {
        "name": name,
        "enforces_policies": services.enforces_policies,
        "namespaces": [namespace_state(ns) for ns in (kernel.root, *others)],
        "daemons": {unit.name: unit.state for unit in services.units.values()},
        "sessions": [],
        "mismatches": [],
        "blocked": [],
    }
