"""Makes ``ip``, ``tcpdump`` and the like in a node's container run on its emulated node.

    python3 -P -m podwire.node_tools install PARENT      write a wrapper for each command
    python3 -P -m podwire.node_tools run COMMAND...      what a wrapper executes
    python3 -P -m podwire.node_tools greet               what an interactive bash executes

The image has the wrappers at the end of its PATH, so they shadow no program.  Large imports come
late, when Ctrl-C no longer prints a traceback.
"""

from __future__ import annotations

import signal
import sys
from typing import Final

from podwire.emulator.host.own_node import WRAPPERS, own_node

# The packages of the shell's table that have the network commands.
TOPICS: Final = ("dns", "http", "ip", "link", "net", "netfilter", "stats")
# What the pod networks and the daemons add to that table once a node runs.
DAEMON_CLIENTS: Final = (
    *("birdc", "birdc6", "birdcl", "birdcl6", "calicoctl", "serf", "weave"),
    *("crictl", "journalctl", "systemctl"),
)
# As in a shell, when there is no such program.
EXIT_NOT_FOUND: Final = 127


def command_names() -> list[str]:
    """Return the commands that get a wrapper."""
    from podwire.emulator.userland.shell.commands.table import COMMANDS, node_commands

    on_node = node_commands()
    in_topics = (name for name, module in COMMANDS.items() if module.partition(".")[0] in TOPICS)
    return [*filter(on_node.find, in_topics), *DAEMON_CLIENTS]


def install(parent: str) -> None:
    """Create ``WRAPPERS`` in ``parent``, with wrappers that use this interpreter."""
    import shlex
    from pathlib import Path

    directory = Path(parent, WRAPPERS)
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
    from podwire.cli.as_program import run_as_program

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
