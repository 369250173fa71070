"""Attributes that are replaced while code is served."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Callable

_INHERITED: Final = object()


class Patches:
    """Wraps functions, and restores them later."""

    def __init__(self) -> None:
        self._saved: list[tuple[Any, str, Any, Any]] = []

    def wrap(self, owner: Any, name: str, hook: Callable[..., Any]) -> None:
        """Replace a function or method with ``hook``, whose first argument is the original."""
        saved = vars(owner).get(name, _INHERITED)
        is_class_method = isinstance(saved, classmethod)
        original = saved.__func__ if is_class_method else getattr(owner, name)

        @functools.wraps(original)
        def replacement(*args: Any, **options: Any) -> Any:
            return hook(original, *args, **options)

        installed = classmethod(replacement) if is_class_method else replacement
        self._saved.append((owner, name, saved, installed))
        setattr(owner, name, installed)

    def restore(self) -> None:
        """Restore each function, unless other code has replaced it in the meantime."""
        while self._saved:
            owner, name, saved, replacement = self._saved.pop()
            if vars(owner).get(name) is not replacement:
                continue
            if saved is _INHERITED:
                delattr(owner, name)
            else:
                setattr(owner, name, saved)
