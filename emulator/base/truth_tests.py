"""Warns when a result with a verdict is used as a condition.

``assert await cluster.trace(...)`` looks like a check, but passes for every result.  The results
cannot become false, because programs use ``if result:`` to tell one from None.
"""

import warnings


def warn_of_truth_test(failure: str, attribute: str) -> None:
    """Warn from the ``__bool__`` of a failed result, at the line that has tested it."""
    warnings.warn(
        f"{failure}, but its result is always true; test its {attribute} instead",
        RuntimeWarning,
        stacklevel=3,
    )


def is_success(value: object) -> bool:
    """Return the verdict of a result that has one, and the truth of any other value."""
    return bool(getattr(type(value), "_is_success", bool)(value))
