"""Makes ``ip``, ``tcpdump`` and the like in a node's container run on its emulated node.

    python3 -P -m podwire.node_tools install PARENT      write the wrappers and a file for bash
    python3 -P -m podwire.node_tools run COMMAND...      what a wrapper executes
    python3 -P -m podwire.node_tools shell               what replaces an interactive bash

The image has the wrappers at the end of its PATH, so they shadow no program.  Large imports come
late, when Ctrl-C no longer prints a traceback.
"""

from __future__ import annotations

import os
import signal
import sys
from typing import Final

from podwire.emulator.host.own_node import RECORD_IN_SHELL, WRAPPERS, own_node

# The packages of the shell's table that have the network commands.
TOPICS: Final = ("dns", "etcd", "http", "ip", "link", "net", "netfilter", "stats")
# What the pod networks and the daemons add to that table once a node runs.
DAEMON_CLIENTS: Final = (
    *("birdc", "birdc6", "birdcl", "birdcl6", "calicoctl", "serf", "weave"),
    *("crictl", "journalctl", "systemctl"),
)
# Next to the wrappers' directory; the image's /etc/bash.bashrc reads it.
BASHRC: Final = f"{WRAPPERS}.bashrc"
# As in a shell, when there is no such program.
EXIT_NOT_FOUND: Final = 127


def command_names() -> list[str]:
    """Return the commands that get a wrapper."""
    from podwire.emulator.userland.shell.commands.table import COMMANDS, node_commands

    on_node = node_commands()
    in_topics = (name for name, module in COMMANDS.items() if module.partition(".")[0] in TOPICS)
    return [*filter(on_node.find, in_topics), *DAEMON_CLIENTS, "kubectl"]


def install(parent: str) -> None:
    """Create ``WRAPPERS`` and ``BASHRC`` in ``parent``; both use this interpreter."""
    import shlex
    from pathlib import Path

    program = shlex.join((sys.executable, "-P", "-m", __spec__.name))
    directory = Path(parent, WRAPPERS)
    directory.mkdir()
    for name in command_names():
        (directory / name).write_text(f'#!/bin/sh\nexec {program} run {name} "$@"\n')
        (directory / name).chmod(0o755)
    # With -i, bash also reads this for a command of -c, and for a script, whose name is then $0.
    reads_terminal = "$- != *c* && $0 =~ (^-?|/)bash$ && -t 0"
    Path(parent, BASHRC).write_text(
        f'if [[ {reads_terminal} && -e "{RECORD_IN_SHELL}" ]]; then exec {program} shell; fi\n'
    )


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


def run_kubectl(arguments: list[str]) -> int:
    """Run ``podwire kubectl``, which needs no node, and reads the container's files and URLs."""
    from podwire.command import main
    from podwire.emulator.base.commands import CLUSTER_VARIABLE

    if node := own_node():
        os.environ.setdefault(CLUSTER_VARIABLE, node.cluster)
    return main(["kubectl", "--", *arguments])


def open_shell() -> int:
    """Run the node's shell, and return its exit code."""
    print("This is the node's shell. For the container's, run bash with --norc.", file=sys.stderr)
    return run(["sh"])


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["install", parent]:
            install(parent)
        case ["run", "kubectl", *arguments]:
            sys.exit(run_kubectl(arguments))
        case ["run", program, *arguments]:
            sys.exit(run([program, *arguments]))
        case ["shell"]:
            sys.exit(open_shell())
        case _:
            sys.exit(__doc__)
