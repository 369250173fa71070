"""Short forms in which tables of roles are written."""

from __future__ import annotations

from typing import Final

from podwire.agents.apiserver.rbac.core.rules import Rule

READ: Final = "get list watch"
WRITE: Final = "create delete deletecollection patch update"
READ_WRITE: Final = f"{READ} {WRITE}"


def on(verbs: str, resources: str, groups: str = "", names: str = "") -> Rule:
    """A rule for resources; each argument has words, and "" is the core group."""
    return Rule(
        tuple(verbs.split()),
        tuple(groups.split()) or ("",),
        tuple(resources.split()),
        tuple(names.split()),
    )


def urls(paths: str) -> Rule:
    """A rule to read paths that are no resources."""
    return Rule(("get",), urls=tuple(paths.split()))
