"""kubectl explain."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.userland.shell.commands.kubectl.core.explain import explain
from podwire.emulator.userland.shell.commands.kubectl.core.kinds import find
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import OUTPUT, Verb

if TYPE_CHECKING:
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.userland.shell.commands.kubectl.session import Session


async def run(kube: Session) -> int:
    """Print the documentation of a kind or of one of its fields."""
    args = kube.args
    if not args.words:
        raise UsageError(
            'You must specify the type of resource to explain. Use "kubectl api-resources" for a '
            "complete list of supported resources."
        )
    if len(args.words) > 1:
        raise UsageError("We accept only this format: explain RESOURCE")
    depth = args.number("max-depth", 0)
    if depth > 0 and not args.on("recursive"):
        raise UsageError("--max-depth requires --recursive")
    if depth < 0:
        raise UsageError("--max-depth must be non-negative")
    if (output := args.text("output", "plaintext")) != "plaintext":
        raise UsageError(f'the output format "{output}" is not emulated; use plaintext')
    resource, path = await _resource_and_path(kube, args.words[0].removesuffix("."))
    prefix = "apis" if resource.group else "api"
    document = await kube.get_or_none(f"/openapi/v3/{prefix}/{resource.api_version}")
    if document is None:
        name = f"{resource.group}/{resource.version}, Resource={resource.plural}"
        raise UsageError(f'couldn\'t find resource for "{name}"')
    kube.ctx.out(explain(document, resource, path, levels=depth if args.on("recursive") else None))
    return 0


async def _resource_and_path(kube: Session, operand: str) -> tuple[Resource, list[str]]:
    """Split ``pod.spec.containers`` or ``ingresses.networking.k8s.io.spec``."""
    kinds = await kube.kinds()
    name, *path = operand.split(".")
    resource = find(kinds, name).resource
    named = [kind.resource for kind in kinds if kind.is_called(name)]
    if api_version := kube.args.text("api-version"):
        if api_version.count("/") > 1:
            raise UsageError(f"unexpected GroupVersion string: {api_version}")
        group, _, version = api_version.rpartition("/")
        resource = next((each for each in named if each.group == group), resource)
        return resource._replace(group=group, version=version), path
    for each in named:
        if each.group and f"{operand}.".startswith(f"{each.plural}.{each.group}."):
            return each, path[each.group.count(".") + 1 :]
    return resource, path


VERB: Final = Verb(
    run,
    {
        "recursive": Option("R", switch=True),
        "max-depth": Option(),
        "api-version": Option(),
        "output": OUTPUT,
    },
    "kubectl explain TYPE[.FIELD…] [--recursive] [--api-version=GROUP/VERSION]",
)
