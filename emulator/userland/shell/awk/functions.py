"""awk's built-in functions."""

from __future__ import annotations

import datetime
import math
import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.awk import tree
from podwire.emulator.userland.shell.awk.record import split
from podwire.emulator.userland.shell.awk.streams import name_of
from podwire.emulator.userland.shell.awk.values import Input, format_text, to_number, to_text
from podwire.emulator.userland.shell.regex import compile_posix

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from podwire.emulator.base.patterns import Pattern
    from podwire.emulator.userland.shell.awk.run import Machine
    from podwire.emulator.userland.shell.awk.tree import Expression
    from podwire.emulator.userland.shell.awk.values import Value


def expression_of(pattern: str) -> Pattern:
    """An extended regular expression."""
    return compile_posix(pattern, extended=True)


async def _length(machine: Machine, arguments: Sequence[Expression]) -> Value:
    if not arguments:
        return float(len(to_text(machine.record.get(0, machine.text("OFS")))))
    first = arguments[0]
    if isinstance(first, tree.Variable) and machine.is_array(first.name):
        return float(len(machine.array(first.name)))
    return float(len(to_text(await machine.value(first))))


async def _substr(machine: Machine, arguments: Sequence[Expression]) -> Value:
    values = [await machine.value(argument) for argument in arguments]
    text = to_text(values[0])
    start = _round(to_number(values[1]))
    end = len(text) + 1 if len(values) < 3 else start + _round(to_number(values[2]))
    return text[max(start, 1) - 1 : max(end, 1) - 1]


def _round(number: float) -> int:
    return 0 if math.isnan(number) else round(max(-1e15, min(1e15, number)))


async def _index(machine: Machine, arguments: Sequence[Expression]) -> Value:
    text, part = [to_text(await machine.value(argument)) for argument in arguments]
    return float(text.find(part) + 1)


async def _split(machine: Machine, arguments: Sequence[Expression]) -> Value:
    text = to_text(await machine.value(arguments[0]))
    separator = machine.text("FS")
    if len(arguments) > 2:
        last = arguments[2]
        if isinstance(last, tree.Regex):
            separator = last.pattern
        else:
            separator = to_text(await machine.value(last))
    fields = split(text, separator)
    array = machine.array(_name(arguments[1]))
    array.clear()
    array.update({str(number): Input(field) for number, field in enumerate(fields, 1)})
    return float(len(fields))


def _name(node: Expression) -> str:
    if not isinstance(node, tree.Variable):
        raise UsageError("an array was expected")
    return node.name


async def _substitute(machine: Machine, arguments: Sequence[Expression], count: int) -> Value:
    expression = await machine.expression(arguments[0])
    replacement = to_text(await machine.value(arguments[1]))
    target = arguments[2] if len(arguments) > 2 else tree.Field(tree.Number(0.0))
    key = await machine.key(target)
    is_assignable = isinstance(target, tree.Variable | tree.Field | tree.Element)
    before = machine.current(target, key) if is_assignable else await machine.value(target)

    def replace(found: re.Match[str]) -> str:
        return re.sub(
            r"\\\\|\\&|&", lambda each: found[0] if each[0] == "&" else each[0][1], replacement
        )

    text, changes = expression.subn(replace, to_text(before), count=count)
    if changes and is_assignable:
        machine.assign(target, text, key)
    return float(changes)


async def _sub(machine: Machine, arguments: Sequence[Expression]) -> Value:
    return await _substitute(machine, arguments, 1)


async def _gsub(machine: Machine, arguments: Sequence[Expression]) -> Value:
    return await _substitute(machine, arguments, 0)


async def _gensub(machine: Machine, arguments: Sequence[Expression]) -> Value:
    """``gensub`` of GNU: replaces one or all matches, with groups, and returns the text."""
    expression = await machine.expression(arguments[0])
    replacement, which = [to_text(await machine.value(each)) for each in arguments[1:3]]
    target = arguments[3] if len(arguments) > 3 else tree.Field(tree.Number(0.0))
    text = to_text(await machine.value(target))
    wanted = 0 if which[:1] in ("g", "G") else max(int(to_number(which)), 1)
    number = 0

    def replace(found: re.Match[str]) -> str:
        nonlocal number
        number += 1
        if wanted and number != wanted:
            return found[0]

        def part(each: re.Match[str]) -> str:
            if each[0] == "&":
                return found[0]
            if not "0" <= each[1] <= "9":
                return each[1]
            return (found[int(each[1])] or "") if int(each[1]) <= len(found.groups()) else ""

        return re.sub(r"\\(.)|&", part, replacement)

    return expression.sub(replace, text)


async def _match(machine: Machine, arguments: Sequence[Expression]) -> Value:
    text = to_text(await machine.value(arguments[0]))
    found = (await machine.expression(arguments[1])).search(text)
    start = float(found.start() + 1 if found else 0)
    length = float(found.end() - found.start() if found else -1)
    machine.assign(tree.Variable("RSTART"), start)
    machine.assign(tree.Variable("RLENGTH"), length)
    if len(arguments) > 2:
        array = machine.array(_name(arguments[2]))
        array.clear()
        if found:
            groups = [found[0], *found.groups()]
            array.update({str(index): Input(each or "") for index, each in enumerate(groups)})
    return start


async def _sprintf(machine: Machine, arguments: Sequence[Expression]) -> Value:
    values = [await machine.value(argument) for argument in arguments]
    return format_text(to_text(values[0]), values[1:]) if values else ""


async def _system(machine: Machine, arguments: Sequence[Expression]) -> Value:
    return float(await machine.streams.run(to_text(await machine.value(arguments[0]))))


async def _close(machine: Machine, arguments: Sequence[Expression]) -> Value:
    return await machine.streams.close(name_of(await machine.value(arguments[0])))


async def _fflush(machine: Machine, arguments: Sequence[Expression]) -> Value:
    await machine.streams.output.drain()
    return 0.0


async def _rand(machine: Machine, arguments: Sequence[Expression]) -> Value:
    return machine.random()


async def _srand(machine: Machine, arguments: Sequence[Expression]) -> Value:
    import random

    seed = await machine.value(arguments[0]) if arguments else machine.ctx.clock.time()
    machine.random = random.Random(to_number(seed)).random
    return 0.0


async def _systime(machine: Machine, arguments: Sequence[Expression]) -> Value:
    return float(int(machine.ctx.clock.time()))


async def _strftime(machine: Machine, arguments: Sequence[Expression]) -> Value:
    values = [await machine.value(argument) for argument in arguments]
    seconds = to_number(values[1]) if len(values) > 1 else machine.ctx.clock.time()
    form = to_text(values[0]) if values else "%a %b %e %H:%M:%S %Z %Y"
    return datetime.datetime.fromtimestamp(seconds, datetime.UTC).strftime(form)


def _of_numbers(
    function: Callable[..., float],
) -> Callable[[Machine, Sequence[Expression]], Awaitable[Value]]:
    async def call(machine: Machine, arguments: Sequence[Expression]) -> Value:
        numbers = [to_number(await machine.value(argument)) for argument in arguments]
        try:
            return float(function(*numbers))
        except ValueError:
            return math.nan
        except OverflowError:
            return math.inf

    return call


def _of_text(
    function: Callable[[str], str],
) -> Callable[[Machine, Sequence[Expression]], Awaitable[Value]]:
    async def call(machine: Machine, arguments: Sequence[Expression]) -> Value:
        return function(to_text(await machine.value(arguments[0])))

    return call


_MASK: Final = (1 << 53) - 1
_FUNCTIONS: Final[dict[str, Callable[[Machine, Sequence[Expression]], Awaitable[Value]]]] = {
    "length": _length,
    "substr": _substr,
    "index": _index,
    "split": _split,
    "sub": _sub,
    "gsub": _gsub,
    "gensub": _gensub,
    "match": _match,
    "sprintf": _sprintf,
    "system": _system,
    "close": _close,
    "fflush": _fflush,
    "rand": _rand,
    "srand": _srand,
    "systime": _systime,
    "strftime": _strftime,
    "tolower": _of_text(str.lower),
    "toupper": _of_text(str.upper),
    "sin": _of_numbers(math.sin),
    "cos": _of_numbers(math.cos),
    "atan2": _of_numbers(math.atan2),
    "exp": _of_numbers(math.exp),
    "log": _of_numbers(lambda x: math.log(x) if x else -math.inf),
    "sqrt": _of_numbers(math.sqrt),
    "int": _of_numbers(math.trunc),
    "and": _of_numbers(lambda a, b: int(a) & int(b)),
    "or": _of_numbers(lambda a, b: int(a) | int(b)),
    "xor": _of_numbers(lambda a, b: int(a) ^ int(b)),
    "compl": _of_numbers(lambda a: ~int(a) & _MASK),
    "lshift": _of_numbers(lambda a, b: (int(a) << (int(b) & 63)) & _MASK),
    "rshift": _of_numbers(lambda a, b: int(a) >> (int(b) & 63)),
}
# How many arguments each function takes, if not one.
_COUNTS: Final = {
    "length": (0, 1), "substr": (2, 3), "index": (2, 2), "split": (2, 4), "sub": (2, 3),
    "gsub": (2, 3), "gensub": (3, 4), "match": (2, 3), "sprintf": (1, 1000), "fflush": (0, 1),
    "rand": (0, 0), "srand": (0, 1), "systime": (0, 0), "strftime": (0, 3), "atan2": (2, 2),
    "and": (2, 2), "or": (2, 2), "xor": (2, 2), "lshift": (2, 2), "rshift": (2, 2),
}  # fmt: skip


async def call_builtin(machine: Machine, name: str, arguments: Sequence[Expression]) -> Value:
    """Call a function of the language; its arguments are evaluated here."""
    function = _FUNCTIONS.get(name)
    if function is None:
        raise UsageError(f"call to undefined function {name}")
    least, most = _COUNTS.get(name, (1, 1))
    if not least <= len(arguments) <= most:
        raise UsageError(f"{name}: wrong number of arguments")
    return await function(machine, arguments)
