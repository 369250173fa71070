"""Runs awk programs."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.awk import tree
from podwire.emulator.userland.shell.awk.functions import call_builtin, expression_of
from podwire.emulator.userland.shell.awk.record import Record
from podwire.emulator.userland.shell.awk.streams import Records, Streams, name_of, read_once
from podwire.emulator.userland.shell.awk.values import (
    ORDERS,
    UNSET,
    Input,
    Unset,
    calculate,
    compare,
    format_text,
    is_true,
    to_number,
    to_text,
)
from podwire.emulator.userland.shell.context import os_error_text

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.base.patterns import Pattern
    from podwire.emulator.userland.shell.awk.tree import Expression, Program, Statement
    from podwire.emulator.userland.shell.awk.values import Value
    from podwire.emulator.userland.shell.context import ShellContext

Array = dict[str, "Value"]
# The limit of functions that call each other.
MAX_CALLS: Final = 500
# Every so many nested calls run in a new task, whose Python stack avoids the recursion limit.
_STACK: Final = 8
# The limit of an array, for programs that fill one for ever.
MAX_ELEMENTS: Final = 500_000
# The limit of a text that a program joins.
MAX_TEXT_CHARS: Final = 8 * 1024 * 1024


class _JumpError(Exception):
    """``next``, ``exit``, ``break``, ``continue`` or ``return``."""

    def __init__(self, kind: str, value: Value = UNSET) -> None:
        super().__init__(kind)
        self.kind = kind
        self.value = value


class _Untyped:
    """An unset variable that was passed to a function, which may use it as an array."""

    def __init__(self, scope: dict[str, Value | Array | _Untyped], name: str) -> None:
        self.scope = scope
        self.name = name


class Machine:
    """The variables, the input and the output of a running program."""

    def __init__(self, ctx: ShellContext, program: Program, operands: Sequence[str]) -> None:
        self.ctx = ctx
        self.streams = Streams(ctx)
        self._out = self.streams.output
        self.record = Record()
        self.random = ctx.rng.random
        self._program = program
        self._globals: dict[str, Value | Array | _Untyped] = {
            "FS": " ", "OFS": " ", "ORS": "\n", "RS": "\n", "SUBSEP": "\x1c", "CONVFMT": "%.6g",
            "OFMT": "%.6g", "NR": 0.0, "FNR": 0.0, "RSTART": 0.0, "RLENGTH": -1.0, "FILENAME": "",
            "ENVIRON": {name: Input(value) for name, value in ctx.env.items()},
            "ARGC": float(len(operands) + 1),
            "ARGV": {str(index): Input(each) for index, each in enumerate(["awk", *operands])},
        }  # fmt: skip
        self._locals: dict[str, Value | Array | _Untyped] = {}
        self._calls = 0
        self._operand = 1  # the index in ARGV to open next
        self._has_file = False
        self._input: Records | None = None
        self._status = 0
        self._in_range: dict[int, bool] = {}  # by the index of a rule with a range pattern

    async def run(self) -> int:
        """Run the whole program; returns its exit status."""
        program = self._program
        try:
            try:
                for statement in program.begin:
                    await self._execute(statement)
                if program.rules or program.end:
                    while await self._next_record():
                        await self._apply_rules()
                        await self._out.step()
            except _JumpError as jump:
                self._end(jump)
            await self._execute_end()
        except _JumpError as jump:
            self._end(jump)
        finally:
            await self.streams.close_all()
        return self._status

    async def _execute_end(self) -> None:
        for statement in self._program.end:
            await self._execute(statement)

    def _end(self, jump: _JumpError) -> None:
        if jump.kind != "exit":
            raise UsageError(f"{jump.kind} is not allowed here")
        if jump.value is not UNSET:
            self._status = int(to_number(jump.value)) & 255

    async def _apply_rules(self) -> None:
        try:
            for index, rule in enumerate(self._program.rules):
                if not await self._matches(index, rule):
                    continue
                if rule.action is None:
                    self._out.write(to_text(self._field(0)) + self.text("ORS"))
                else:
                    await self._execute(rule.action)
        except _JumpError as jump:
            if jump.kind == "nextfile":
                self._input = None
            elif jump.kind != "next":
                raise

    async def _matches(self, index: int, rule: tree.Rule) -> bool:
        if not rule.patterns:
            return True
        if len(rule.patterns) == 1:
            return is_true(await self.value(rule.patterns[0]))
        if not self._in_range.get(index) and not is_true(await self.value(rule.patterns[0])):
            return False
        self._in_range[index] = not is_true(await self.value(rule.patterns[1]))
        return True

    # The input

    async def _next_record(self) -> bool:
        text = await self.read_line()
        if text is None:
            return False
        self.record.set(text, self.text("FS"))
        return True

    async def read_line(self) -> str | None:
        """The next record of the input files, None at the end."""
        while True:
            if self._input is None and not self._open_next():
                return None
            assert self._input is not None
            text = await self._input.next(self.text("RS"))
            if text is not None:
                self._count("NR")
                self._count("FNR")
                return text
            self._input = None

    def _count(self, name: str) -> None:
        self._globals[name] = to_number(self.variable(name)) + 1

    def _open_next(self) -> bool:
        """Open the next operand, or standard input if there was none."""
        arguments = self.array("ARGV")
        while self._operand < to_number(self.variable("ARGC")):
            name = to_text(arguments.get(str(self._operand), ""))
            self._operand += 1
            variable, equals, value = name.partition("=")
            if equals and variable.isidentifier():
                self.assign_text(variable, value)
                continue
            if not name:
                continue
            self._has_file = True
            self._globals["FILENAME"], self._globals["FNR"] = name, 0.0
            if name == "-":
                self._input = Records(self.streams.read_stdin)
                return True
            try:
                data = self.ctx.files.read(self.ctx.path(name))
            except OSError as error:
                self.ctx.err(f"awk: {name}: {os_error_text(error)}\n")
                self._status = 2
                continue
            self._input = Records(read_once(data))
            return True
        if self._has_file:
            return False
        self._has_file = True
        self._input = Records(self.streams.read_stdin)
        return True

    # Variables

    def assign_text(self, name: str, text: str) -> None:
        """Assign as on the command line, where escapes have their meaning."""
        from podwire.emulator.userland.shell.escapes import unescape_printf

        self.assign(tree.Variable(name), Input(unescape_printf(text)))

    def text(self, name: str) -> str:
        """A variable as text."""
        return to_text(self.variable(name))

    def variable(self, name: str) -> Value:
        """The value of a variable."""
        if name == "NF":
            return float(self.record.count)
        value = (self._locals if name in self._locals else self._globals).get(name, UNSET)
        if isinstance(value, dict):
            raise UsageError(f"{name} is an array")
        return UNSET if isinstance(value, _Untyped) else value

    def array(self, name: str) -> Array:
        """An array, which is created if there is none."""
        scope = self._locals if name in self._locals else self._globals
        found = scope.get(name)
        if isinstance(found, _Untyped):
            origin = found.scope.get(found.name)
            found = origin if isinstance(origin, dict) else None
            if found is None:
                found = self._as_array(scope[name])
            scope[name] = found
        elif found is None or isinstance(found, Unset):
            found = scope[name] = {}
        if not isinstance(found, dict):
            raise UsageError(f"{name} is not an array")
        return found

    def is_array(self, name: str) -> bool:
        """True for the name of an array."""
        return isinstance((self._locals.get(name) or self._globals.get(name)), dict)

    def _as_array(self, untyped: object) -> Array:
        """Make the array in all functions through which the variable was passed."""
        made: Array = {}
        while isinstance(untyped, _Untyped):
            before = untyped.scope.get(untyped.name)
            untyped.scope[untyped.name] = made
            untyped = before
        return made

    def assign(self, target: Expression, value: Value, key: str | int = "") -> None:
        """Assign a variable, or the element or field whose subscript is ``key``."""
        if isinstance(target, tree.Element):
            self.current(target, key)
            self.array(target.name)[str(key)] = value
        elif isinstance(target, tree.Field):
            if key == 0:
                self.record.set(to_text(value), self.text("FS"))
            else:
                self.record.put(int(key), value)
        elif isinstance(target, tree.Variable):
            if target.name == "NF":
                self.record.resize(int(to_number(value)))
                return
            scope = self._locals if target.name in self._locals else self._globals
            if isinstance(scope.get(target.name), dict):
                raise UsageError(f"{target.name} is an array")
            scope[target.name] = value

    def _field(self, index: int) -> Value:
        return self.record.get(index, self.text("OFS"))

    async def key(self, target: Expression) -> str | int:
        """The subscript of an element or field; it is evaluated only once."""
        if isinstance(target, tree.Element):
            return await self._subscript(target.subscripts)
        if isinstance(target, tree.Field):
            return int(to_number(await self.value(target.number)))
        return ""

    async def _subscript(self, parts: Sequence[Expression]) -> str:
        texts = [to_text(await self.value(part), self.text("CONVFMT")) for part in parts]
        return self.text("SUBSEP").join(texts)

    def current(self, target: Expression, key: str | int) -> Value:
        """The value of something that can be assigned."""
        if isinstance(target, tree.Element):
            array = self.array(target.name)
            if len(array) >= MAX_ELEMENTS:
                raise UsageError(f"{target.name}: more than {MAX_ELEMENTS} elements")
            return array.setdefault(str(key), UNSET)
        if isinstance(target, tree.Field):
            return self._field(int(key))
        assert isinstance(target, tree.Variable)
        return self.variable(target.name)

    # Expressions

    async def value(self, node: Expression) -> Value:
        """Evaluate an expression."""
        match node:
            case tree.Number(value) | tree.String(value):
                return value
            case tree.Field(tree.Number(index)):
                return self._field(int(index))
            case tree.Variable(name):
                return self.variable(name)
            case tree.Element() | tree.Field():
                return self.current(node, await self.key(node))
            case tree.Binary():
                return await self._binary(node)
            case tree.Regex():
                found = expression_of(node.pattern).search(to_text(self._field(0)))
                return float(found is not None)
            case tree.Assign():
                value = await self.value(node.value)
                key = await self.key(node.target)
                if node.operator:
                    before = to_number(self.current(node.target, key))
                    value = calculate(node.operator, before, to_number(value))
                self.assign(node.target, value, key)
                return value
            case tree.Step():
                key = await self.key(node.target)
                before = to_number(self.current(node.target, key))
                self.assign(node.target, before + node.change, key)
                return before + node.change if node.is_before else before
            case tree.Unary(operator, operand):
                value = await self.value(operand)
                if operator == "(":
                    return value
                if operator == "!":
                    return float(not is_true(value))
                return -to_number(value) if operator == "-" else to_number(value)
            case tree.Choice():
                is_first = is_true(await self.value(node.condition))
                return await self.value(node.first if is_first else node.second)
            case tree.IsIn():
                return float(await self._subscript(node.subscripts) in self.array(node.name))
            case tree.Call():
                return await self._call(node)
            case tree.GetLine():
                return await self._get_line(node)

    async def _binary(self, node: tree.Binary) -> Value:
        operator = node.operator
        left = await self.value(node.left)
        if operator in ("&&", "||"):
            if is_true(left) == (operator == "||"):
                return float(operator == "||")
            return float(is_true(await self.value(node.right)))
        if operator in ("~", "!~"):
            expression = await self.expression(node.right)
            found = expression.search(to_text(left, self.text("CONVFMT")))
            return float((found is not None) == (operator == "~"))
        right = await self.value(node.right)
        if operator == " ":
            form = self.text("CONVFMT")
            text = to_text(left, form) + to_text(right, form)
            if len(text) > MAX_TEXT_CHARS:
                raise UsageError(f"a string of more than {MAX_TEXT_CHARS} characters")
            return text
        if operator in ORDERS:
            return float(compare(left, right) in ORDERS[operator])
        return calculate(operator, to_number(left), to_number(right))

    async def expression(self, node: Expression) -> Pattern:
        """A regular expression, in slashes or as a text."""
        if isinstance(node, tree.Regex):
            return expression_of(node.pattern)
        return expression_of(to_text(await self.value(node)))

    async def _get_line(self, node: tree.GetLine) -> Value:
        if not node.source:
            text = await self.read_line()
        else:
            name = name_of(await self.value(node.source))
            try:
                text = await self.streams.read(node.mode, name, self.text("RS"))
            except OSError:
                return -1.0
            if text is not None and node.mode == "|":
                self._count("NR")
        if text is None:
            return 0.0
        if node.target is None:
            self.record.set(text, self.text("FS"))
        else:
            self.assign(node.target, Input(text), await self.key(node.target))
        return 1.0

    async def _call(self, node: tree.Call) -> Value:
        function = self._program.functions.get(node.name)
        if function is None:
            return await call_builtin(self, node.name, node.arguments)
        if len(node.arguments) > len(function.parameters):
            raise UsageError(f"function {node.name} called with too many arguments")
        scope: dict[str, Value | Array | _Untyped] = dict.fromkeys(function.parameters, UNSET)
        for name, argument in zip(function.parameters, node.arguments, strict=False):
            scope[name] = await self._argument(argument)
        if self._calls >= MAX_CALLS:
            raise UsageError(f"more than {MAX_CALLS} nested function calls")
        before, self._locals = self._locals, scope
        self._calls += 1
        try:
            await self._out.step()
            if self._calls % _STACK:
                await self._execute(function.body)
            else:
                await asyncio.create_task(self._execute(function.body), name="awk.deep")
        except _JumpError as jump:
            if jump.kind != "return":
                raise
            return jump.value
        finally:
            self._calls -= 1
            self._locals = before
        return UNSET

    async def _argument(self, node: Expression) -> Value | Array | _Untyped:
        if not isinstance(node, tree.Variable) or node.name == "NF":
            return await self.value(node)
        scope = self._locals if node.name in self._locals else self._globals
        found = scope.get(node.name, UNSET)
        return _Untyped(scope, node.name) if isinstance(found, Unset | _Untyped) else found

    # Statements

    async def _execute(self, node: Statement) -> None:
        match node:
            case tree.Evaluate(value):
                await self.value(value)
            case tree.Print():
                await self._print(node)
            case tree.Block(statements):
                for statement in statements:
                    await self._execute(statement)
            case tree.If():
                if is_true(await self.value(node.condition)):
                    await self._execute(node.body)
                elif node.otherwise is not None:
                    await self._execute(node.otherwise)
            case tree.Loop():
                await self._loop(node)
            case tree.Each():
                for name in list(self.array(node.array)):
                    self.assign(node.variable, Input(name), await self.key(node.variable))
                    if await self._ends_loop(node.body):
                        break
            case tree.Delete():
                if node.subscripts:
                    self.array(node.name).pop(await self._subscript(node.subscripts), None)
                else:
                    self.array(node.name).clear()
            case tree.Jump():
                raise _JumpError(node.kind, await self.value(node.value) if node.value else UNSET)

    async def _loop(self, node: tree.Loop) -> None:
        is_first = node.is_after
        while is_first or node.condition is None or is_true(await self.value(node.condition)):
            is_first = False
            if await self._ends_loop(node.body):
                return
            if node.step is not None:
                await self._execute(node.step)

    async def _ends_loop(self, body: Statement) -> bool:
        await self._out.step()
        try:
            await self._execute(body)
        except _JumpError as jump:
            if jump.kind not in ("break", "continue"):
                raise
            return jump.kind == "break"
        return False

    async def _print(self, node: tree.Print) -> None:
        values = [await self.value(argument) for argument in node.arguments]
        if node.is_formatted:
            if not values:
                raise UsageError("printf: no format")
            text = format_text(to_text(values[0]), values[1:])
        else:
            form = self.text("OFMT")
            shown = [to_text(value, form) for value in values or [self._field(0)]]
            text = self.text("OFS").join(shown) + self.text("ORS")
        if node.target is None:
            self._out.write(text)
        else:
            self.streams.write(node.mode, name_of(await self.value(node.target)), text)
