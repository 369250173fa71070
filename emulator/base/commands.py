"""Makes the ``podwire`` commands that a message suggests act on the cluster that it is about."""

from __future__ import annotations

import re
from typing import Final

DEFAULT_CLUSTER: Final = "podwire"
# Without arguments, as in "(podwire crash)", a fault's command is only mentioned.
_COMMAND: Final = (
    r"\bpodwire (?!(?:cut|impair|crash|poweroff|hang|slow)[)'])"
    r"(?:exec|shell|trace|diagnose|status|logs|capture|env|kubeconfig|kubectl|calicoctl|ui"
    r"|cut|impair|crash|poweroff|hang|slow|incident|heal|join|stop|start|down|nodes (?:add|remove))"
    r"\b(?! --name| --help|:)"
)


def with_name(text: str, cluster: str) -> str:
    """Add ``--name`` to the commands in a text that have none."""
    return re.sub(_COMMAND, lambda found: f"{found[0]} --name {cluster}", text)


def for_cluster(text: str, cluster: str) -> str:
    """Add ``--name`` to the commands in a text, unless the cluster is the default one."""
    return text if cluster == DEFAULT_CLUSTER else with_name(text, cluster)
