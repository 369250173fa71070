"""The table of kubectl's commands.

A command is a module that defines ``VERB``; it is imported when it is first used.
"""

from __future__ import annotations

from importlib import import_module
from types import MappingProxyType
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Mapping
    from typing import Any

    from podwire.emulator.userland.shell.commands.kubectl.session import Session

VERBS: Final = {
    "annotate": "label",
    "api-resources": "api",
    "api-versions": "api",
    "apply": "apply",
    "attach": "debugging.attach",
    "auth": "auth",
    "autoscale": "autoscale",
    "cluster-info": "clusterinfo",
    "completion": "completion",
    "config": "config",
    "cordon": "cordon",
    "cp": "debugging.cp",
    "create": "create",
    "debug": "debugging.debug",
    "delete": "delete",
    "describe": "debugging.describe",
    "diff": "diff",
    "drain": "cordon",
    "edit": "edit",
    "events": "debugging.events",
    "exec": "debugging.exec",
    "explain": "explain",
    "expose": "expose",
    "get": "get",
    "label": "label",
    "logs": "debugging.logs",
    "patch": "patch",
    "port-forward": "debugging.portforward",
    "proxy": "debugging.proxy",
    "replace": "replace",
    "rollout": "rollout",
    "run": "run",
    "scale": "scale",
    "set": "set",
    "taint": "taint",
    "uncordon": "cordon",
    "version": "version",
    "wait": "wait",
}
# The commands without operands, and those that take a command line after ``--``.
WITHOUT_OPERANDS: Final = (
    "api-resources",
    "api-versions",
    "apply",
    "cluster-info",
    "diff",
    "events",
    "proxy",
    "replace",
)
WITH_COMMAND: Final = ("create", "debug", "exec", "run")
# Options that all commands take.
COMMON: Final[Mapping[str, Option]] = {
    "namespace": Option("n"),
    "context": Option(),
    "kubeconfig": Option(),
    "as": Option(),
    "as-group": Option(),
    "as-uid": Option(),
    "help": Option("h", switch=True),
    "v": Option("v"),
    "request-timeout": Option(),
}
SWITCH: Final = Option(switch=True)
# Options of the commands that read manifests, and of those that select objects by labels.
FILES: Final[Mapping[str, Option]] = {
    "filename": Option("f"),
    "recursive": Option("R", switch=True),
}
SELECTOR: Final = Option("l")
OUTPUT: Final = Option("o")
SELECTING: Final[Mapping[str, Option]] = {
    "selector": SELECTOR,
    "field-selector": Option(),
    "all": SWITCH,
    "all-namespaces": Option("A", switch=True),
}
# Options of the commands that print objects, that also change them, and that create them.
PRINTING: Final[Mapping[str, Option]] = {
    "output": OUTPUT,
    "template": Option(),
    "show-managed-fields": SWITCH,
}
WRITING: Final[Mapping[str, Option]] = {
    **PRINTING,
    "dry-run": Option(alone="client"),
    "field-manager": Option(),
}
CREATING: Final[Mapping[str, Option]] = {**WRITING, "save-config": SWITCH}


class Verb(NamedTuple):
    """A command: its options, what runs it, and its usage line.

    Without ``mixed``, options end at the first operand unless ``--`` follows.  If the command
    has ``subcommands``, the first operand selects one, which replaces the command and its options.
    """

    run: Callable[[Session], Coroutine[Any, Any, int]]
    options: Mapping[str, Option]
    usage: str
    mixed: bool = True
    # The exit code after an error.
    error_code: int = 1
    subcommands: Mapping[str, Verb] = MappingProxyType({})


def group(name: str, subcommands: Mapping[str, Verb]) -> Verb:
    """Return a command that only has subcommands."""
    usage = f"kubectl {name} ({' | '.join(subcommands)}) [options]"

    async def reject(kube: Session) -> int:
        raise UsageError(f"a subcommand is required: {usage}")

    return Verb(reject, {}, usage, subcommands=subcommands)


def find(name: str) -> Verb | None:
    """The command of that name, None if there is none."""
    if name not in VERBS:
        return None
    verb: Verb = import_module(f"{__package__}.{VERBS[name]}").VERB
    return verb
