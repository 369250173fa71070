"""Gives the cluster's own code Python's default warning filters, whatever the user's are.

Under ``-W error``, a deprecation in a library would otherwise fail a request or stop a component.

A process of the cluster simply gets the default filters.  Where the cluster shares the user's
process, two filters precede the user's.  Their categories match only in the cluster's context, so
the test and served code keep the user's filters.  pytest and the test replace and extend the list
of filters at any time, so the cluster's event loops keep moving those two back to the front.
"""

from __future__ import annotations

import contextlib
import sys
import warnings
from contextvars import ContextVar
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Generator

# Python ignores these by default, and shows any other warning once for each location.
IGNORED: Final = (DeprecationWarning, PendingDeprecationWarning, ImportWarning, ResourceWarning)
# Whether the running code is the cluster's.  Tasks and callbacks inherit it.
IN_CLUSTER: Final = ContextVar("in_cluster", default=False)
# With this option of Python, ``catch_warnings`` gives its context a separate list of filters.
_IS_CONTEXT_AWARE: Final = bool(sys.flags.context_aware_warnings)

# Podwire's own suite turns this off, so that a warning in the cluster fails its tests.
is_isolated = True


class _ClusterCategory(type):
    """The type of a category that matches only the warnings of the cluster's code."""

    matches: tuple[type[Warning], ...]

    def __subclasscheck__(cls, category: type) -> bool:
        return IN_CLUSTER.get() and issubclass(category, cls.matches)


class AnyInCluster(Warning, metaclass=_ClusterCategory):
    """Matches every warning of the cluster's code."""

    matches = (Warning,)


class IgnoredInCluster(Warning, metaclass=_ClusterCategory):
    """Matches the warnings of the cluster's code that Python ignores by default."""

    matches = IGNORED


def _add_filters() -> None:
    warnings.simplefilter("default", AnyInCluster)
    warnings.simplefilter("ignore", IgnoredInCluster)


def keep_cluster_filters_first() -> None:
    """Restore the precedence of the cluster's filters; this is fast if they still have it."""
    filters = warnings.filters
    if filters and filters[0][2] is IgnoredInCluster:
        return
    if is_isolated and not _IS_CONTEXT_AWARE:
        _add_filters()


@contextlib.contextmanager
def cluster_filters() -> Generator[None]:
    """Apply the cluster's filters to the block, and to all tasks and callbacks that it starts."""
    with contextlib.ExitStack() as stack:
        if is_isolated:
            stack.callback(IN_CLUSTER.set, IN_CLUSTER.get())
            IN_CLUSTER.set(True)
            if _IS_CONTEXT_AWARE:
                stack.enter_context(warnings.catch_warnings())
                _add_filters()
            keep_cluster_filters_first()
        yield


def _has_error_action(options: list[str]) -> bool:
    """Python accepts any prefix of an action's name."""
    return any(each.lstrip().startswith("e") for each in options)


def reset_process_filters() -> None:
    """Give a process of the cluster the default filters, if its options would raise a warning."""
    if _has_error_action(sys.warnoptions):
        warnings.simplefilter("default")
        for category in IGNORED:
            warnings.simplefilter("ignore", category)


def child_filter_options(inherited: str) -> list[str]:
    """Return the options that do the same for a new interpreter with this PYTHONWARNINGS."""
    if not _has_error_action(inherited.split(",")):
        return []
    return ["-Wdefault", *(f"-Wignore::{category.__name__}" for category in IGNORED)]
