"""Finds the flags that a command accepts but that have no effect on this command line."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.shell.commands.kubectl.core.output import TABLES

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.userland.shell.commands.kubectl.core.arguments import Arguments

# Accepted so that tutorials run unchanged.
NOT_EMULATED: Final = ("record",)
_DRAIN_FLAGS: Final = (
    "ignore-daemonsets", "delete-emptydir-data", "delete-local-data", "force", "grace-period",
    "timeout",
)  # fmt: skip
# Commands that share their flags with another command, and the flags that only the other reads.
_OF_ANOTHER: Final = {
    "api-versions": ("api-group", "namespaced", "no-headers", "output", "verbs"),
    "cordon": _DRAIN_FLAGS,
    "uncordon": _DRAIN_FLAGS,
}
# By command: the flags that only some subcommands read, and those subcommands.
_OF_SUBCOMMANDS: Final[Mapping[str, Mapping[str, tuple[str, ...]]]] = {
    "rollout": {
        "watch": ("status",),
        "timeout": ("status",),
        "to-revision": ("undo",),
        "revision": ("history",),
    },
}
_SERVICE_FLAGS: Final = (
    "target-port", "protocol", "type", "name", "selector", "cluster-ip", "external-ip",
    "session-affinity",
)  # fmt: skip


def unused_flags(verb: str, args: Arguments, *, is_current: bool) -> list[str]:
    """Return the given flags that the command will not read; ``is_current`` is the release's."""
    subcommand = next(iter(args.words), "")
    unused = [*NOT_EMULATED, *_OF_ANOTHER.get(verb, ())]
    unused += [flag for flag, of in _OF_SUBCOMMANDS.get(verb, {}).items() if subcommand not in of]
    output = args.text("output")
    match verb:
        case "api-resources" if output != "name":
            unused.append("output")
        case "apply" if not args.on("force"):
            unused += ["grace-period", "timeout"]
        case "delete" if output != "name":
            unused.append("output")
        case "expose" if args.text("type") != "LoadBalancer":
            unused.append("load-balancer-ip")
        case "get" if output not in TABLES or (args.text("template") and not output):
            unused += ["watch", "watch-only", "show-labels", "label-columns"]
        case "replace" if not args.on("force"):
            unused.append("grace-period")
        case "run":
            attaches = args.on("attach", default=args.on("stdin"))
            unused += ["output", "template"] if attaches else ["rm", "quiet"]
            unused += _SERVICE_FLAGS if not args.on("expose") else ()
            unused += ["replicas", "generator", "schedule"] if is_current else []
    if output and not output.startswith(("go-template", "template", "jsonpath")):
        unused.append("template")
    if not args.text("overrides"):
        unused.append("override-type")
    # Older releases do not print the API server's warnings.
    if args.text("validate") == "warn" and not is_current:
        unused.append("validate")
    return [flag for flag in dict.fromkeys(unused) if flag in args.options]
