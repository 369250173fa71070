"""Warns when a result with a verdict is used as a condition.

``assert await cluster.trace(...)`` looks like a check, but passes for every result.  The results
cannot become false, because programs use ``if result:`` to tell one from None.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.user_warnings import issue_warning

if TYPE_CHECKING:
    from dis import Instruction
    from types import FrameType


def warn_of_truth_test(failure: str, attribute: str) -> None:
    """Warn from the ``__bool__`` of a failed result, at the line that has tested it."""
    issue_warning(
        f"{failure}, but its result is always true; test its {attribute} instead",
        stacklevel=3,
    )


def _is_in_assert(frame: FrameType) -> bool:
    """Return whether a frame is executing an ``assert`` statement.

    It reads the bytecode, because a program from ``-c`` or standard input has no source.
    """
    import dis

    instructions = list(dis.get_instructions(frame.f_code))
    current = next(each for each in reversed(instructions) if each.offset <= frame.f_lasti)
    # Python 3.11 gives the failure of ``assert a and b == c`` only the comparison's position.
    target = current.argval if current.opcode in dis.hasjrel else None
    return any(
        _encloses(each, current) or (each.offset == target and _loads_assertion_error(each))
        for each in instructions
        if _loads_assertion_error(each) or _loads_pytest_helper(each)
    )


def _loads_assertion_error(instruction: Instruction) -> bool:
    if instruction.opname == "LOAD_COMMON_CONSTANT":  # since Python 3.14
        return instruction.argrepr == "AssertionError"
    return instruction.opname == "LOAD_ASSERTION_ERROR"


def _loads_pytest_helper(instruction: Instruction) -> bool:
    """Recognize the code that pytest substitutes for an ``assert``, at the same position."""
    return instruction.opname in ("LOAD_GLOBAL", "LOAD_NAME") and instruction.argval == "@pytest_ar"


def _encloses(outer: Instruction, inner: Instruction) -> bool:
    """Return whether the source of ``inner`` begins within that of ``outer``."""
    if outer.positions is None or inner.positions is None:
        return False
    # With ``-X no_debug_ranges``, there are no columns.
    first_line, last_line, first_column, last_column = (each or 0 for each in outer.positions)
    start = (inner.positions.lineno or 0, inner.positions.col_offset or 0)
    return (first_line, first_column) <= start <= (last_line, last_column)


def is_success(value: object) -> bool:
    """Return the verdict of a result that has one, and the truth of any other value."""
    return bool(getattr(type(value), "_is_success", bool)(value))
