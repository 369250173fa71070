"""Runs a node's command as if it were a program of this host; see ``podwire/node_tools.py``."""

from __future__ import annotations

import os
import sys

from podwire.cli.exec import run_on_node
from podwire.cli.main import exit_code_of
from podwire.cli.running_cluster import run_async
from podwire.cli.shell import run_on_terminal
from podwire.cluster.client.status import node_socket
from podwire.emulator.base.commands import in_terminal
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.control.node import NodeClient


def run_as_program(cluster: str, node: str, argv: list[str]) -> int:
    """Run a command with the streams and the terminal of this process; return its exit code."""

    async def run_with_pipes(path: str) -> int:
        async with NodeClient(path) as client:
            return await run_on_node(client, argv, "", stdin=True, on_demand=True)

    def run() -> int:
        _check_encoding(argv)
        hint = "; it is still starting, and the log of this container shows what it waits for"
        path = run_async(node_socket(cluster, node, hint=hint))
        # sys.stdin is None if it was closed.
        if sys.stdin is not None and sys.stdin.isatty():
            return run_on_terminal(path, argv, "")
        return run_async(run_with_pipes(path))

    with in_terminal(cluster):
        return exit_code_of(run)


def _check_encoding(argv: list[str]) -> None:
    """Raise UsageError for an argument that the messages to a node cannot carry."""
    for word in argv:
        try:
            word.encode()
        except UnicodeEncodeError:
            raise UsageError(
                f"{argv[0]}: an argument is not valid UTF-8: {os.fsencode(word)!r}"
            ) from None
