"""Node shell commands that inspect containers; imported on first use."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.userland.shell.context import Command

if TYPE_CHECKING:
    from podwire.agents.kubelet.daemon import Kubelet
    from podwire.emulator.base.eras import KubeletBehavior
    from podwire.emulator.userland.shell.context import ShellContext


def container_commands(kubelet: Kubelet | None, behavior: KubeletBehavior) -> dict[str, Command]:
    """``nsenter``, ``lsns``, and ``docker`` where it ran the containers, else ``crictl``."""

    async def nsenter(ctx: ShellContext, argv: list[str]) -> int:
        from podwire.agents.kubelet.docker.nsenter import nsenter
        from podwire.agents.kubelet.docker.runtime import Runtime

        return await nsenter(Runtime(kubelet, behavior), ctx, argv)

    async def lsns(ctx: ShellContext, argv: list[str]) -> int:
        from podwire.agents.kubelet.docker.lsns import lsns
        from podwire.agents.kubelet.docker.runtime import Runtime

        return lsns(Runtime(kubelet, behavior), ctx, argv)

    async def docker(ctx: ShellContext, argv: list[str]) -> int:
        from podwire.agents.kubelet.docker.client import docker
        from podwire.agents.kubelet.docker.runtime import Runtime

        return await docker(Runtime(kubelet, behavior), ctx, argv)

    async def crictl(ctx: ShellContext, argv: list[str]) -> int:
        from podwire.agents.kubelet.docker.crictl import crictl
        from podwire.agents.kubelet.docker.runtime import Runtime

        return await crictl(Runtime(kubelet, behavior), ctx, argv)

    client = crictl if behavior.runtime_cli == "crictl" else docker
    return {
        "nsenter": Command(nsenter, usage=""),
        "lsns": Command(lsns, usage="lsns [-lnu] [-t TYPE] [-p PID] [-o COLUMNS]"),
        behavior.runtime_cli: Command(client, usage=""),
    }
