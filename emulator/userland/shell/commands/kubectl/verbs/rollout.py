"""kubectl rollout: status, history, undo, restart, pause and resume."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.kube.apimachinery.labels import format_label_selector
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.apimachinery.times import rfc3339
from podwire.emulator.kube.client.resource import REPLICASETS
from podwire.emulator.userland.shell.commands.kubectl.core import rollouts
from podwire.emulator.userland.shell.commands.kubectl.core.tabwriter import TabWriter
from podwire.emulator.userland.shell.commands.kubectl.objects import patch_object, read_selected
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import (
    FILES,
    SELECTOR,
    SWITCH,
    Verb,
)

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.kinds import Kind
    from podwire.emulator.userland.shell.commands.kubectl.session import Session

POLL_S: Final = 0.1
CHANGE_CAUSE: Final = "kubernetes.io/change-cause"
RESTARTED: Final = "kubectl.kubernetes.io/restartedAt"


async def rollout(kube: Session) -> int:
    """Run the action that the first operand names."""
    actions = {
        "status": _status,
        "history": _history,
        "undo": _undo,
        "restart": _restart,
        "pause": _pause,
        "resume": _pause,
    }
    action, *names = kube.args.words or [""]
    if action not in actions:
        raise UsageError(f'unknown command "{action}" for "kubectl rollout"')
    for kind, obj in await read_selected(kube, names):
        status = await actions[action](kube, kind, obj)
        if status:
            return status
    return 0


async def _status(kube: Session, kind: Kind, obj: Object) -> int:
    """Report what is missing, each time that changes, until the rollout is complete."""
    limit = kube.args.duration_s("timeout", 0)
    path = kind.path_of(obj)
    message = ""
    try:
        async with asyncio.timeout(limit or None):
            while True:
                text, is_done = rollouts.progress(kind.resource.kind, obj)
                if text != message:
                    kube.ctx.out(text + "\n")
                    await kube.ctx.stdout.drain()
                    message = text
                if is_done or not kube.args.on("watch", default=True):
                    return 0
                await asyncio.sleep(POLL_S)
                obj = await kube.request("GET", path)
    except TimeoutError:
        raise UsageError("timed out waiting for the condition") from None


async def _replica_sets(kube: Session, kind: Kind, obj: Object) -> list[Object]:
    if kind.resource.kind != "Deployment":
        raise UsageError(f"no history viewer has been implemented for {kind.shown}")
    selector = format_label_selector(obj["spec"]["selector"])
    listed = await kube.list_objects(REPLICASETS, obj["metadata"]["namespace"], labels=selector)
    return rollouts.revisions(obj, listed)


async def _history(kube: Session, kind: Kind, obj: Object) -> int:
    found = await _replica_sets(kube, kind, obj)
    if revision := kube.args.number("revision", 0):
        _describe_revision(kube, kind, obj, found, revision)
        return 0
    if kube.release.names_groups:
        kube.ctx.out(f"{kind.shown}/{obj['metadata']['name']} \n")
    else:
        kube.ctx.out(f'{kind.resource.plural} "{obj["metadata"]["name"]}"\n')
    rows = ["REVISION\tCHANGE-CAUSE"]
    for each in found:
        cause = each["metadata"]["annotations"].get(CHANGE_CAUSE) or "<none>"
        rows.append(f"{rollouts.revision(each)}\t{cause}")
    kube.ctx.out(TabWriter(0, 8, 2).align("\n".join(rows)) + "\n\n")
    return 0


def _describe_revision(
    kube: Session, kind: Kind, obj: Object, replica_sets: list[Object], revision: int
) -> None:
    """Print the pod template of one revision."""
    from podwire.emulator.userland.shell.commands.kubectl.core.describe import containers, text

    chosen = next((each for each in replica_sets if rollouts.revision(each) == revision), None)
    if chosen is None:
        raise UsageError("unable to find the specified revision")
    template = chosen["spec"]["template"]
    if cause := chosen["metadata"]["annotations"].get(CHANGE_CAUSE):
        template["metadata"].setdefault("annotations", {})[CHANGE_CAUSE] = cause
    lines = text.Lines(kube.release)
    containers.describe_template(lines, template)
    heading = kube.release.done(kind.shown, obj["metadata"]["name"], f"with revision #{revision}")
    kube.ctx.out(f"{heading}{lines.text()}\n")


async def _undo(kube: Session, kind: Kind, obj: Object) -> int:
    found = await _replica_sets(kube, kind, obj)
    wanted = kube.args.number("to-revision", 0)
    if wanted:
        chosen = next((each for each in found if rollouts.revision(each) == wanted), None)
        if chosen is None:
            raise UsageError(f"unable to find specified revision {wanted} in history")
    elif len(found) < 2:
        raise UsageError("no rollout history found for deployment "
                         f'"{obj["metadata"]["name"]}"')  # fmt: skip
    else:
        chosen = found[-2]
    path = kind.resource.path(obj["metadata"]["namespace"], obj["metadata"]["name"])
    change = [{"op": "replace", "path": "/spec/template", "value": rollouts.template(chosen)}]
    params, content = kube.write_params(), "application/json-patch+json"
    await kube.request("PATCH", path, params=params, body=change, content=content)
    what = "rolled back" if kube.release.is_current else ""
    kube.ctx.out(kube.release.done(kind.shown, obj["metadata"]["name"], what).replace(" \n", "\n"))
    return 0


async def _restart(kube: Session, kind: Kind, obj: Object) -> int:
    moment = rfc3339(kube.ctx.clock.time())
    if dig(obj, "spec", "template", "metadata", "annotations", RESTARTED) == moment:
        raise UsageError(
            f"failed to create patch for {obj['metadata']['name']}: if restart has already been "
            "triggered within the past second, please wait before attempting to trigger another"
        )
    change = {"spec": {"template": {"metadata": {"annotations": {RESTARTED: moment}}}}}
    await patch_object(kube, kind, obj, change)
    kube.ctx.out(kube.release.done(kind.shown, obj["metadata"]["name"], "restarted"))
    return 0


async def _pause(kube: Session, kind: Kind, obj: Object) -> int:
    pauses = kube.args.words[0] == "pause"
    name, is_paused = obj["metadata"]["name"], bool(obj["spec"].get("paused"))
    if is_paused == pauses:
        state = "already paused" if pauses else "not paused"
        raise UsageError(f'{kind.resource.plural}.{kind.resource.group} "{name}" is {state}')
    await patch_object(kube, kind, obj, {"spec": {"paused": pauses or None}})
    kube.ctx.out(kube.release.done(kind.shown, name, "paused" if pauses else "resumed"))
    return 0


VERB: Final = Verb(
    rollout,
    {
        **FILES,
        "selector": SELECTOR,
        "watch": Option("w", switch=True),
        "timeout": Option(),
        "to-revision": Option(),
        "revision": Option(),
        "all": SWITCH,
    },
    "kubectl rollout (status | history | undo | restart | pause | resume) TYPE/NAME [options]",
)
