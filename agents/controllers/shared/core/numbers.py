"""The desired replica counts of workloads; pure."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Mapping


def replicas_of(obj: Mapping[str, Any]) -> int:
    """``spec.replicas``, 1 by default."""
    replicas = obj["spec"].get("replicas")
    return 1 if replicas is None else int(replicas)


def scaled_value(value: Any, total: int, *, round_up: bool) -> int:
    """An int-or-percent against a total; 0 for what is neither."""
    if isinstance(value, str) and value.endswith("%"):
        try:
            share = int(value[:-1]) * total
        except ValueError:
            return 0
        return math.ceil(share / 100) if round_up else share // 100
    try:
        return int(value or 0)
    except TypeError, ValueError:
        return 0
