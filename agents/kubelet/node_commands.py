"""Commands of a node's shell that look into its containers; imported when they are first used."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.userland.shell.context import Command

if TYPE_CHECKING:
    from podwire.agents.kubelet.daemon import Kubelet
    from podwire.emulator.userland.shell.context import ShellContext


def container_commands(kubelet: Kubelet | None, era: str) -> dict[str, Command]:
    """``nsenter``, and ``docker`` where it ran the containers, else ``crictl``."""

    async def nsenter(ctx: ShellContext, argv: list[str]) -> int:
        from podwire.agents.kubelet.docker.nsenter import nsenter
        from podwire.agents.kubelet.docker.runtime import Runtime

        return await nsenter(Runtime(kubelet, era), ctx, argv)

    async def docker(ctx: ShellContext, argv: list[str]) -> int:
        from podwire.agents.kubelet.docker.client import docker
        from podwire.agents.kubelet.docker.runtime import Runtime

        return await docker(Runtime(kubelet, era), ctx, argv)

    async def crictl(ctx: ShellContext, argv: list[str]) -> int:
        from podwire.agents.kubelet.docker.crictl import crictl
        from podwire.agents.kubelet.docker.runtime import Runtime

        return await crictl(Runtime(kubelet, era), ctx, argv)

    client = (
        {"crictl": Command(crictl, usage="")}
        if era == "modern"
        else {"docker": Command(docker, usage="")}
    )
    return {"nsenter": Command(nsenter, usage=""), **client}
