"""kubectl set image and set env."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.kube.client.rest import PATCH_TYPES
from podwire.emulator.userland.shell.commands.kubectl.objects import read_selected
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import (
    FILES,
    SELECTOR,
    SWITCH,
    Verb,
)

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.session import Session


async def set_field(kube: Session) -> int:
    """Change the images or the variables of workloads' containers."""
    what, *words = kube.args.words or [""]
    if what not in ("image", "env"):
        raise UsageError(f'unknown command "{what}" for "kubectl set"')
    changes = [word for word in words if "=" in word or (what == "env" and word.endswith("-"))]
    if not changes:
        text = "at least one image update is required" if what == "image" else (
            "at least one environment variable must be provided")  # fmt: skip
        raise UsageError(text)
    for kind, obj in await read_selected(kube, [word for word in words if word not in changes]):
        name = obj["metadata"]["name"]
        spec = (obj.get("spec") or {}).get("template", {}).get("spec") or obj.get("spec") or {}
        containers = spec.get("containers") or []
        make = _images if what == "image" else _variables
        found = make(kube, containers, changes)
        if not found:
            continue
        change: Object = {"containers": found}
        if "template" in obj["spec"]:
            change = {"template": {"spec": change}}
        path = kind.path_of(obj)
        content = PATCH_TYPES["strategic"]
        await kube.request("PATCH", path, body={"spec": change}, content=content)
        done = "image updated" if what == "image" else "env updated"
        kube.ctx.out(kube.release.done(kind.shown, name, done))
    return 0


def _images(kube: Session, containers: list[Object], changes: list[str]) -> list[Object]:
    """``web=nginx:1.9.1``, or ``*=…`` for all containers."""
    found = []
    for change in changes:
        name, _, image = change.partition("=")
        chosen = [each for each in containers if name in ("*", each["name"])]
        if not chosen:
            raise UsageError(f'unable to find container named "{name}"')
        found += [
            {"name": each["name"], "image": image} for each in chosen if each.get("image") != image
        ]
    return found


def _variables(kube: Session, containers: list[Object], changes: list[str]) -> list[Object]:
    """``KEY=VALUE``, or ``KEY-`` to remove one."""
    only = kube.args.text("containers", "*")
    wanted: list[Object] = []
    for change in changes:
        name, equals, value = change.partition("=")
        wanted.append(
            {"name": name, "value": value}
            if equals
            else {"name": change.removesuffix("-"), "$patch": "delete"}
        )
    return [{"name": each["name"], "env": wanted} for each in containers
            if only in ("*", each["name"])]  # fmt: skip


VERB: Final = Verb(
    set_field,
    {
        **FILES,
        "selector": SELECTOR,
        "all": SWITCH,
        "containers": Option("c"),
        "record": SWITCH,
    },
    "kubectl set (image TYPE/NAME CONTAINER=IMAGE … | env TYPE/NAME KEY=VALUE …)",
)
