"""Attributes errors to the files of an emulated machine, whose disk is a directory of the host."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base import linux

if TYPE_CHECKING:
    from pathlib import Path

# What code raises when a document has another syntax or shape than it expects.
MALFORMED: Final = (ValueError, LookupError, TypeError, AttributeError, RecursionError)


def is_host_limit(error: OSError) -> bool:
    """Return whether the host has run out of something, so that no file is to blame."""
    return linux.errno_of(error) in (linux.ENOSPC, linux.EDQUOT, linux.EMFILE, linux.ENFILE)


def file_problem(error: BaseException, root: Path) -> str | None:
    """Return ``PATH: REASON`` if a file below ``root`` has caused an error, and otherwise None.

    The path is the one that the machine's shell accepts.
    """
    if isinstance(error, BaseExceptionGroup):
        problems = [file_problem(each, root) for each in error.exceptions]
        return problems[0] if all(problems) else None
    if isinstance(error, OSError) and not is_host_limit(error):
        # A failed rename has the temporary file first.
        path = str(error.filename2 or error.filename)
        if path.startswith(f"{root}/"):
            return f"{path.removeprefix(str(root))}: {linux.reason(error)}"
    return None if error.__cause__ is None else file_problem(error.__cause__, root)


def message_on_machine(error: BaseException, root: Path) -> str:
    """Return an error's message, with the paths that the machine's shell accepts."""
    return file_problem(error, root) or str(error).replace(f"{root}/", "/")
