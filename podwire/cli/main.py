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
from types import ModuleType
from typing import TYPE_CHECKING, Any, Final, NoReturn, Protocol, TextIO, cast

from podwire.agents import networks
from podwire.cli import overview
from podwire.emulator.base.cpython.tuning import check_variable
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.imports import import_aiohttp
from podwire.emulator.base.interrupts import interrupts_deferred
from podwire.emulator.base.real_time import require_linux, require_real_time
from podwire.emulator.base.text.printable import printable

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

# The disk or the quota is full: the user must make room, so no traceback is shown.
_DISK_FULL: Final = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)


class _Parser(argparse.ArgumentParser):
    """Reports a wrong command line in one line, like every other bad input."""

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        # By default, argparse suggests the closest choice, even a destructive one.
        self.suggest_on_error = False

    def error(self, message: str) -> NoReturn:
        self.exit(2, f"{self.prog}: {message} (see '{self.prog} --help')\n")

    def format_help(self, *args: Any, **options: Any) -> str:
        """Pass on the formatter, which argparse does not provide in the browser's Python."""
        if self.prog == "podwire":
            return overview.help_page()
        return super().format_help(*args, **options)


# The modules of the subcommands that are in a subpackage.  Only the module of the subcommand that
# runs is imported, to start fast.
_MODULES: Final = {
    **{name: f"lifecycle.{name}" for name in ("up", "down", "start", "stop", "status", "nodes")},
    **{name: f"lifecycle.{name}" for name in ("demo", "doctor")},
    **{name: f"components.{name}" for name in ("etcd", "controlplane", "node")},
    "list": "lifecycle.cluster_list",
    "heal": "faults.heal",
    "machines": "machines.command",
    "completion": "completion.script",
}

# Subcommands that run a command, which follows "--".
_COMMANDS: Final = ("exec", "join", "run")

# Subcommands that start a cluster's processes.
_REAL_TIME: Final = ("up", "start", "demo", "etcd", "controlplane", "node")
# Subcommands for real programs, real images and many machines.
_LINUX_ONLY: Final = ("machines", "kind", "join", "run")

# Subcommands whose imports the processes of a cluster inherit.
_LARGE: Final = ("up", "start")

# Subcommands that always import aiohttp.
_HTTP_CLIENTS: Final = ("trace", "diagnose", "changes", "reach", "ui")


class Subcommand(Protocol):
    """What the module of a subcommand defines."""

    def add_arguments(self, parser: argparse.ArgumentParser) -> None: ...

    def run(self, args: argparse.Namespace) -> int: ...


def main(argv: list[str] | None = None, *, owns_process: bool = False) -> int:
    """Run ``podwire`` and return its exit code.

    With ``owns_process``, nothing else runs in this process, so it may be tuned for a fast start.
    """
    return exit_code_of(lambda: _run(sys.argv[1:] if argv is None else argv, owns_process))


def exit_code_of(run: Callable[[], int]) -> int:
    """Call the main function of a command, and turn its errors into messages and exit codes."""
    sys.stdout, sys.stderr = sys.stdout or _null_output(), sys.stderr or _null_output()
    try:
        code = run()
        sys.stdout.flush()
        return code
    except PodwireError as error:
        print(printable(f"podwire: {error}", keep="\n\t"), file=sys.stderr)
        return 2 if isinstance(error, UsageError) else 1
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


def _parser_of(loaded: Mapping[str, Subcommand], *, lists_all: bool) -> argparse.ArgumentParser:
    """Return a parser with the arguments of ``loaded``; ``lists_all`` adds the others' names."""
    parser = _Parser(prog="podwire", description=overview.DESCRIPTION)
    parser.add_argument("-V", "--version", action="store_true", help=overview.summary("version"))
    commands = parser.add_subparsers(dest="verb", metavar="SUBCOMMAND")
    texts = {**overview.subcommands(), **overview.plugin_subcommands()} if lists_all else {}
    for name in texts if lists_all else loaded:
        # A plug-in is no module; ``is_built_in`` would read the metadata of all packages again.
        is_module = isinstance(loaded.get(name), ModuleType)
        has_summary = lists_all or is_module or overview.is_built_in(name)
        text = overview.summary(name) if has_summary else None
        description = text and f"{text[0].upper()}{text[1:]}."
        inner = commands.add_parser(name, help=texts.get(name, text), description=description)
        if name in loaded:
            loaded[name].add_arguments(inner)
    return parser


def complete_parser() -> argparse.ArgumentParser:
    """Return a parser with the arguments of all built-in subcommands, for the CLI reference."""
    return _parser_of(_load_all(overview.subcommands()), lists_all=False)


def _load_all(names: Iterable[str]) -> dict[str, Subcommand]:
    return {name: found for name in names if (found := _load(name, None)) is not None}


def _complete() -> None:
    """Respond to a shell's request for completions, and exit."""
    from podwire.cli.completion import request

    loaded = _load_all(request.typed_words()[1:2])
    request.respond(_parser_of(loaded, lists_all=not loaded))


def _run(arguments: list[str], owns_process: bool) -> int:
    # Imports create thousands of objects but no garbage: looking for it would take a tenth of the
    # start.
    gc.disable()
    try:
        if owns_process and sys.warnoptions and arguments and arguments[0] in _REAL_TIME:
            from podwire.emulator.base.warning_filters import reset_process_filters

            reset_process_filters()
        if not arguments and "_ARGCOMPLETE" in os.environ:
            _complete()
        with interrupts_deferred():
            subcommand, args = parse(arguments, owns_process=owns_process)
        if owns_process:
            gc.freeze()  # or the first collection would look at all of them
    finally:
        gc.enable()
    if args.verb is None or subcommand is None:
        print(overview.FIRST_STEPS, file=sys.stderr)
        return 2
    if args.verb != "doctor":  # which reports it among its findings
        check_variable()
    if option := getattr(args, "cluster_option", None):
        return _run_on_cluster(subcommand, args, option)
    return subcommand.run(args)


def parse(
    arguments: list[str], *, owns_process: bool = False
) -> tuple[Subcommand | None, argparse.Namespace]:
    """Return the subcommand and its arguments; print help or an error and raise SystemExit."""
    if arguments[:1] == ["help"]:
        arguments = [*arguments[1:2], "--help"]
    elif arguments[:1] in (["-V"], ["--version"]):
        arguments = ["version", *arguments[1:]]
    chosen = next((word for word in arguments if not word.startswith("-")), None)
    subcommand = None if chosen is None else _load(chosen, arguments, owns_process)
    # Creating the parsers of all subcommands would take longer than many a subcommand.
    loaded = {} if chosen is None or subcommand is None else {chosen: subcommand}
    parser = _parser_of(loaded, lists_all=chosen is None)
    if subcommand is None and chosen is not None:
        parser.error(_explain_unknown(chosen, arguments))
    command: list[str] = []
    if arguments[:1] == ["kubectl"] and overview.is_built_in("kubectl"):
        from podwire.cli.kubectl import split_arguments

        # argparse must not see kubectl's flags.
        own, command = split_arguments(arguments[1:])
        arguments = ["kubectl", *own]
    elif chosen in _COMMANDS and "--" in arguments:
        # argparse would also drop the dashes within the command.
        at = arguments.index("--") + 1
        arguments, command = arguments[: at + 1], arguments[at:]
    args, rest = parser.parse_known_args(arguments)
    if command and rest[:1] == ["--"]:
        # Behind an option, argparse takes no more words for an argument that may have none.
        args.argv, rest = rest[1:], []
    elif chosen == "learn" and not any(word.startswith("-") for word in rest):
        # For the same reason, as in "learn export site --only dns".
        args.lessons, rest = [*args.lessons, *rest], []
    if rest:
        lacks_dashes = chosen in _COMMANDS and "--" not in arguments
        hint = "; put '--' before the command and its options" if lacks_dashes else ""
        command_help = f"podwire {chosen} --help" if chosen else "podwire --help"
        problem = f"unrecognized arguments: {' '.join(rest)}{hint}"
        parser.exit(2, f"podwire: {problem} (see '{command_help}')\n")
    if command:
        before = args.argv[:-1]
        args.argv = [*before, "--", *command] if before else command
    if chosen in _REAL_TIME and overview.is_built_in(chosen):
        require_real_time()
    if chosen in _LINUX_ONLY and overview.is_built_in(chosen):
        require_linux(f"'podwire {chosen}'")
    args.command_line = arguments
    return subcommand, args


def _run_on_cluster(subcommand: Subcommand, args: argparse.Namespace, option: str) -> int:
    """Run a subcommand on the cluster that ``option`` names, or else on the shell's."""
    from podwire.cli.running_cluster import with_lost_machines
    from podwire.cli.selection import shell_cluster
    from podwire.emulator.base.commands import in_terminal

    args.is_named = getattr(args, option) is not None
    cluster = getattr(args, option) if args.is_named else shell_cluster()
    setattr(args, option, cluster)
    with in_terminal(cluster):
        try:
            return subcommand.run(args)
        except PodwireError as error:
            if error.args == (str(error),):
                error.args = (with_lost_machines(error, cluster),)
            raise


def _explain_unknown(name: str, arguments: list[str]) -> str:
    """Why there is no such subcommand, with what was probably meant."""
    if arguments[0] != name:
        return (
            f"'{arguments[0]}' must follow the subcommand, as in 'podwire status {arguments[0]} …'"
        )
    from podwire.cli.suggestions import for_unknown_subcommand

    return f"unknown subcommand {name!r}{for_unknown_subcommand(name)}"


def module_of(name: str) -> str:
    """Return the name of the module that defines a built-in subcommand."""
    default = name if name in overview.GENERAL else "faults.inject"
    return f"podwire.cli.{_MODULES.get(name, default)}"


def _load(name: str, arguments: list[str] | None, owns_process: bool = False) -> Subcommand | None:
    """The subcommand of that name, or None; ``arguments`` is None if it is not going to run."""
    if overview.is_built_in(name) and name not in networks.VERBS:
        if owns_process and name in _HTTP_CLIENTS:
            import_aiohttp()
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
    from podwire.cli.plugin_subcommand import PluginSubcommand

    return PluginSubcommand(plugin)


if __name__ == "__main__":
    sys.exit(main())
