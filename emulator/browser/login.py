"""Runs the terminal's shells: those of a node, with the host's ``podwire`` and ``kubectl``.

They run outside the node's simulated host, so that they survive its faults and can heal them.
"""

from __future__ import annotations

import functools
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.files.replace_file import replace_file
from podwire.emulator.browser.commands import podwire_command
from podwire.emulator.net.aio.host_network import HostNetwork
from podwire.emulator.userland.shell.commands.kubectl import kubectl
from podwire.emulator.userland.shell.commands.kubectl.manifests import download_in_cluster
from podwire.emulator.userland.shell.context import END_OF_INPUT, Pipe
from podwire.emulator.userland.shell.run import run_command

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable
    from contextlib import AbstractContextManager

    from podwire.emulator.browser.terminal import Terminal
    from podwire.emulator.cluster.virtual.hosts import NodeHost
    from podwire.emulator.testing.backends.virtual import Simulated
    from podwire.emulator.userland.shell.context import ShellContext

# On the node's disk; unlike ~/.kube/config, it has the API server's address outside the cluster.
KUBECONFIG: Final = "etc/kubernetes/admin.conf"
# These verbs listen on the node, where the shell's curl can reach them.
_LISTENING_VERBS: Final = frozenset(("port-forward", "proxy"))


async def run_shells(
    machines: Simulated,
    terminal: Terminal,
    edit: Callable[[str, str, bytes | None], Awaitable[bytes | None]],
    on_prompt: Callable[[], None],
) -> None:
    """Run one shell after another until cancelled, each on the first node that works."""
    extra = {
        "podwire": podwire_command(machines),
        "kubectl": replace(kubectl.COMMAND, run=functools.partial(_kubectl, _Host(terminal))),
    }
    host = machines.working_nodes()[0]

    async def request_line(prompt: str) -> None:
        nonlocal host
        on_prompt()
        working = machines.working_nodes()
        if working and host not in working:
            terminal.write(f"{host.name} has failed; continuing on {working[0].name}\n".encode())
            host = working[0]
        if host.node is node:
            await terminal.request_line(prompt)
        else:  # it has also changed after a reboot
            terminal.stdin.write(f"{END_OF_INPUT}\n".encode())

    while True:
        node, terminal.stdin = host.node, Pipe()
        _write_kubeconfig(host)
        context = node.shell(
            stdin=terminal.stdin.reader,
            stdout=terminal,
            stderr=terminal,
            interrupt=terminal.interrupt,
            send_prompt=request_line,
            edit=edit,
            tools=host.config.era.tools,
        )
        context.commands = context.commands.with_extra(extra)
        await run_command(context, ["sh"])


def _write_kubeconfig(host: NodeHost) -> None:
    path, source = host.config.root / KUBECONFIG, host.config.admin_kubeconfig
    if source is not None and not path.exists():
        path.parent.mkdir(parents=True, exist_ok=True)
        replace_file(path, source.read_bytes())


class _Host:
    """The terminal as kubectl's ``Host``."""

    limits = ""

    def __init__(self, terminal: Terminal) -> None:
        self._terminal = terminal

    def has_terminal(self) -> bool:
        return True

    def raw_terminal(self, on_size: object) -> AbstractContextManager[None]:
        return self._terminal.attached()


async def _kubectl(host: _Host, ctx: ShellContext, argv: list[str]) -> int:
    """Run kubectl as on the host: no fault of the node's network affects it."""
    if not _LISTENING_VERBS.isdisjoint(argv):
        return await kubectl.kubectl(ctx, argv)
    network: Any = HostNetwork()
    return await kubectl.run_kubectl(
        replace(ctx, network=network, env={"KUBECONFIG": f"/{KUBECONFIG}", **ctx.env}),
        argv[1:],
        download=functools.partial(download_in_cluster, ctx),
        host=host if ctx.send_prompt else None,
    )
