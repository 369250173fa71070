"""Decides what an exception proves about an operation (pure)."""

from __future__ import annotations

from typing import Literal

from podwire.emulator.base.errors import UsageError

Errors = type[Exception] | tuple[type[Exception], ...]


class ExpectedErrors:
    """The ``unknown`` and ``failed`` arguments of a history."""

    def __init__(self, unknown: Errors, failed: Errors) -> None:
        self._unknown = _classes("unknown", unknown)
        self._failed = _classes("failed", failed)
        for each in self._failed:
            if each in self._unknown:
                raise UsageError(
                    f"history: {each.__name__} is in both unknown and failed; pick one"
                )

    def outcome_of(self, error: BaseException) -> Literal["failed", "unknown"] | None:
        """Return the outcome for an exception to suppress, or None if it must propagate."""
        unknown = [each for each in self._unknown if _matches(error, each)]
        failed = [each for each in self._failed if _matches(error, each)]
        if not unknown and not failed:
            return None
        if isinstance(error, TimeoutError):  # it is an OSError, but proves nothing
            unknown.append(TimeoutError)
        is_certain = all(any(issubclass(each, base) for each in failed) for base in unknown)
        return "failed" if is_certain else "unknown"


def _matches(error: BaseException, listed: type[Exception]) -> bool:
    """Return whether a class covers an error; ``Exception`` does not cover a test's assertions."""
    if listed is Exception and isinstance(error, AssertionError):
        return False
    if listed is Exception and isinstance(error, ExceptionGroup):
        return error.subgroup(AssertionError) is None
    return isinstance(error, listed)


def _classes(argument: str, errors: Errors) -> tuple[type[Exception], ...]:
    classes = errors if isinstance(errors, tuple) else (errors,)
    if not all(map(_is_exception_class, classes)):
        raise UsageError(
            f"history: {argument} must be an exception class or a tuple of them, got {errors!r}"
        )
    return classes


def _is_exception_class(value: object) -> bool:
    return isinstance(value, type) and issubclass(value, Exception)
