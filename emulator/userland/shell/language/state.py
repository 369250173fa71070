"""Shell state other than variables, and how commands exit a loop, function or shell."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.language.history import History

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Callable, Iterable, Mapping

    from podwire.emulator.userland.program_io import ByteSink
    from podwire.emulator.userland.shell.language.tree import Node
    from podwire.emulator.userland.shell.processes import Process

# The options of ``set``, with their letters.
OPTIONS: Final = {
    "errexit": "e", "noglob": "f", "noexec": "n", "nounset": "u", "verbose": "v", "xtrace": "x",
    "noclobber": "C", "allexport": "a", "monitor": "m", "notify": "b", "pipefail": "",
}  # fmt: skip
# The limit of all variables of a shell: a single one can have 2 MiB.
MAX_VARIABLES_CHARS: Final = 16 * 1024 * 1024


class ShellExitError(Exception):
    """``exit N`` exits the shell."""

    def __init__(self, status: int) -> None:
        super().__init__(status)
        self.status = status


class LoopControlError(Exception):
    """``break`` or ``continue``; ``levels`` is the number of loops."""

    def __init__(self, levels: int, *, is_continue: bool) -> None:
        super().__init__(levels)
        self.levels = levels
        self.is_continue = is_continue


class ReturnError(Exception):
    """``return N`` leaves a function or a sourced file."""

    def __init__(self, status: int) -> None:
        super().__init__(status)
        self.status = status


@dataclass(slots=True)
class Job:
    """A process that a shell has started in the background."""

    number: int
    process: Process
    # ``jobs -p`` lists a finished job once; ``wait`` still returns its status.
    is_reported: bool = False


@dataclass(slots=True)
class State:
    """The state of one shell.

    ``exported`` variables are seen by commands.  ``scopes`` has, for each running function, the
    earlier values of its local variables.  ``signals`` are those that have come and wait until the
    running command exits.
    """

    arguments: list[str]
    exported: set[str]
    pid: int
    now: Callable[[], float]
    # When the shell started, or SECONDS was last assigned.
    seconds_since: float
    readonly: set[str] = field(default_factory=set)
    functions: dict[str, Node] = field(default_factory=dict)
    options: set[str] = field(default_factory=set)
    traps: dict[str, str] = field(default_factory=dict)
    descriptors: dict[int, ByteSink | asyncio.StreamReader] = field(default_factory=dict)
    scopes: list[dict[str, str | None]] = field(default_factory=list)
    # What ``local -r`` and ``-x`` have marked: the function's depth, the letter and the name.
    local_marks: list[tuple[int, str, str]] = field(default_factory=list)
    jobs: dict[int, Job] = field(default_factory=dict)
    # Those of the parent shell, which ``jobs`` lists in ``$(…)`` and in a pipeline.
    parent_jobs: dict[int, Job] = field(default_factory=dict)
    signals: list[str] = field(default_factory=list)
    background: str = ""
    # The number of enclosing loops, and of enclosing conditions, in which errexit does not count.
    loops: int = 0
    conditions: int = 0
    # Where getopts is: the index of an argument and of a letter in it.
    option_index: int = 0
    option_at: int = 1
    # At least the characters of all variables.
    used: int = 0
    aliases: dict[str, str] = field(default_factory=dict)
    # False in a bash that is not interactive, until ``shopt -s expand_aliases``.
    expands_aliases: bool = True
    # Whether ``set -e`` applies inside ``$(…)``; in bash, only after ``shopt -s inherit_errexit``.
    inherits_errexit: bool = True
    # Whether the shell reads its commands from a terminal; a script that runs in one does not.
    is_interactive: bool = False
    history: History = field(default_factory=History)

    def active_aliases(self) -> Mapping[str, str]:
        """Return the aliases that the parser substitutes."""
        return self.aliases if self.expands_aliases else {}

    def fork(self) -> State:
        """The state of a subshell."""
        return replace(
            self,
            arguments=list(self.arguments),
            exported=set(self.exported),
            readonly=set(self.readonly),
            functions=dict(self.functions),
            aliases=dict(self.aliases),
            options=set(self.options),
            traps={name: action for name, action in self.traps.items() if not action},
            descriptors=dict(self.descriptors),
            scopes=[dict(scope) for scope in self.scopes],
            local_marks=list(self.local_marks),
            jobs={},
            parent_jobs=dict(self.jobs or self.parent_jobs),
            signals=[],
        )

    def assign(self, env: dict[str, str], name: str, value: str) -> None:
        """Set a variable."""
        if name in self.readonly:
            raise UsageError(f"{name}: is read only")
        self.used += len(value) + len(name)
        if self.used > MAX_VARIABLES_CHARS:
            # What was replaced since the last count does not matter.
            self.used = len(value) + sum(len(each) + len(text) for each, text in env.items())
            if self.used > MAX_VARIABLES_CHARS:
                raise UsageError(f"variables exceed {MAX_VARIABLES_CHARS} characters")
        env[name] = value
        if name == "SECONDS":
            self.seconds_since = self.now()
        if "a" in self.options:
            self.exported.add(name)

    def environment(self, env: dict[str, str]) -> dict[str, str]:
        """The variables that commands see."""
        exported = self.exported
        return {name: value for name, value in env.items() if name in exported}

    def set_options(self, letters: Iterable[str], *, on: bool) -> None:
        """Change options; an unknown letter is a UsageError."""
        for letter in letters:
            if letter not in OPTIONS.values() and letter != "pipefail":
                raise UsageError(f"set: illegal option -{letter}")
            if on and letter == "v":
                raise UsageError("set: -v is not emulated")
            if on:
                self.options.add(letter)
            else:
                self.options.discard(letter)
