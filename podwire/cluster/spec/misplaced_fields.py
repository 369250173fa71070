"""The hint for a pod network's field at the top of a cluster file, or under another network."""

from __future__ import annotations

from podwire.agents import networks


def network_field_hint(name: str) -> str:
    """Return the end of the error about an unknown field; "" if no built-in network has it."""
    owners = [each for each in networks.NAMES if name in networks.find(each).field_descriptions]
    if not owners:
        return ""
    return f"; network.{name} is a field of network.type {' or '.join(owners)}"
