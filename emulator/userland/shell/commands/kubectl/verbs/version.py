"""kubectl version."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import SWITCH, Verb

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.commands.kubectl.session import Session


async def version(kube: Session) -> int:
    """Print the client's version, and the server's unless ``--client`` is given."""
    if kube.args.words:
        raise UsageError(f"extra arguments: [{' '.join(kube.args.words)}]")
    release = kube.release
    if kube.args.on("short") and not release.is_current:
        kube.ctx.out(f"Client Version: {release.version['gitVersion']}\n")
    else:
        kube.ctx.out(release.describe_version(release.version, "Client"))
    if release.is_current:
        kube.ctx.out("Kustomize Version: v5.8.1\n")
    if kube.args.on("client"):
        return 0
    info = await kube.request("GET", "/version")
    if kube.args.on("short") and not release.is_current:
        kube.ctx.out(f"Server Version: {info.get('gitVersion')}\n")
    else:
        kube.ctx.out(release.describe_version(info, "Server"))
    if release.is_current and (warning := release.warn_of_skew(info)):
        kube.ctx.err(warning)
    return 0


VERB: Final = Verb(version, {"client": SWITCH, "short": SWITCH}, "kubectl version [--client]")
