"""podwire shell: open a shell on a node; on a terminal it has a prompt and a history."""

from __future__ import annotations

import asyncio
import contextlib
import queue
import signal
import socket
import sys
import threading
from typing import TYPE_CHECKING, Final

from podwire.cli.editor import edit_text
from podwire.cli.exec import run_on_node
from podwire.cli.in_pod import POD_HELP, add_namespace_option, names_pod, run_kubectl
from podwire.cli.running_cluster import add_name_option, node_socket, run_async
from podwire.emulator.base.eras import ERAS
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.userland.shell.context import END_OF_INPUT, INTERRUPT

if TYPE_CHECKING:
    import argparse
    from collections.abc import AsyncIterator
    from types import FrameType

    from podwire.emulator.host.control.node_messages import EditRequest, ExecInput

ARGV: Final = ["sh"]
# The time after which a signal that the main thread has not noticed is sent again.
UNNOTICED_S: Final = 0.05
# The session's thread interrupts the reading of a line with this signal.
WITHDRAWAL: Final = signal.SIGUSR1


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
        "node",
        metavar="NODE",
        help=f"a node, client or router, 'laptop' for an emulated machine outside the cluster, "
        f"or {POD_HELP}",
    )


def run(args: argparse.Namespace) -> int:
    """Run a shell until ``exit`` or the end of input; returns the last command's exit code.

    A prompt is shown only on a terminal.
    """
    if args.namespace or names_pod(args.node):
        if args.style:
            raise UsageError("--style applies only to nodes, clients and routers")
        has_terminal = sys.stdin is not None and sys.stdin.isatty()
        return run_kubectl(args, args.node, "exec", "-it" if has_terminal else "-i", "--", "sh")
    path = run_async(node_socket(args, args.node, hint="; for a pod, use pod/NAME"))
    # sys.stdin is None if it was closed.
    if sys.stdin is None or not sys.stdin.isatty():
        return run_async(_script(path, args.style))
    return run_on_terminal(path, ARGV, args.style)


def run_on_terminal(path: str, argv: list[str], style: str) -> int:
    """Run a command on the node with this control socket, and edit the lines that it reads."""
    import readline

    readline.set_auto_history(True)
    return _Session(path, argv, style).run()


async def _script(path: str, style: str) -> int:
    async with NodeClient(path) as client:
        return await run_on_node(client, ARGV, style, stdin=True)


class _WithdrawnError(Exception):
    """The command that requested a line has exited."""


class _Session:
    """An interactive shell, or another command on a terminal.

    The main thread edits lines with readline, which blocks; a second thread runs the event loop of
    the connection to the node.
    """

    def __init__(self, path: str, argv: list[str], style: str) -> None:
        self._path = path
        self._argv = argv
        self._style = style
        # Prompts of the shell, and texts to edit; the last item is the shell's exit code or the
        # error that ended the session.
        self._prompts: queue.SimpleQueue[str | EditRequest | int | BaseException] = (
            queue.SimpleQueue()
        )
        self._loop = asyncio.new_event_loop()
        self._to_node: asyncio.Queue[ExecInput] = asyncio.Queue()
        # Whether the main thread is reading a line.
        self._reading = False
        # Whether that line is for a command, which may exit first, and not for the shell's prompt.
        self._for_command = False
        # Whether Ctrl-C has arrived while no line was being read, since the last prompt.
        self._interrupted = False
        # Python writes each signal's number to ``_signals``; the handler reads it from ``_wakeup``.
        self._wakeup, self._signals = socket.socketpair()
        self._wakeup.setblocking(False)

    def run(self) -> int:
        thread = threading.Thread(target=self._run_loop, name="shell.session", daemon=True)
        thread.start()
        self._signals.setblocking(False)
        before_fd = signal.set_wakeup_fd(self._signals.fileno(), warn_on_full_buffer=False)
        before = signal.signal(signal.SIGINT, self._on_interrupt)
        before_withdrawal = signal.signal(WITHDRAWAL, self._on_withdrawal)
        try:
            while True:
                prompt = self._prompts.get()
                if isinstance(prompt, BaseException):
                    raise prompt
                if isinstance(prompt, int):
                    thread.join()
                    return prompt
                if isinstance(prompt, dict):
                    self._edit(prompt)
                    continue
                if prompt:
                    self._interrupted = False
                line = self._read_line(prompt)
                if line is not None:
                    self._send(line)
        finally:
            signal.signal(signal.SIGINT, before)
            signal.signal(WITHDRAWAL, before_withdrawal)
            signal.set_wakeup_fd(before_fd)

    def _edit(self, wanted: EditRequest) -> None:
        """Open text in an editor, which takes over the terminal and Ctrl-C."""
        before = signal.signal(signal.SIGINT, self._acknowledge)  # it would inherit SIG_IGN
        try:
            edited = edit_text(wanted["program"], wanted["edit"], wanted["data"])
        finally:
            signal.signal(signal.SIGINT, before)
        self._send({"edited": edited})

    def _acknowledge(self, *_: object) -> None:
        """Mark a signal as noticed, so that the session's thread does not repeat it."""
        with contextlib.suppress(BlockingIOError):
            self._wakeup.recv(64)

    def _on_interrupt(self, signum: int, frame: FrameType | None) -> None:
        """Handle Ctrl-C: interrupt the reading of a line, or else the running command."""
        self._acknowledge()
        if self._reading:
            self._reading = False
            raise KeyboardInterrupt
        self._interrupted = True
        self._send({"signal": "INT"})

    def _on_withdrawal(self, signum: int, frame: FrameType | None) -> None:
        """Cancel the reading of a line that is no longer needed."""
        self._acknowledge()
        if self._reading and self._is_withdrawn():
            self._reading = False
            raise _WithdrawnError

    def _is_withdrawn(self) -> bool:
        """Whether the command that requested a line has exited: the shell wants something else."""
        return self._for_command and not self._prompts.empty()

    def _request(self, wanted: str | EditRequest | int | BaseException) -> None:
        """Called in the session's thread: hand the main thread what it must do next."""
        self._prompts.put(wanted)
        if self._for_command:
            signal.pthread_kill(threading.main_thread().ident or 0, WITHDRAWAL)

    def _signal_came(self) -> None:
        """Schedule the repetition of a signal, in the session's thread.

        Python would handle a signal that arrives just before readline blocks only at the next key.
        """
        self._loop.remove_reader(self._wakeup)
        self._loop.call_later(UNNOTICED_S, self._repeat_unnoticed)

    def _repeat_unnoticed(self) -> None:
        with contextlib.suppress(BlockingIOError):
            for number in set(self._wakeup.recv(64)):
                signal.pthread_kill(threading.main_thread().ident or 0, number)
        self._loop.add_reader(self._wakeup, self._signal_came)

    def _read_line(self, prompt: str) -> ExecInput | None:
        """Read a line from the terminal.

        Ctrl-C discards the typed line; if a command reads the input (no prompt), it stops the
        command.  None if Ctrl-C has done that already, or if the command has exited by itself.
        """
        try:
            self._for_command = not prompt
            self._reading = True
            if (self._interrupted and not prompt) or self._is_withdrawn():
                line = None
            else:
                line = input(prompt)
            self._reading = False
        except _WithdrawnError:
            line = None
        except EOFError:
            self._reading = False
            print()
            line = END_OF_INPUT
        except KeyboardInterrupt:
            print()
            if not prompt:
                return {"signal": "INT"}
            line = INTERRUPT
        finally:
            self._for_command = False
        return None if line is None else {"stdin": f"{line}\n".encode()}

    def _send(self, item: ExecInput) -> None:
        # The loop is closed if the shell has already exited.
        with contextlib.suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self._to_node.put_nowait, item)

    def _run_loop(self) -> None:
        try:
            with contextlib.closing(self._loop):
                code = self._loop.run_until_complete(self._run_shell())
            self._request(code)
        except Exception as error:  # raised again in the main thread
            self._request(error)

    async def _run_shell(self) -> int:
        async def feed() -> AsyncIterator[ExecInput]:
            while True:
                yield await self._to_node.get()

        code = 0
        self._loop.add_reader(self._wakeup, self._signal_came)
        async with NodeClient(self._path) as client:
            stream = client.exec(self._argv, feed(), style=self._style, prompts=True, edits=True)
            async with contextlib.aclosing(stream):
                async for item in stream:
                    if "prompt" in item:
                        self._request(item["prompt"])
                    elif "edit" in item:
                        self._request(item)
                    elif "exit" in item:
                        code = item["exit"]
                    elif "fd" in item:
                        target = sys.stderr if item["fd"] == 2 else sys.stdout
                        target.buffer.write(item["data"])
                        target.flush()
        return code
