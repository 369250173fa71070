"""kubectl api-versions and api-resources."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.go.pflags import Option
from podwire.emulator.userland.shell.commands.kubectl.core.tabwriter import Columns
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import OUTPUT, SWITCH, Verb

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.commands.kubectl.session import Session


async def api(kube: Session) -> int:
    """List the API's versions, or its kinds with their short names."""
    args = kube.args
    if kube.verb == "api-versions":
        listed = await kube.request("GET", "/apis")
        versions = [
            each["groupVersion"] for group in listed["groups"] for each in group["versions"]
        ]
        kube.ctx.out("".join(f"{each}\n" for each in sorted(["v1", *versions])))
        return 0
    kinds = await kube.kinds()
    chosen = [
        kind
        for kind in sorted(kinds, key=lambda kind: (kind.resource.group, kind.resource.plural))
        if args.text("api-group", kind.resource.group) == kind.resource.group
        and args.on("namespaced", default=kind.resource.namespaced) == kind.resource.namespaced
        and kind.verbs.issuperset(args.all("verbs"))
    ]
    if args.text("output") == "name":
        names = [f"{kind.resource.plural}.{kind.resource.group}".rstrip(".") for kind in chosen]
        kube.ctx.out("".join(f"{name}\n" for name in names))
        return 0
    column = "APIVERSION" if kube.release.is_current else "APIGROUP"
    rows = [] if args.on("no-headers") else [["NAME", "SHORTNAMES", column, "NAMESPACED", "KIND"]]
    for kind in chosen:
        resource = kind.resource
        version = resource.api_version if kube.release.is_current else resource.group
        short = ",".join(kind.short_names)
        rows.append(
            [resource.plural, short, version, str(resource.namespaced).lower(), resource.kind]
        )
    kube.ctx.out(Columns(kube.release.min_width).align(rows))
    return 0


VERB: Final = Verb(
    api,
    {
        "api-group": Option(),
        "namespaced": SWITCH,
        "verbs": Option(),
        "no-headers": SWITCH,
        "output": OUTPUT,
    },
    "kubectl api-versions | kubectl api-resources [--api-group=GROUP] [--namespaced] [-o name]",
)
