"""Lists the one-line changes of a source file, and compiles a function with one of them."""

from __future__ import annotations

import ast
import copy
import zlib
from dataclasses import dataclass
from types import CodeType
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator

Function = ast.FunctionDef | ast.AsyncFunctionDef

# Tests are written against some folds and measured on another.
FOLDS = 5

_PAIRS = (
    (ast.Lt, ast.LtE),
    (ast.Gt, ast.GtE),
    (ast.Eq, ast.NotEq),
    (ast.In, ast.NotIn),
    (ast.Is, ast.IsNot),
    (ast.And, ast.Or),
    (ast.Add, ast.Sub),
    (ast.BitAnd, ast.BitOr),
    (ast.LShift, ast.RShift),
    (ast.Mult, ast.Div),
)
_OTHER_OPERATOR = dict(_PAIRS) | {second: first for first, second in _PAIRS}
_OTHER_OPERATOR |= {ast.FloorDiv: ast.Mult, ast.Mod: ast.FloorDiv}
_OTHER_BUILTIN = {"min": "max", "max": "min", "any": "all", "all": "any"}

# These fields of a node do not run when the function is called.
_NOT_EXECUTED = {"annotation", "returns"}
_COMPREHENSION = ast.ListComp | ast.SetComp | ast.DictComp | ast.GeneratorExp

# The fields, and the indices in them, that lead from the module to a node.
Position = tuple[str | int, ...]


@dataclass(frozen=True)
class Mutant:
    """One change in one function.

    A test can notice the change only if it executes one of ``statement_lines``.  ``function_line``
    is the function's first line, including its decorators, as in its code object.
    """

    path: str
    line: int
    statement_lines: range
    function: str
    function_line: int
    before: str
    after: str
    position: Position
    replacement: ast.AST

    @property
    def fold(self) -> int:
        """Return a number below ``FOLDS`` that changes elsewhere in the file do not affect."""
        text = f"{self.function} {self.before} {self.after}"
        return zlib.crc32(text.encode()) % FOLDS


def find_mutants(path: str, source: str) -> list[Mutant]:
    """Return all mutants of the functions and methods in a file."""
    mutants = []
    for name, function, function_position in _functions(ast.parse(source), prefix="", position=()):
        first_line = min(node.lineno for node in [function, *function.decorator_list])
        for index, top_statement in enumerate(function.body):
            start = (*function_position, "body", index)
            for node, position, statement in _walk(top_statement, start, top_statement):
                for replacement in _replacements(node):
                    mutant = Mutant(
                        path=path,
                        line=node.lineno,
                        statement_lines=_own_lines(statement),
                        function=name,
                        function_line=first_line,
                        before=_summary(node),
                        after=_summary(replacement),
                        position=position,
                        replacement=replacement,
                    )
                    mutants.append(mutant)
    return mutants


def compile_mutant(mutant: Mutant, source: str) -> CodeType:
    """Return the code object of the mutant's function."""
    module = ast.parse(source)
    *steps, last = mutant.position
    parent = module
    for step in steps:
        parent = parent[step] if isinstance(step, int) else getattr(parent, step)
    if isinstance(last, int):
        parent[last] = ast.copy_location(mutant.replacement, parent[last])
    else:
        setattr(parent, last, ast.copy_location(mutant.replacement, getattr(parent, last)))

    pending = [compile(ast.fix_missing_locations(module), mutant.path, "exec", dont_inherit=True)]
    while pending:
        code = pending.pop()
        if (code.co_qualname, code.co_firstlineno) == (mutant.function, mutant.function_line):
            return code
        pending += [constant for constant in code.co_consts if isinstance(constant, CodeType)]
    raise LookupError(f"{mutant.path} has no function {mutant.function}")


def _functions(
    scope: ast.Module | ast.ClassDef, prefix: str, position: Position
) -> Iterator[tuple[str, Function, Position]]:
    """Yield the functions of a module or a class, with their qualified names and positions."""
    for index, node in enumerate(scope.body):
        if isinstance(node, Function):
            yield prefix + node.name, node, (*position, "body", index)
        elif isinstance(node, ast.ClassDef):
            yield from _functions(node, f"{prefix}{node.name}.", (*position, "body", index))


def _walk(
    node: ast.AST, position: Position, statement: ast.stmt
) -> Iterator[tuple[ast.AST, Position, ast.stmt]]:
    """Yield a node and those below it, each with its position and its innermost statement."""
    if isinstance(node, ast.Assert | ast.pattern):
        return
    if isinstance(node, ast.stmt):
        statement = node
    yield node, position, statement
    for field, value in ast.iter_fields(node):
        if field in _NOT_EXECUTED:
            continue
        if isinstance(value, ast.AST):
            yield from _walk(value, (*position, field), statement)
        elif isinstance(value, list):
            for index, child in enumerate(value):
                if isinstance(child, ast.AST):
                    yield from _walk(child, (*position, field, index), statement)


def _own_lines(statement: ast.stmt) -> range:
    """Return the lines of a statement, without those of its block."""
    block = getattr(statement, "body", None)
    if block:
        return range(statement.lineno, max(block[0].lineno, statement.lineno + 1))
    return range(statement.lineno, statement.end_lineno + 1)


def _replacements(node: ast.AST) -> Iterator[ast.AST]:
    """Yield the nodes that may stand in the place of this one."""
    yield from _other_operators(node)
    yield from _other_values(node)
    yield from _dropped_conditions(node)
    yield from _dropped_statements(node)


def _other_operators(node: ast.AST) -> Iterator[ast.AST]:
    if isinstance(node, ast.Compare):
        for index, operator in enumerate(node.ops):
            operators = list(node.ops)
            operators[index] = _OTHER_OPERATOR[type(operator)]()
            yield _changed(node, ops=operators)
    elif isinstance(node, ast.BinOp | ast.BoolOp | ast.AugAssign):
        if other := _OTHER_OPERATOR.get(type(node.op)):
            yield _changed(node, op=other())
    elif isinstance(node, ast.UnaryOp) and isinstance(node.op, ast.Not):
        yield node.operand
    elif isinstance(node, ast.Call) and getattr(node.func, "id", None) in _OTHER_BUILTIN:
        yield _changed(node, func=ast.Name(_OTHER_BUILTIN[node.func.id], ast.Load()))
    elif isinstance(node, ast.Continue):
        yield ast.Break()
    elif isinstance(node, ast.Break):
        yield ast.Continue()


def _other_values(node: ast.AST) -> Iterator[ast.AST]:
    if not isinstance(node, ast.Constant):
        return
    if isinstance(node.value, bool):
        yield ast.Constant(not node.value)
    elif isinstance(node.value, int | float):
        yield ast.Constant(node.value + 1)


def _dropped_conditions(node: ast.AST) -> Iterator[ast.AST]:
    if isinstance(node, ast.If | ast.IfExp):
        # The condition stays in the source, so that the function has the same variables.
        never = ast.BoolOp(ast.And(), [node.test, ast.Constant(False)])
        yield _changed(node, test=never)
    elif isinstance(node, ast.BoolOp):
        for dropped in node.values:
            if _defines_variable(dropped):
                continue
            others = [value for value in node.values if value is not dropped]
            yield others[0] if len(others) == 1 else _changed(node, values=others)
    elif isinstance(node, _COMPREHENSION):
        for index, loop in enumerate(node.generators):
            if loop.ifs and not any(map(_defines_variable, loop.ifs)):
                loops = list(node.generators)
                loops[index] = _changed(loop, ifs=[])
                yield _changed(node, generators=loops)


def _defines_variable(expression: ast.AST) -> bool:
    """Return whether the function would lose a variable; ``super`` implies ``__class__``."""
    for node in ast.walk(expression):
        if isinstance(node, ast.NamedExpr) or getattr(node, "id", None) == "super":
            return True
    return False


def _dropped_statements(node: ast.AST) -> Iterator[ast.AST]:
    """Drop a statement that has an effect.  Without a local variable, any test would fail."""
    if isinstance(node, ast.Expr):
        has_effect = not isinstance(node.value, ast.Constant)
    elif isinstance(node, ast.Assign):
        has_effect = isinstance(node.targets[0], ast.Attribute | ast.Subscript)
    else:
        has_effect = isinstance(node, ast.AugAssign | ast.Delete)
    if has_effect:
        # A generator must remain one, even if this is its only yield.
        yield ast.If(ast.Constant(False), [node], [])


def _changed(node: ast.AST, **fields: object) -> ast.AST:
    changed = copy.copy(node)
    for name, value in fields.items():
        setattr(changed, name, value)
    return changed


def _summary(node: ast.AST) -> str:
    """Return a node's source on one line; of an ``if``, only the condition."""
    if not isinstance(node, ast.If):
        return ast.unparse(node)
    if isinstance(node.test, ast.Constant):
        return "pass"
    return f"if {ast.unparse(node.test)}:"
