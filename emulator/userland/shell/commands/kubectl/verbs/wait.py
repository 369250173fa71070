"""kubectl wait."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.kube.apimachinery import jsonpath
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.userland.shell.commands.kubectl.objects import read_selected
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import (
    FILES,
    SELECTING,
    Verb,
)

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.kinds import Kind
    from podwire.emulator.userland.shell.commands.kubectl.session import Session

POLL_S: Final = 0.1
TIMEOUT_S: Final = 30.0
# What a negative --timeout means.
FOREVER_S: Final = 7 * 24 * 3600.0


async def wait(kube: Session) -> int:
    """Wait until each object meets the condition of ``--for``; 1 if one does not in time."""
    conditions = kube.args.options.get("for")
    if not conditions:
        raise UsageError("must specify --for")
    limit_s = kube.args.duration_s("timeout", TIMEOUT_S)
    deadline = kube.ctx.clock.monotonic() + (FOREVER_S if limit_s < 0 else limit_s)
    status = 0
    for kind, obj in await _read(kube, conditions, deadline):
        name = obj["metadata"]["name"]
        path = kind.path_of(obj)
        now: Object | None = obj
        while not all(_is_met(now, condition) for condition in conditions):
            if kube.ctx.clock.monotonic() >= deadline:
                kube.ctx.err("error: timed out waiting for the condition on "
                             f"{kind.resource.plural}/{name}\n")  # fmt: skip
                status = 1
                break
            await asyncio.sleep(POLL_S)
            now = await kube.get_or_none(path)
        else:
            done = "deleted" if now is None else "condition met"
            kube.ctx.out(f"{kind.shown}/{name} {done}\n")
    return status


async def _read(kube: Session, conditions: list[str], deadline: float) -> list[tuple[Kind, Object]]:
    """Read the objects; with ``--for=create``, wait until they exist."""
    while True:
        try:
            found = await read_selected(kube)
        except ApiError as error:
            if not (error.is_not_found and ("create" in conditions or "delete" in conditions)):
                raise
            found = []
        if found or "delete" in conditions:
            return found
        if "create" not in conditions:
            raise UsageError("no matching resources found")
        if kube.ctx.clock.monotonic() >= deadline:
            raise UsageError("timed out waiting for the condition")
        await asyncio.sleep(POLL_S)


def _is_met(obj: Object | None, what: str) -> bool:
    """Whether ``delete``, ``condition=Ready`` or ``jsonpath={…}=VALUE`` is true of the object."""
    if what == "delete" or obj is None:
        return what == "delete" and obj is None
    if what == "create":
        return True
    kind, _, detail = what.partition("=")
    if kind == "condition":
        name, _, value = detail.partition("=")
        conditions = (obj.get("status") or {}).get("conditions") or ()
        states = {each["type"].lower(): str(each["status"]).lower() for each in conditions}
        return states.get(name.lower()) == (value or "true").lower()
    if kind == "jsonpath":
        path, value = jsonpath.split_condition(detail)
        found = [jsonpath.shown(each) for each in jsonpath.values(path, obj)]
        return value in found if value else bool(found)
    raise UsageError(f"unrecognized condition: {what!r}")


VERB: Final = Verb(
    wait,
    {**FILES, "for": Option(), "timeout": Option(), **SELECTING},
    "kubectl wait --for=(create | delete | condition=NAME | jsonpath={PATH}=VALUE) TYPE/NAME",
)
