"""Makes ``ip``, ``tcpdump`` and the like in a node's container run on its emulated node.

    python3 -P -m podwire.node_tools install PARENT      write a wrapper for each command
    python3 -P -m podwire.node_tools run COMMAND...      what a wrapper executes
    python3 -P -m podwire.node_tools greet               what an interactive bash executes

The image has the wrappers at the end of its PATH, so they shadow no program.  A node records its
name next to the socket of the health check, which is private to its container.  Every subcommand
imports this module, so it imports the rest of Podwire only when it needs it.
"""

from __future__ import annotations

import contextlib
import os
import signal
import sys
from typing import Final, NamedTuple

DIRECTORY: Final = "podwire-node-tools"
# The packages of the shell's table that have the network commands.
TOPICS: Final = ("dns", "http", "ip", "link", "net", "netfilter", "stats")
# What the pod networks and the daemons add to that table once a node runs.
DAEMON_CLIENTS: Final = (
    *("birdc", "birdc6", "birdcl", "birdcl6", "calicoctl", "serf", "weave"),
    *("crictl", "journalctl", "systemctl"),
)
# As in a shell, when there is no such program.
EXIT_NOT_FOUND: Final = 127


class OwnNode(NamedTuple):
    """The node that runs in this container."""

    cluster: str
    name: str


def record_own_node(node: OwnNode) -> None:
    """Tell the wrappers which node this process runs; outside a container, do nothing."""
    if path := _record_path():
        with open(path, "w") as file:
            file.write(" ".join(node))


def own_node() -> OwnNode | None:
    """Return the node of this container; None if none has started."""
    with contextlib.suppress(OSError, ValueError), open(_record_path()) as file:
        cluster, name = file.read().split()
        return OwnNode(cluster, name)
    return None


def _record_path() -> str:
    from podwire.healthcheck import VARIABLE

    health = os.environ.get(VARIABLE)
    return f"{health}.node" if health else ""


def hide_wrappers() -> None:
    """Remove the wrappers from the PATH of this process and of the programs that it starts.

    A real program has its own network namespace, which is not the one that a wrapper would change.
    """
    directories = os.get_exec_path()
    kept = [each for each in directories if os.path.basename(each) != DIRECTORY]
    if kept != directories:
        os.environ["PATH"] = os.pathsep.join(kept)


def command_names() -> list[str]:
    """Return the commands that get a wrapper."""
    from podwire.emulator.userland.shell.commands.table import COMMANDS, node_commands

    on_node = node_commands()
    in_topics = (name for name, module in COMMANDS.items() if module.partition(".")[0] in TOPICS)
    return [*filter(on_node.find, in_topics), *DAEMON_CLIENTS]


def install(parent: str) -> None:
    """Create ``DIRECTORY`` in ``parent``, with wrappers that use this interpreter."""
    import shlex
    from pathlib import Path

    directory = Path(parent, DIRECTORY)
    directory.mkdir()
    for name in command_names():
        command = shlex.join((sys.executable, "-P", "-m", __spec__.name, "run", name))
        (directory / name).write_text(f'#!/bin/sh\nexec {command} "$@"\n')
        (directory / name).chmod(0o755)


def run(argv: list[str]) -> int:
    """Run a command on the node of this container, and return its exit code."""
    # Ctrl-C must print no traceback, and a shell ends a loop only if the signal ends its command.
    if signal.getsignal(signal.SIGINT) is signal.default_int_handler:
        signal.signal(signal.SIGINT, signal.SIG_DFL)
    before = signal.getsignal(signal.SIGINT)
    node = own_node()
    if node is None:
        print(_without_node(argv), file=sys.stderr)
        return EXIT_NOT_FOUND
    from podwire.emulator.cli.as_program import run_as_program

    code = run_as_program(node.cluster, node.name, argv)
    signal.signal(signal.SIGINT, before)
    if code == 128 + signal.SIGINT:
        signal.raise_signal(signal.SIGINT)
    return code


def _without_node(argv: list[str]) -> str:
    from podwire.emulator.base.commands import suggest

    return (
        f"{argv[0]}: this command runs on an emulated node, and none has started in this "
        "container.\nIn a node's container, wait until it is healthy; its log shows what it waits "
        "for.\nElsewhere, name one of the nodes that 'podwire status' lists:\n"
        f"  {suggest('exec', 'NODE', '--', *argv)}"
    )


def greet() -> None:
    """Tell the user of the container's shell how to get the node's."""
    from podwire.emulator.base.commands import in_terminal, suggest

    if node := own_node():
        with in_terminal(node.cluster):
            print(
                f"This is the container's shell. ip, iptables, ping, tcpdump and the like run on "
                f"{node.name}.\nFor the node's own shell, with its files and processes, run: "
                f"{suggest('shell', node.name)}",
                file=sys.stderr,
            )


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["install", parent]:
            install(parent)
        case ["run", program, *arguments]:
            sys.exit(run([program, *arguments]))
        case ["greet"]:
            greet()
        case _:
            sys.exit(__doc__)
