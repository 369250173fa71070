"""The chains and sets in which weave-npc enforces NetworkPolicies."""

from __future__ import annotations

from typing import Final

from podwire.agents.networkpolicy.core.policies import Layout

LAYOUT: Final = Layout(
    "weave-npc", "weave", "WEAVE-NPC", "weave-", last_hooks=("-i weave ! -o weave -j ACCEPT",)
)
