"""The iptables, iptables-save and iptables-restore commands as pure functions.

Given the filter of IPv6, they are ip6tables, ip6tables-save and ip6tables-restore.
"""

from __future__ import annotations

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
from podwire.emulator.net.stack.netfilter.iptables.command import (
    BadArgumentError,
    Command,
    CommandParser,
)
from podwire.emulator.net.stack.netfilter.iptables.lexer import PROGRAMS
from podwire.emulator.net.stack.netfilter.iptables.listing import (
    MODERN,
    Style,
    render_given_rule,
    render_list,
    render_rules,
    render_save,
)
from podwire.emulator.net.stack.netfilter.iptables.restore import RestoreError, restore
from podwire.emulator.net.stack.netfilter.result import CommandResult
from podwire.emulator.net.stack.netfilter.rules import TABLES
from podwire.emulator.net.steps import RuleOwner

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.net.stack.netfilter.netfilter import Netfilter

_OPERATIONS: Final = {
    "A": "RULE_APPEND",
    "I": "RULE_INSERT",
    "R": "RULE_REPLACE",
    "D": "RULE_DEL",
    "X": "CHAIN_DEL",
}


class TableMissingError(UsageError):
    """-t names no table; exit code 3."""


class MissingChainError(UsageError):
    """-L or -S names no chain; exit code 1."""


def usage(program: str, style: Style) -> str:
    """Return the text of ``iptables -h``, its first part."""
    return (
        f"{program} {style.version}\n\n"
        f"Usage: {program} -[ACD] chain rule-specification [options]\n"
        f"       {program} -I chain [rulenum] rule-specification [options]\n"
        f"       {program} -R chain rulenum rule-specification [options]\n"
        f"       {program} -D chain rulenum [options]\n"
        f"       {program} -[LS] [chain [rulenum]] [options]\n"
        f"       {program} -[FZ] [chain] [options]\n"
        f"       {program} -[NX] chain\n"
        f"       {program} -E old-chain-name new-chain-name\n"
        f"       {program} -P chain target [options]\n"
        f"       {program} -h (print this help information)\n"
    )


def run_iptables(
    netfilter: Netfilter,
    argv: Sequence[str],
    *,
    style: Style = MODERN,
    writer: RuleOwner = RuleOwner.DAEMON,
) -> CommandResult:
    """Run ``iptables`` with the arguments after the program's name."""
    program = PROGRAMS[netfilter.version]
    try:
        command = CommandParser(argv, version=netfilter.version).parse()
        return CommandResult(0, _run(netfilter, command, style, writer), command.warning)
    except BadArgumentError as error:
        return CommandResult(2, "", f"{error}\n{_try(program)}")
    except ParameterError as error:
        return CommandResult(2, "", f"{program} {style.version}: {error}\n{_try(program)}")
    except TableMissingError as error:
        hint = f"Perhaps {program} or your kernel needs to be upgraded."
        return CommandResult(3, "", f"{program} {style.version}: {error}\n{hint}\n")
    except MissingChainError as error:
        return CommandResult(1, "", f"{program} {style.version}: {error}\n")
    except TransactionError as error:
        return CommandResult(4, "", f"{program} {style.version}:  {error}\n")
    except EditError as error:
        return CommandResult(1, "", f"{program}: {error}\n")


def _try(program: str) -> str:
    return f"Try `{program} -h' or '{program} --help' for more information.\n"


def _run(netfilter: Netfilter, command: Command, style: Style, writer: RuleOwner) -> str:
    letter, chain = command.letter, command.chain
    if letter == "V":
        return f"{PROGRAMS[netfilter.version]} {style.version}\n"
    if letter == "h":
        return usage(PROGRAMS[netfilter.version], style)
    if command.table not in TABLES:
        raise TableMissingError(f"table '{command.table}' does not exist")
    if letter in "LS":
        table = netfilter.table(command.table)
        if chain and chain not in table.chains:
            if style != MODERN:
                raise EditError(NO_CHAIN)
            raise MissingChainError(
                f"chain `{chain}' in table `{command.table}' is incompatible, use 'nft' tool."
            )
        if letter == "S":
            return render_rules(table, chain, command.rule_number, verbose=command.verbose)
        text = render_list(
            table,
            chain,
            command.rule_number,
            command.listing,
            verbose=command.verbose,
            style=style,
        )
        if command.zeroes:
            command.letter = "Z"
            text += _run(netfilter, command, style, writer)
        return text
    if letter == "C":
        edit = TableEdit(netfilter.table(command.table), netfilter.sets)
        for spec in command.specs:
            edit.check(chain, spec)
        return _verbose_text(command, edit) if command.verbose else ""
    edit = TableEdit(netfilter.table(command.table), netfilter.sets, writer)
    apply_command(edit, command)
    edit.commit(_OPERATIONS.get(letter, "RULE_APPEND"), netfilter.rules_changed)
    return _verbose_text(command, edit) if command.verbose else ""


def _verbose_text(command: Command, edit: TableEdit) -> str:
    """What -v adds to commands that change chains."""
    verb = {"F": "Flushing", "Z": "Zeroing", "X": "Deleting"}.get(command.letter)
    if verb is None:
        return "".join(render_given_rule(spec, edit.table.version) for spec in command.specs)
    names = [command.chain] if command.chain else [c.name for c in edit.table.ordered()]
    return "".join(f"{verb} chain `{name}'\n" for name in names)


def run_iptables_save(
    netfilter: Netfilter,
    argv: Sequence[str] = (),
    *,
    style: Style = MODERN,
    epoch_s: float | None = None,
) -> CommandResult:
    """Run ``iptables-save [-c] [-t table]``; ``epoch_s`` is the wall clock for its comments."""
    program = f"{PROGRAMS[netfilter.version]}-save"
    counters = False
    wanted = ""
    words = list(argv)
    while words:
        word = words.pop(0)
        if word in ("-c", "--counters"):
            counters = True
        elif word in ("-t", "--table") and words:
            wanted = words.pop(0)
        elif word.startswith("--table="):
            wanted = word.partition("=")[2]
        elif word in ("-V", "--version"):
            return CommandResult(0, f"{program} {style.version}\n", "")
        elif word.startswith("-"):
            hint = f"Look at manual page `{program}.8' for more information."
            text = f"{program}: unrecognized option '{word}'\n{hint}\n"
            return CommandResult(1, "", text)
        else:
            return CommandResult(1, "", "Unknown arguments found on commandline\n")
    if wanted and wanted not in TABLES:
        return CommandResult(1, "", f"Table `{wanted}' does not exist\n")
    epoch = netfilter.clock() if epoch_s is None else epoch_s
    names = [wanted] if wanted else list(TABLES)
    text = "".join(
        render_save(netfilter.tables[name], counters=counters, style=style, epoch_s=epoch)
        for name in names
        if name in netfilter.tables
    )
    return CommandResult(0, text, "")


def run_iptables_restore(
    netfilter: Netfilter, argv: Sequence[str], stdin: str, *, style: Style = MODERN
) -> CommandResult:
    """Run ``iptables-restore [-n] [-c] [-t] [-v] [-w [s]] [-T table]`` on a user's rule file."""
    program = f"{PROGRAMS[netfilter.version]}-restore"
    noflush = counters = test = verbose = False
    only = ""
    words = list(argv)
    while words:
        word = words.pop(0)
        name, _, attached = word.partition("=")
        if name not in ("--table", "--wait", "--wait-interval"):
            name = word
        if name in ("-n", "--noflush"):
            noflush = True
        elif name in ("-c", "--counters"):
            counters = True
        elif name in ("-t", "--test"):
            test = True
        elif name in ("-T", "--table"):
            only = attached or (words.pop(0) if words else "")
            if not only:
                return CommandResult(1, "", f"{program}: option '{word}' requires an argument\n")
        elif name in ("-w", "--wait", "-W", "--wait-interval"):
            if not attached and words and words[0].isdigit():
                words.pop(0)
        elif name in ("-v", "--verbose"):
            verbose = True
        elif name in ("-V", "--version"):
            return CommandResult(0, f"{program} {style.version}\n", "")
        else:
            hint = f"Try `{program} -h' for more information."
            text = f"{program}: unrecognized option '{word}'\n{hint}\n"
            return CommandResult(1, "", text)
    try:
        restore(
            netfilter,
            stdin,
            noflush=noflush,
            counters=counters,
            test=test,
            only=only,
            writer=RuleOwner.USER,
        )
    except RestoreError as error:
        return CommandResult(error.exit_code, "", _restore_text(error, program, style))
    comments = (line for line in stdin.splitlines(keepends=True) if line.startswith("#"))
    return CommandResult(0, "".join(comments) if verbose else "", "")


def _restore_text(error: RestoreError, program: str, style: Style) -> str:
    cause, line = error.cause, error.line
    if isinstance(cause, BadArgumentError):
        return f"{cause}\nError occurred at line: {line}\n{_try(program)}"
    if isinstance(cause, ParameterError):
        head = f"{program} {style.version}: {cause}"
        return f"{head}\nError occurred at line: {line}\n{_try(program)}"
    if isinstance(cause, TransactionError):
        return f"{program} {style.version}: \nline {line}: {cause}\n"
    if error.bare:
        return f"{program}: {cause}\n"
    tail = f": {cause}" if str(cause) else ""
    return f"{program}: line {line} failed{tail}\n"
