"""JSON merge patch, RFC 7396."""

from __future__ import annotations

from typing import Any


def apply(target: Any, patch: Any) -> Any:
    """The patched value, which shares parts with both arguments; neither is changed."""
    if not isinstance(patch, dict):
        return patch
    out: dict[str, Any] = dict(target) if isinstance(target, dict) else {}
    for key, value in patch.items():
        if value is None:
            out.pop(key, None)
        else:
            out[key] = apply(out.get(key), value)
    return out


def without_nulls_in_lists(patch: Any, *, is_in_list: bool = False) -> Any:
    """A patch as Kubernetes reads it, which also drops the null members of lists' items."""
    if isinstance(patch, list):
        return [without_nulls_in_lists(each, is_in_list=True) for each in patch]
    if not isinstance(patch, dict):
        return patch
    return {
        key: without_nulls_in_lists(value, is_in_list=is_in_list)
        for key, value in patch.items()
        if value is not None or not is_in_list
    }
