"""The cluster that ``podwire`` commands act on, including the commands that a message suggests."""

from __future__ import annotations

import os
import re
from typing import Final

DEFAULT_CLUSTER: Final = "podwire"
# Set by "podwire env": the cluster of the commands that name none.
CLUSTER_VARIABLE: Final = "PODWIRE_CLUSTER"
# How to restart a cluster, however it was started.
RESTART: Final = (
    "restart it with 'podwire stop' and 'podwire start' (separately started components: in their "
    "terminals or containers)"
)
# Without arguments, as in "(podwire crash)", a fault's command is only mentioned.  So is "up",
# unless the message advises starting a cluster.
_COMMAND: Final = (
    r"\bpodwire (?!(?:cut|impair|crash|poweroff|hang|slow)[)'])"
    r"(?:exec|shell|trace|diagnose|status|logs|capture|env|kubeconfig|kubectl|calicoctl|ui"
    r"|cut|impair|crash|poweroff|hang|slow|incident|heal|join|stop|start|down|nodes (?:add|remove)"
    r"|machines(?: remove| token|(?='))|(?<=one with 'podwire )up|up(?= --fresh|' with its))"
    r"\b(?! --name| --help|:)"
)


def selected_cluster() -> str:
    """Return the name that a command without ``--name`` uses in this shell; it may be invalid."""
    return os.environ.get(CLUSTER_VARIABLE) or DEFAULT_CLUSTER


def needs_name(cluster: str) -> bool:
    """Return False if both this shell and a new one use the cluster without ``--name``."""
    return not cluster == selected_cluster() == DEFAULT_CLUSTER


def with_name(text: str, cluster: str) -> str:
    """Add ``--name`` to the commands in a text that have none."""
    return re.sub(_COMMAND, lambda found: f"{found[0]} --name {cluster}", text)


def for_cluster(text: str, cluster: str) -> str:
    """Add ``--name`` to the commands in a text, if they need it; for terminal output."""
    return with_name(text, cluster) if needs_name(cluster) else text


def log_of(component: str, *, is_supervised: bool) -> str:
    """Return where a component's log is; only a supervised cluster has log files."""
    if is_supervised:
        return f"podwire logs {component}"
    return f"see the terminal or container of {component}"
