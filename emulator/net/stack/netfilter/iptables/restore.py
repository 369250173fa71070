"""Loads a rule file; each table is applied atomically.

Agents that rewrite entire chains mostly repeat their rules, so recently parsed lines are cached.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.stack.netfilter.edit import (
    NO_CHAIN,
    EditError,
    TableEdit,
    TransactionError,
    apply_command,
)
from podwire.emulator.net.stack.netfilter.extension import ParameterError
from podwire.emulator.net.stack.netfilter.iptables.command import CommandParser, check_chain_name
from podwire.emulator.net.stack.netfilter.iptables.forms import FORMS
from podwire.emulator.net.stack.netfilter.iptables.lexer import PROGRAMS, tokenize
from podwire.emulator.net.stack.netfilter.rules import TABLES
from podwire.emulator.net.steps import RuleOwner

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.net.stack.netfilter.iptables.command import Command
    from podwire.emulator.net.stack.netfilter.netfilter import Netfilter
    from podwire.emulator.net.stack.netfilter.rules import RuleSpec

# Parsed lines that are kept, some 150 KiB; then the cache is cleared.
MAX_CACHED_RULES: Final = 128
# Lines between two pauses: about 10 ms if they are new, and 2 ms if not.
LINES_PER_STEP: Final = 100
# A line of a rule file (iptables-restore reads into a buffer of this many bytes).
MAX_LINE: Final = 10240

# A line with a rule: -A CHAIN RULE, -I CHAIN [NUMBER] RULE or -R CHAIN NUMBER RULE.
_RULE: Final = re.compile(
    r"""-(?:A ([^\s"]+)|([IR]) ([^\s"]+)(?: ([1-9]\d{0,8}))?) ([-!].+)""", re.DOTALL
)
_COUNTERS: Final = re.compile(r"\[(\d+):(\d+)\]")
_PLAIN_COUNTER_OPTION: Final = re.compile(r"(?:^|\s)(?:-c|--set-counters)\b")


class RestoreError(UsageError):
    """A rule file that was rejected; tables committed before it stay.

    ``line`` counts from 1, ``cause`` is the error itself, ``bare`` means that iptables-restore
    prints no line number.
    """

    def __init__(self, line: int, cause: UsageError, exit_code: int, *, bare: bool = False) -> None:
        super().__init__(f"line {line}: {str(cause).strip()}")
        self.line = line
        self.cause = cause
        self.exit_code = exit_code
        self.bare = bare


def restore(
    netfilter: Netfilter,
    text: str,
    *,
    noflush: bool = True,
    counters: bool = False,
    test: bool = False,
    only: str = "",
    writer: RuleOwner = RuleOwner.DAEMON,
) -> None:
    """Take a rule file in iptables-save's format; raises RestoreError.

    ``noflush`` keeps the chains the file does not name; ``counters`` takes the counters it gives;
    ``test`` checks and changes nothing; ``only`` names one table to take from the file.
    """
    reader = _Reader(
        netfilter, noflush=noflush, counters=counters, test=test, only=only, writer=writer
    )
    for _ in _steps(reader, text):
        pass


def restore_in_steps(netfilter: Netfilter, text: str) -> Iterator[None]:
    """Do ``restore`` with ``noflush`` and ``counters``, pausing after every LINES_PER_STEP lines.

    Others may change the same tables concurrently.  It is for the program that created lazy chains.
    """
    return _steps(
        _Reader(netfilter, noflush=True, counters=True, writer=RuleOwner.KUBE_PROXY), text
    )


def _steps(reader: _Reader, text: str) -> Iterator[None]:
    for number, line in enumerate(text.split("\n"), 1):
        reader.line_number = number
        try:
            reader.take(line)
        except ParameterError as error:
            raise RestoreError(number, error, 2) from error
        except TransactionError as error:
            raise RestoreError(reader.blame(error), error, 4) from error
        except EditError as error:
            raise RestoreError(number, error, 1) from error
        if number % LINES_PER_STEP == 0 and reader.may_pause:
            yield
    reader.end()


def learn_rules(text: str, version: int = 4) -> None:
    """Learn the forms of a file's rules and change nothing: others are read faster then."""
    forms = FORMS[version]
    for line in text.split("\n"):
        found = _RULE.match(line)
        if found is not None and forms.read(found[5]) is None:
            parser = CommandParser(tokenize(line), in_restore=True, version=version)
            forms.learn(found[5], parser, parser.parse().specs)


def read_rule(netfilter: Netfilter, chain: str, text: str) -> tuple[RuleSpec, ...]:
    """The rules of one line ``-A CHAIN TEXT``."""
    reader = _Reader(netfilter, noflush=True, counters=False)
    specs = reader.known(text)
    if specs is None:
        parser = reader.parser(f"-A {chain} {text}")
        specs = parser.parse().specs
        reader.learn(text, parser, specs)
    return specs


class _Reader:
    """The state of reading one file."""

    def __init__(
        self,
        netfilter: Netfilter,
        *,
        noflush: bool,
        counters: bool,
        test: bool = False,
        only: str = "",
        writer: RuleOwner = RuleOwner.DAEMON,
    ) -> None:
        self._netfilter = netfilter
        self._program = f"{PROGRAMS[netfilter.version]}-restore"
        self._writer = writer
        self._noflush = noflush
        self._counters = counters
        self._test = test
        self._only = only
        self._edit: TableEdit | None = None
        self._skipping = False
        self._lines: dict[str, int] = {}
        self.line_number = 0
        # False once the edit holds a copy of a chain that others may change.
        self.may_pause = False

    def take(self, line: str) -> None:
        """Take one line."""
        if not line or line[0] == "#" or line.isspace():
            return
        if len(line) > MAX_LINE:
            raise ParameterError(f"line longer than {MAX_LINE} characters")
        if self._skipping:
            self._skipping = line.strip() != "COMMIT"
        elif self._edit is None:
            self._begin(line)
        elif line.strip() == "COMMIT":
            self._commit(self._edit)
        elif line[0] == ":":
            self._declare(self._edit, line)
        else:
            self._command(self._edit, line)

    def end(self) -> None:
        """The file is over: a table without COMMIT changes nothing."""
        if self._edit is not None:
            line = self.line_number
            raise RestoreError(line, EditError(f"COMMIT expected at line {line}"), 1, bare=True)

    def blame(self, error: TransactionError) -> int:
        """Return the line whose rule the kernel rejected."""
        chain = str(error).rpartition(" ")[2]
        return self._lines.get(chain, self.line_number)

    def _begin(self, line: str) -> None:
        if line[0] != "*":
            raise EditError("")
        name = line[1:].strip()
        if self._only and name != self._only:
            self._skipping = True
            return
        if name not in TABLES:
            shown = f"'{name}' " if name else ""
            raise ParameterError(
                f"{self._program}: line {self.line_number} table name {shown}invalid"
            )
        table = self._netfilter.table(name)
        self._edit = TableEdit(table, self._netfilter.sets, self._writer)
        self._lines = {}
        # A table that does not exist yet may be made by others, and one of both would be lost.
        self.may_pause = self._noflush and name in self._netfilter.tables
        if not self._noflush:
            self._edit.reset()

    def _commit(self, edit: TableEdit) -> None:
        self._edit = None
        self.may_pause = True
        if self._test:
            edit.validate("RULE_APPEND")
            return
        edit.commit("RULE_APPEND", self._netfilter.rules_changed)

    def _declare(self, edit: TableEdit, line: str) -> None:
        words = line[1:].split()
        if len(words) < 2:
            raise ParameterError(f"{self._program}: line {self.line_number} policy invalid")
        name, policy = words[0], words[1]
        counters: tuple[int, int] | None = None
        if self._counters and len(words) > 2 and policy != "-":
            found = _COUNTERS.fullmatch(words[2])
            if found is None:
                raise ParameterError(f"invalid policy counters for chain '{name}'")
            counters = int(found[1]), int(found[2])
        if name in edit.table.builtins:
            if policy not in ("-", "ACCEPT", "DROP"):
                raise EditError("Bad policy name.")
        else:
            check_chain_name(name)
        # During a pause, another reader could materialize its endpoint chains.
        self.may_pause = self.may_pause and name not in edit.table.pending
        edit.declare(name, policy, counters)

    def _command(self, edit: TableEdit, line: str) -> None:
        counters = (0, 0)
        if line[0] == "[":
            found = _COUNTERS.match(line)
            if found is None:
                raise ParameterError(f"Bad line {self.line_number}: need ]")
            if self._counters:
                counters = int(found[1]), int(found[2])
            line = line[found.end() :].lstrip()
        found = _RULE.match(line)
        if found is None:
            self._apply(edit, self.parser(line).parse(), counters)
            return
        appended, letter, chain, number, text = found.groups()
        specs = self.known(text)
        if specs is None or (letter == "R" and (number is None or len(specs) != 1)):
            parser = self.parser(line)
            command = parser.parse()
            self.learn(text, parser, command.specs)
            self._apply(edit, command, counters)
            return
        self._note(edit, letter or "A", appended or chain)
        if appended:
            edit.append(appended, specs, counters)
        elif letter == "I":
            edit.insert(chain, int(number or 1), specs, counters)
        else:
            edit.replace(chain, int(number), specs[0], counters)

    def parser(self, line: str) -> CommandParser:
        """Return a parser for one line."""
        return CommandParser(tokenize(line), in_restore=True, version=self._netfilter.version)

    def known(self, text: str) -> tuple[RuleSpec, ...] | None:
        """The rules of a text that was parsed before, or whose form was."""
        specs = self._netfilter.rule_cache.get(text)
        if specs is None and (spec := self._netfilter.rule_forms.read(text)) is not None:
            specs = (spec,)
            self._remember(text, specs)
        return specs

    def learn(self, text: str, parser: CommandParser, specs: tuple[RuleSpec, ...]) -> None:
        """Keep what was parsed word by word, and its form."""
        if specs and not _PLAIN_COUNTER_OPTION.search(text):
            self._remember(text, specs)
            self._netfilter.rule_forms.learn(text, parser, specs)

    def _remember(self, text: str, specs: tuple[RuleSpec, ...]) -> None:
        cached = self._netfilter.rule_cache
        if len(cached) >= MAX_CACHED_RULES:
            cached.clear()
        cached[text] = specs

    def _note(self, edit: TableEdit, letter: str, chain: str) -> None:
        self._lines[chain] = self.line_number
        self.may_pause = self.may_pause and letter == "A" and edit.declares(chain)

    def _apply(self, edit: TableEdit, command: Command, counters: tuple[int, int]) -> None:
        """Make the change of a command that was read word by word."""
        if not command.letter:
            return
        if command.letter in "LSVhC":
            raise EditError(NO_CHAIN)
        self._note(edit, command.letter, command.chain)
        if command.counters == (0, 0):
            command.counters = counters
        elif counters != (0, 0) and command.letter == "A":
            raise ParameterError("multiple -c flags not allowed")
        apply_command(edit, command)
