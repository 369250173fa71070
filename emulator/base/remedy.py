"""What to do about a fault: advice, and the commands that follow it.

Scripts expect a remedy to be one sentence that ends with its commands.  Terminals and the map show
the commands on their own line, and diagnosis checks what they would write or delete.  A ``Remedy``
is that sentence, and has its parts as fields, so that nothing has to find them in the text.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal, Self

from podwire.emulator.base.text.printable import printable

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.base.commands import Command

Purpose = Literal[
    "repair",
    "undo",  # Takes back a change.
    "opening",  # Allows something that is not known to have worked.
    "admission",  # Extends a network policy that may be meant to deny the traffic.
    "new-pod",  # Replaces a pod, because only its start sets up what it lacks.
    "guess",  # Blames a probe only because no reason for its failure is known.
]


class Remedy(str):
    """The sentence "ADVICE (ALTERNATIVE; ...; unless EXCEPTION): COMMAND && ...; or FALLBACK".

    Formatting or slicing it gives a plain ``str`` without commands; use its methods instead.
    """

    advice: str
    # Command lines for the user's shell, to run in this order until one fails.
    commands: tuple[str, ...]
    purpose: Purpose
    # The remedies for other situations; the advice of each begins with "if".
    alternatives: tuple[Remedy, ...]
    # The situation in which the advice does not apply, or "".
    exception: str
    # Another way to repair the same fault.
    fallback: Remedy | None

    def __new__(
        cls,
        advice: str,
        *commands: Command | str,
        purpose: Purpose = "repair",
        alternatives: Sequence[Remedy] = (),
        exception: str = "",
        fallback: Remedy | None = None,
    ) -> Self:
        """Write the sentence; empty commands are omitted."""
        lines = tuple(printable(str(command)) for command in commands if command)
        sentence = advice = printable(advice)
        if remarks := [*alternatives, *([f"unless {exception}"] if exception else [])]:
            sentence += f" ({'; '.join(remarks)})"
        sentence = ": ".join(filter(None, (sentence, " && ".join(lines))))
        self = super().__new__(cls, f"{sentence}; or {fallback}" if fallback else sentence)
        self.advice, self.commands, self.purpose = advice, lines, purpose
        self.alternatives, self.exception, self.fallback = tuple(alternatives), exception, fallback
        return self

    @classmethod
    def of(cls, remedy: str) -> Remedy:
        """Return a remedy itself, or one that has a plain text as its advice."""
        return remedy if isinstance(remedy, Remedy) else cls(remedy)

    @property
    def command_line(self) -> str:
        """All commands on one line, or ""."""
        return " && ".join(self.commands)

    def runs(self, command_line: str) -> bool:
        """Return whether the commands include those of a command line."""
        return bool(command_line) and f" && {command_line} && " in f" && {self.command_line} && "

    def with_advice(self, advice: str) -> Remedy:
        """Return this remedy with other advice."""
        return self._with(advice, self.commands, self.fallback)

    def with_commands(self, *commands: Command | str) -> Remedy:
        """Return this remedy with other commands."""
        return self._with(self.advice, commands, self.fallback)

    def with_fallback(self, fallback: Remedy) -> Remedy:
        """Return this remedy with another way to repair the fault, after those that it has."""
        if not self.commands:
            return fallback.with_advice(f"{self.advice}; or {fallback.advice}")
        last = self.fallback.with_fallback(fallback) if self.fallback else fallback
        return self._with(self.advice, self.commands, last)

    def after(self, words: str) -> Remedy:
        """Return this remedy as the continuation of a sentence that begins with other words."""
        return self.with_advice(f"{words} {self.advice[:1].lower()}{self.advice[1:]}")

    def _with(
        self, advice: str, commands: Sequence[Command | str], fallback: Remedy | None
    ) -> Remedy:
        return Remedy(
            advice,
            *commands,
            purpose=self.purpose,
            alternatives=self.alternatives,
            exception=self.exception,
            fallback=fallback,
        )
