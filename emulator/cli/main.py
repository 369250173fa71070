"""The ``podwire`` command: runs a subcommand and turns its errors into exit codes.

Exit codes: 0 success, 1 something failed while running, 2 bad input (one line on stderr), 130
Ctrl-C, 141 the reader of stdout has gone.
"""

from __future__ import annotations

import argparse
import errno
import gc
import importlib
import os
import sys
from typing import Final, NoReturn, Protocol, TextIO, cast

from podwire.agents import networks
from podwire.emulator.base.commands import for_cluster
from podwire.emulator.base.cpython.tuning import check_variable
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.interrupts import interrupts_deferred

# The disk or the quota is full: the user must make room, so no traceback is shown.
_DISK_FULL: Final = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)


class _Parser(argparse.ArgumentParser):
    """Reports a wrong command line in one line, like every other bad input."""

    def error(self, message: str) -> NoReturn:
        self.exit(2, f"{self.prog}: {message} (see '{self.prog} --help')\n")


# The modules of the subcommands that are in a subpackage.
_MODULES: Final = {
    **{name: f"lifecycle.{name}" for name in ("up", "down", "start", "stop", "status", "nodes")},
    **{name: f"lifecycle.{name}" for name in ("demo", "doctor")},
    **{name: f"faults.{name}" for name in ("cut", "impair", "incident", "reset", "heal")},
    **dict.fromkeys(("crash", "poweroff", "hang", "slow"), "faults.fail"),
    **{name: f"components.{name}" for name in ("etcd", "controlplane", "node")},
    "machines": "machines.command",
}

# Subcommands that run a command, which follows "--".
_COMMANDS: Final = ("exec", "join", "run")

# Subcommands that import so much that ``GeneratedCode`` saves more time than it takes.
_LARGE: Final = ("up", "start")


class Subcommand(Protocol):
    """What the module of a subcommand defines."""

    def add_arguments(self, parser: argparse.ArgumentParser) -> None: ...

    def run(self, args: argparse.Namespace) -> int: ...


# Verb → its one-line help.  Only the module of the subcommand that runs is imported, to start fast.
# Pod networks have subcommands too, and other packages can add some.
SUBCOMMANDS: Final = {
    "up": "start a cluster",
    "down": "stop a cluster and remove its files",
    "stop": "stop a cluster and keep its files",
    "start": "resume a stopped cluster",
    "status": "show the components of a cluster and its active faults",
    "kubeconfig": "print the path of the cluster's kubeconfig",
    "env": "print the shell variables with which kubectl and etcdctl use the cluster",
    "kubectl": "run kubectl against the cluster: the installed one, or else the built-in one",
    "exec": "run a command on a node or client",
    "shell": "open a shell on a node or client",
    "join": "run a host program in the network of a pod or node",
    "run": "run a host program as a pod",
    "trace": "send one probe packet and show every hop it takes",
    "diagnose": "list the problems of a cluster's network, the most likely root cause first",
    "ui": "open the dashboard and its live map of the network in a browser",
    "capture": "capture the packets of an interface to a pcapng file",
    "cut": "partition nodes, clients or pods, or drop a percentage of their packets",
    "impair": "add latency, loss, a rate limit or other impairments to a link",
    "crash": "kill nodes, programs or pods: they reset connections and stay down until healed",
    "poweroff": "power off nodes: they stop responding, and stay down until healed",
    "hang": "freeze nodes, programs or pods: they stop responding, and resume when healed",
    "slow": "delay the responses of nodes, programs or pods until they are healed",
    "incident": "give nodes a well-known kernel bug, such as the race behind 5-second DNS lookups",
    "reset": "reset the established TCP connections of pods or nodes",
    "heal": "undo the faults of cut, impair, crash, poweroff, hang, slow and incident",
    "nodes": "add nodes to a running cluster, or remove them",
    "machines": "list the machines of a cluster, join it from another machine, or remove one",
    "doctor": "check that the host meets Podwire's requirements",
    "images": "list, load, pull and remove the images that pods can run",
    "logs": "print the logs of a cluster's components",
    "demo": "run a short demonstration on a temporary cluster",
    "learn": "repair a broken cluster in a guided lesson",
    "kind": "manage clusters with kind's command line and configuration files",
    "compare": "run one failure scenario on several pod networks and compare the results",
    **networks.VERBS,
    "etcd": "run only etcd, in this terminal",
    "controlplane": "run only the control plane, in this terminal",
    "node": "run only one node, in this terminal",
    "schema": "print the JSON Schema of the cluster file, for editors",
    "version": "print the version",
}


def main(argv: list[str] | None = None) -> int:
    """Run ``podwire`` and return its exit code."""
    sys.stdout, sys.stderr = sys.stdout or _null_output(), sys.stderr or _null_output()
    try:
        code = _run(sys.argv[1:] if argv is None else argv)
        sys.stdout.flush()
        return code
    except UsageError as error:
        print(f"podwire: {error}", file=sys.stderr)
        return 2
    except PodwireError as error:
        print(f"podwire: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 130
    except BrokenPipeError:
        # The reader of a pipe (head, less) has exited.  Python flushes both streams at exit, which
        # would fail again and give another exit code.
        nowhere = os.open(os.devnull, os.O_WRONLY)
        os.dup2(nowhere, 1)
        os.dup2(nowhere, 2)
        return 141
    except OSError as error:
        if error.errno not in _DISK_FULL:
            raise
        # Python flushes stdout at exit, which would fail again.
        os.dup2(os.open(os.devnull, os.O_WRONLY), 1)
        print(f"podwire: {error.strerror}", file=sys.stderr)
        return 1


def _null_output() -> TextIO:
    """A replacement for sys.stdout or sys.stderr, which are None if they were closed."""
    return open(os.devnull, "w")


def _top_parser() -> tuple[_Parser, argparse._SubParsersAction[_Parser]]:
    parser = _Parser(
        prog="podwire",
        description="Emulate a Kubernetes cluster and its network, packet by packet, without root.",
    )
    parser.add_argument("-V", "--version", action="store_true", help=SUBCOMMANDS["version"])
    return parser, parser.add_subparsers(dest="verb", metavar="SUBCOMMAND")


def _add_subcommand(
    commands: argparse._SubParsersAction[_Parser], name: str, subcommand: Subcommand | None
) -> None:
    """Add a built-in subcommand; without ``subcommand``, only its name and its one-line help."""
    text = SUBCOMMANDS[name]
    sub = commands.add_parser(name, help=text, description=f"{text[0].upper()}{text[1:]}.")
    if subcommand is not None:
        subcommand.add_arguments(sub)


def complete_parser() -> argparse.ArgumentParser:
    """Return a parser with the arguments of all built-in subcommands, for the CLI reference."""
    parser, commands = _top_parser()
    for name in SUBCOMMANDS:
        _add_subcommand(commands, name, _load(name, None))
    return parser


def _run(arguments: list[str]) -> int:
    # Imports create thousands of objects but no garbage: looking for it would take a tenth of the
    # start.
    gc.disable()
    parser, commands = _top_parser()
    if arguments[:1] == ["help"]:
        arguments = [*arguments[1:2], "--help"]
    elif arguments[:1] in (["-V"], ["--version"]):
        arguments = ["version", *arguments[1:]]
    chosen = next((word for word in arguments if not word.startswith("-")), None)
    with interrupts_deferred():
        subcommand = None if chosen is None else _load(chosen, arguments)
    if subcommand is None and chosen is not None:
        parser.error(_explain_unknown(chosen, arguments))
    # The help and some errors list all subcommands.  Otherwise the parsers of the others are left
    # out: making them would take longer than many a subcommand.
    is_alone = subcommand is not None and arguments[0] == chosen
    for name in SUBCOMMANDS:
        if name == chosen or not is_alone:
            _add_subcommand(commands, name, subcommand if name == chosen else None)
    if chosen is not None and chosen not in SUBCOMMANDS and subcommand is not None:
        subcommand.add_arguments(commands.add_parser(chosen))
    elif not is_alone:
        for name, text in networks.verbs_of_packages().items():
            if name not in SUBCOMMANDS:
                commands.add_parser(name, help=text)
    command: list[str] = []
    if chosen == "kubectl" and is_alone:
        from podwire.emulator.cli.kubectl import split_arguments

        # argparse must not see kubectl's flags.
        own, command = split_arguments(arguments[1:])
        arguments = [chosen, *own]
    elif chosen in _COMMANDS and "--" in arguments:
        # argparse would also drop the dashes within the command.
        at = arguments.index("--") + 1
        arguments, command = arguments[: at + 1], arguments[at:]
    try:
        args, rest = parser.parse_known_args(arguments)
    finally:
        gc.enable()
    if command and rest[:1] == ["--"]:
        # Behind an option, argparse takes no more words for an argument that may have none.
        args.argv, rest = rest[1:], []
    if rest:
        lacks_dashes = chosen in _COMMANDS and "--" not in arguments
        hint = "; put '--' before the command and its options" if lacks_dashes else ""
        parser.error(f"unrecognized arguments: {' '.join(rest)}{hint}")
    if command:
        before = args.argv[:-1]
        args.argv = [*before, "--", *command] if before else command
    if args.verb is None or subcommand is None:
        parser.print_help(sys.stderr)
        return 2
    if chosen != "doctor":  # which reports it among its findings
        check_variable()
    args.command_line = arguments
    if option := getattr(args, "cluster_option", None):
        return _run_on_cluster(subcommand, args, option)
    return subcommand.run(args)


def _run_on_cluster(subcommand: Subcommand, args: argparse.Namespace, option: str) -> int:
    """Run a subcommand on the cluster that ``option`` names, or else on the shell's."""
    from podwire.emulator.cli.running_cluster import with_lost_machines
    from podwire.emulator.cli.selection import shell_cluster

    args.is_named = getattr(args, option) is not None
    cluster = getattr(args, option) if args.is_named else shell_cluster()
    setattr(args, option, cluster)
    try:
        return subcommand.run(args)
    except PodwireError as error:
        if error.args == (str(error),):
            error.args = (for_cluster(with_lost_machines(error, cluster), cluster),)
        raise


def _explain_unknown(name: str, arguments: list[str]) -> str:
    """Why there is no such subcommand, with what was probably meant."""
    if arguments[0] != name:
        return (
            f"'{arguments[0]}' must follow the subcommand, as in 'podwire status {arguments[0]} …'"
        )
    from difflib import get_close_matches

    known = (*SUBCOMMANDS, *networks.verbs_of_packages())
    close = get_close_matches(name, known, n=1)
    return f"unknown subcommand '{name}'" + (f"; did you mean '{close[0]}'?" if close else "")


def module_of(name: str) -> str:
    """Return the name of the module that defines a built-in subcommand."""
    return f"podwire.emulator.cli.{_MODULES.get(name, name)}"


def _load(name: str, arguments: list[str] | None) -> Subcommand | None:
    """The subcommand of that name, or None; ``arguments`` is None if it is not going to run."""
    if name in SUBCOMMANDS and name not in networks.VERBS:
        module = module_of(name)
        if arguments is None or name not in _LARGE or module in sys.modules:
            return cast("Subcommand", importlib.import_module(module))
        from podwire.emulator.base.cpython.interned_strings import intern_cached_strings

        intern_cached_strings((*arguments, networks.DEFAULT))

        subcommand = importlib.import_module(module)
        gc.freeze()  # or the first collection would look at all of it
        return cast("Subcommand", subcommand)
    plugin = networks.find_verb(name)
    if plugin is None:
        return None
    from podwire.emulator.cli.plugin_subcommand import PluginSubcommand

    return PluginSubcommand(plugin)


if __name__ == "__main__":
    sys.exit(main())
