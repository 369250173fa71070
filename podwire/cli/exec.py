"""podwire exec: run one command on a node, with its output and exit code."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import sys
import threading
from typing import TYPE_CHECKING, Final

from podwire.cli.editor import edit_text, has_terminal
from podwire.cli.in_pod import POD_HELP, add_namespace_option, names_pod, run_kubectl
from podwire.cli.running_cluster import add_name_option, node_socket, run_async
from podwire.emulator.base.eras import ERAS
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.control.node import NodeClient

if TYPE_CHECKING:
    import argparse
    from collections.abc import AsyncIterator

    from podwire.emulator.host.control.node_messages import ExecInput

# Standard input is read in chunks, of the size of a pipe's buffer.  So many of them may be sent to
# the command before it has read them.
READ_BYTES: Final = 65536
MAX_UNREAD_CHUNKS: Final = 16
NO_INPUT: Final[ExecInput] = {"stdin": b""}
INTERRUPT: Final[ExecInput] = {"signal": "INT"}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_name_option(parser)
    add_namespace_option(parser)
    parser.add_argument(
        "--style",
        choices=tuple(ERAS),
        default="",
        help="format output like the tools of this period (default: the cluster's era)",
    )
    parser.add_argument(
        "-i", "--stdin", action="store_true", help="pass standard input to the command"
    )
    parser.add_argument(
        "node",
        metavar="NODE",
        help=f"the node, client or router that runs the command, or {POD_HELP}",
    )
    parser.add_argument("argv", metavar="CMD", nargs="+", help="the command and its arguments")


def run(args: argparse.Namespace) -> int:
    if args.namespace or names_pod(args.node):
        if args.style:
            raise UsageError("--style applies only to nodes, clients and routers")
        return run_kubectl(args, args.node, "exec", *["-i"] * args.stdin, "--", *args.argv)
    return run_async(_run(args))


async def _run(args: argparse.Namespace) -> int:
    path = await node_socket(args, args.node, hint="; for a pod, use pod/NAME")
    async with NodeClient(path) as client:
        return await run_on_node(client, args.argv, args.style, stdin=args.stdin)


async def run_on_node(
    client: NodeClient, argv: list[str], style: str, *, stdin: bool = False, on_demand: bool = False
) -> int:
    """Run a command on the node, print its output, and return its exit code.

    Ctrl-C is sent to the command, as a terminal does.  Without ``stdin`` its standard input is
    empty.  With ``on_demand``, a command that reads none leaves it to the next one.
    """
    loop = asyncio.get_running_loop()
    to_node: asyncio.Queue[ExecInput] = asyncio.Queue()
    free_chunks = threading.Semaphore(MAX_UNREAD_CHUNKS)
    # sys.stdin is None if it was closed.
    is_unread = stdin and sys.stdin is not None
    if not is_unread:
        to_node.put_nowait(NO_INPUT)
    elif not on_demand:
        is_unread = False
        _read_input(loop, to_node, free_chunks)

    async def feed() -> AsyncIterator[ExecInput]:
        while True:
            yield await to_node.get()

    loop.add_signal_handler(signal.SIGINT, to_node.put_nowait, INTERRUPT)
    code = 0
    try:
        edits = has_terminal() and not stdin
        stream = client.exec(argv, feed(), style=style, edits=edits, input_on_demand=is_unread)
        async with contextlib.aclosing(stream):
            async for item in stream:
                if "taken" in item:
                    free_chunks.release()
                elif "wants_input" in item and is_unread:
                    is_unread = False
                    _read_input(loop, to_node, free_chunks)
                elif "exit" in item:
                    code = item["exit"]
                elif "edit" in item:
                    # The editor handles Ctrl-C while it runs; it would inherit SIG_IGN.
                    loop.remove_signal_handler(signal.SIGINT)
                    signal.signal(signal.SIGINT, lambda *_: None)
                    edited = edit_text(item["program"], item["edit"], item["data"])
                    loop.add_signal_handler(signal.SIGINT, to_node.put_nowait, INTERRUPT)
                    to_node.put_nowait({"edited": edited})
                elif "fd" in item:
                    target = sys.stderr if item["fd"] == 2 else sys.stdout
                    target.buffer.write(item["data"])
                    target.flush()
    finally:
        loop.remove_signal_handler(signal.SIGINT)
    return code


def _read_input(
    loop: asyncio.AbstractEventLoop,
    to_node: asyncio.Queue[ExecInput],
    free_chunks: threading.Semaphore,
) -> None:
    """Put chunks of standard input into ``to_node``, and an empty one at the end.

    A daemon thread reads it: standard input may be a regular file, which an event loop cannot poll.
    """
    descriptor = sys.stdin.fileno()

    def read() -> None:
        # The loop is closed if the command exits before the end of its input.
        with contextlib.suppress(RuntimeError, OSError):
            while True:
                free_chunks.acquire()
                data = os.read(descriptor, READ_BYTES)
                message: ExecInput = {"stdin": data}
                loop.call_soon_threadsafe(to_node.put_nowait, message)
                if not data:
                    return

    threading.Thread(target=read, name="exec.stdin", daemon=True).start()
