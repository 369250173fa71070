"""Renders a Go template for a JSON value."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.templates.functions import JSON, PREDEFINED, go_text
from podwire.emulator.base.go.templates.syntax import (
    Block,
    Constant,
    Function,
    Jump,
    Path,
    Pipeline,
    parse,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence

    from podwire.emulator.base.go.templates.syntax import Node, Operand

# Rendering blocks the event loop, and nested ranges multiply.
MAX_STEPS: Final = 1_000_000
MAX_OUTPUT_CHARACTERS: Final = 16 << 20
_LOGICAL: Final = ("and", "or")


def render(
    template: str,
    value: Any,
    *,
    name: str = "",
    functions: Mapping[str, Callable[..., Any]] = JSON,
    allows_missing_keys: bool = False,
) -> str:
    """Return the template's text for a value; raise UsageError in Go's words.

    ``name`` appears in errors.  ``functions`` are added to the predefined ones.
    """
    functions = {**PREDEFINED, **functions}
    nodes = parse(template, name, {*functions, *_LOGICAL})
    execution = _Execution(name, functions, value, allows_missing_keys=allows_missing_keys)
    execution.run(nodes, value)
    return "".join(execution.output)


class _Execution:
    def __init__(
        self,
        name: str,
        functions: Mapping[str, Callable[..., Any]],
        root: Any,
        *,
        allows_missing_keys: bool,
    ) -> None:
        self.output: list[str] = []
        self._name = name
        self._functions = functions
        self._allows_missing_keys = allows_missing_keys
        # One mapping for each open block.
        self._scopes: list[dict[str, Any]] = [{"$": root}]
        self._steps = 0
        self._characters = 0

    def _error(self, where: str, problem: str) -> UsageError:
        name = self._name
        return UsageError(f'template: {name}:1: executing "{name}" at <{where}>: {problem}')

    def _count(self, text: str = "") -> None:
        """Count one step and the text that it produced against the limits."""
        self._steps += 1
        self._characters += len(text)
        if self._steps > MAX_STEPS or self._characters > MAX_OUTPUT_CHARACTERS:
            raise UsageError(
                f"template: more than {MAX_STEPS} steps or {MAX_OUTPUT_CHARACTERS >> 20} MiB of "
                "text; select fewer objects"
            )

    def _write(self, text: str) -> None:
        self._count(text)
        self.output.append(text)

    def run(self, nodes: Sequence[Node], dot: Any) -> Jump | None:
        """Render nodes; return the ``break`` or ``continue`` that ended them early."""
        for node in nodes:
            match node:
                case str():
                    self._write(node)
                case Jump():
                    return node
                case Block():
                    self._scopes.append({})
                    jump = self._block(node, dot)
                    self._scopes.pop()
                    if jump is not None:
                        return jump
                case Pipeline():
                    value = self._evaluate(node, dot)
                    self._store(node, [value])
                    if not node.variables:
                        self._write("<no value>" if value is None else go_text(value))
        return None

    def _block(self, block: Block, dot: Any) -> Jump | None:
        value = self._evaluate(block.pipeline, dot)
        self._store(block.pipeline, [value, value])
        if not value:
            return self.run(block.otherwise, dot)
        if block.keyword != "range":
            return self.run(block.body, value if block.keyword == "with" else dot)
        for key, item in self._entries(value):
            self._store(block.pipeline, [key, item])
            if self.run(block.body, item) == Jump("break"):
                break
        return None

    def _entries(self, value: Any) -> Iterable[tuple[Any, Any]]:
        if isinstance(value, dict):
            return [(key, value[key]) for key in sorted(value)]
        if isinstance(value, list | tuple):
            return enumerate(value)
        raise self._error("range", f"range can't iterate over {go_text(value)}")

    def _store(self, pipeline: Pipeline, values: list[Any]) -> None:
        """Set the variables of a pipeline to the last of the values."""
        for variable, value in zip(reversed(pipeline.variables), reversed(values), strict=False):
            scope = self._scopes[-1] if pipeline.declares else self._scope_of(variable)
            scope[variable] = value

    def _scope_of(self, variable: str) -> dict[str, Any]:
        for scope in self._scopes[::-1]:
            if variable in scope:
                return scope
        raise UsageError(f'template: {self._name}:1: undefined variable "{variable}"')

    def _evaluate(self, operand: Operand, dot: Any) -> Any:
        self._count()
        match operand:
            case Constant():
                return operand.value
            case Function():
                return self._call(operand.name, [], dot)
            case Path():
                return self._follow(operand, dot)
        piped: list[Constant] = []
        for first, *arguments in operand.commands:
            if isinstance(first, Function):
                result = self._call(first.name, [*arguments, *piped], dot)
            elif arguments or piped:
                where = first.text if isinstance(first, Path) else "command"
                raise self._error(where, "can't give argument to non-function")
            else:
                result = self._evaluate(first, dot)
            piped = [Constant(result)]
        return piped[0].value

    def _follow(self, path: Path, dot: Any) -> Any:
        if isinstance(path.start, Pipeline):
            value = self._evaluate(path.start, dot)
        else:
            value = self._scope_of(path.start)[path.start] if path.start else dot
        for field in path.fields:
            if isinstance(value, dict) and field in value:
                value = value[field]
            elif not isinstance(value, dict | None):
                raise self._error(path.text, f"can't evaluate field {field} in type interface {{}}")
            elif self._allows_missing_keys:
                return None
            else:
                raise self._error(path.text, f'map has no entry for key "{field}"')
        return value

    def _call(self, name: str, arguments: Sequence[Operand], dot: Any) -> Any:
        if name in _LOGICAL:
            if not arguments:
                raise self._error(name, f"wrong number of args for {name}")
            for argument in arguments:
                value = self._evaluate(argument, dot)
                if bool(value) == (name == "or"):
                    break
            return value
        values = [self._evaluate(argument, dot) for argument in arguments]
        try:
            result = self._functions[name](*values)
        except TypeError:
            raise self._error(name, f"wrong number of args for {name}") from None
        except ValueError as error:
            raise self._error(name, f"error calling {name}: {error}") from None
        self._count(result if isinstance(result, str) else "")
        return result
