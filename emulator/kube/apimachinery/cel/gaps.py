"""Recognizes the compile errors that this interpreter has, but Kubernetes may not have."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.cel.syntax import ExpressionError

# The functions, macros and types of Kubernetes' libraries that are missing here.
MISSING_NAMES: Final = (
    *("semver", "isSemver", "major", "minor", "patch"),
    *("distinct", "flatten", "includes", "range", "reverse", "slice", "sort", "sortBy"),
    *("first", "last", "unwrap", "unwrapOpt", "optional_type", "transformMapEntry", "quote"),
    *("dns1035LabelPrefix", "dns1123LabelPrefix", "dns1123SubdomainPrefix"),
    *("fieldSelector", "labelSelector", "net", "kubernetes"),
)
# Patterns for the texts of such errors.
_GAPS: Final = (
    rf"undeclared reference to '({'|'.join(MISSING_NAMES)}|google\.protobuf\.\w+)'",
    "recursion limit exceeded",
    # Quoted field names, names with a leading dot, and long runs of signs.
    "token recognition error at: '`'",
    "mismatched input '[.!-]'",
    # Functions and indexes have more overloads in cel-go, and more types can be null.
    r"no matching overload for '([a-z]|_\[_\])",
    "null_type",
)


def first_gap(error: ExpressionError) -> str:
    """Return the first problem that Kubernetes may not have with the expression, or ""."""
    for _, text in error.problems:
        if any(re.search(gap, text) for gap in _GAPS):
            return text
    return ""
