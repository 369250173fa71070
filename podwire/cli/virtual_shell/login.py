"""Runs the terminal's shells: those of a node, with the host's ``podwire`` and ``kubectl``.

They run outside the node's simulated host, so that they survive its faults and can heal them.
"""

from __future__ import annotations

import asyncio
import functools
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.node.laptop import write_ssh_key
from podwire.cli.virtual_shell.commands import podwire_command
from podwire.emulator.base.files.kept_file import KeptFile
from podwire.emulator.net.aio.host_network import HostNetwork
from podwire.emulator.userland.shell.commands.kubectl import kubectl
from podwire.emulator.userland.shell.commands.kubectl.manifests import download_in_cluster
from podwire.emulator.userland.shell.context import Console, Pipe
from podwire.emulator.userland.shell.run import run_command

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable
    from contextlib import AbstractContextManager

    from podwire.cli.virtual_shell.terminal import Terminal
    from podwire.cluster.virtual.hosts import NodeHost
    from podwire.emulator.userland.shell.context import ShellContext
    from podwire.testing.backends.virtual import Simulated

# On the node's disk; unlike ~/.kube/config, it has the API server's address outside the cluster.
KUBECONFIG: Final = "etc/kubernetes/admin.conf"
# The map can crash or restart the node while its shell waits at the prompt.
NODE_CHECK_S: Final = 0.5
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

    def is_stale() -> bool:
        working = machines.working_nodes()
        return host.node is not node or (bool(working) and host not in working)

    async def request_line(prompt: str) -> None:
        on_prompt()
        if prompt and is_stale():
            return terminal.end_input()
        if prompt and not machines.working_nodes():
            terminal.write(b"all nodes have failed; 'podwire heal' restores them\n")
        return await terminal.request_line(prompt)

    while True:
        node, terminal.stdin = host.node, Pipe()
        _write_kubeconfig(host)
        write_ssh_key(host.config, host.node.env.log)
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
        terminal.context = context
        context.console = Console(aliases={"k": "kubectl"})
        shell = asyncio.create_task(run_command(context, ["sh"]), name="terminal.shell")
        try:
            while not (await asyncio.wait([shell], timeout=NODE_CHECK_S))[0]:
                if terminal.is_at_prompt and is_stale():
                    terminal.end_input()
        finally:
            shell.cancel()
        if is_stale():
            failed, host = host, next(iter(machines.working_nodes()), host)
            terminal.write(f"lost the shell on {failed.name}; continuing on {host.name}\n".encode())


def _write_kubeconfig(host: NodeHost) -> None:
    path, source = host.config.root / KUBECONFIG, host.config.admin_kubeconfig
    if source is not None and not path.exists():
        KeptFile(path, host.node.env.log).write_default(source.read_text())


class _Host:
    """The terminal as kubectl's ``Host``."""

    limits = kubectl.LIMITS

    def __init__(self, terminal: Terminal) -> None:
        self._terminal = terminal

    def link_target(self, path: str) -> str:
        return ""  # emulated machines have no links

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
