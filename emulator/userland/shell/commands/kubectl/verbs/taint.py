"""kubectl taint."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.commands.kubectl.objects import patch_object, read_selected
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import SELECTOR, SWITCH, Verb

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.session import Session

EFFECTS: Final = ("NoSchedule", "PreferNoSchedule", "NoExecute")


async def taint(kube: Session) -> int:
    """Add taints ``KEY=VALUE:EFFECT`` to nodes, or remove them by ``KEY-`` and ``KEY:EFFECT-``."""
    words = kube.args.words
    changes = [word for word in words[1:] if word.endswith("-") or ":" in word or "=" in word]
    if not changes:
        raise UsageError("at least one taint update is required")
    names = [word for word in words if word not in changes]
    added, removed = [], []
    for change in changes:
        pair, _, effect = change.removesuffix("-").partition(":")
        key, _, value = pair.partition("=")
        if change.endswith("-"):
            removed.append((key, effect))
        elif effect not in EFFECTS:
            raise UsageError(
                f"invalid taint effect: {effect}, unsupported taint effect\n"
                "See 'kubectl taint -h' for help and examples"
            )
        else:
            added.append({"key": key, "effect": effect, **({"value": value} if value else {})})
    for kind, node in await read_selected(kube, names):
        name, before = node["metadata"]["name"], (node.get("spec") or {}).get("taints") or []
        _check(kube, name, before, added, removed)
        new = [(each["key"], each["effect"]) for each in added]
        left = [
            each
            for each in before
            if (each["key"], each["effect"]) not in new
            and not any(
                key == each["key"] and effect in ("", each["effect"]) for key, effect in removed
            )
        ]
        await patch_object(kube, kind, node, {"spec": {"taints": [*left, *added] or None}})
        done = "tainted" if added or not kube.release.is_current else "untainted"
        kube.ctx.out(kube.release.done("node", name, done))
    return 0


def _check(
    kube: Session,
    node: str,
    before: list[Object],
    added: list[Object],
    removed: list[tuple[str, str]],
) -> None:
    """Raise UsageError for a taint to remove that is not there, or one that is there to add."""
    for key, effect in removed:
        if not any(each["key"] == key and effect in ("", each["effect"]) for each in before):
            raise UsageError(f'taint "{key}{f":{effect}" if effect else ""}" not found')
    has = {(each["key"], each["effect"]): each.get("value") for each in before}
    for each in added:
        pair = (each["key"], each["effect"])
        if pair in has and has[pair] != each.get("value") and not kube.args.on("overwrite"):
            raise UsageError(
                f"node {node} already has {each['key']} taint(s) with same effect(s) and "
                "--overwrite is false"
            )


VERB: Final = Verb(
    taint,
    {"overwrite": SWITCH, "all": SWITCH, "selector": SELECTOR},
    "kubectl taint nodes NODE KEY=VALUE:EFFECT | KEY[:EFFECT]- …",
)
