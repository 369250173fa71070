"""Attributes that are replaced while code is served."""

from __future__ import annotations

import functools
import sys
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Callable, Collection
    from importlib.machinery import ModuleSpec
    from types import ModuleType

_INHERITED: Final = object()


class _Finder:
    """Reports the import of some modules; the other finders locate them."""

    def __init__(self, names: Collection[str], hook: Callable[[str, Any], None]) -> None:
        self._names = names
        self._hook = hook

    def find_spec(self, name: str, path: Any = None, target: Any = None) -> ModuleSpec | None:
        if name not in self._names:
            return None
        for finder in sys.meta_path[sys.meta_path.index(self) + 1 :]:
            spec = finder.find_spec(name, path, target) if hasattr(finder, "find_spec") else None
            if spec is not None:
                if hasattr(spec.loader, "exec_module"):
                    loader: Any = _Loader(spec, functools.partial(self._imported, name))
                    spec.loader = loader
                return spec
        return None

    def _imported(self, name: str, module: ModuleType) -> None:
        if self in sys.meta_path:
            self._hook(name, module)


class _Loader:
    """Stands in for a module's loader until the module runs."""

    def __init__(self, spec: ModuleSpec, imported: Callable[[ModuleType], None]) -> None:
        self._spec = spec
        self._loader: Any = spec.loader
        self._imported = imported

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loader, name)

    def exec_module(self, module: ModuleType) -> None:
        module.__loader__ = self._spec.loader = self._loader
        self._loader.exec_module(module)
        self._imported(module)


class Patches:
    """Wraps functions, and restores them later."""

    def __init__(self) -> None:
        self._saved: list[tuple[Any, str, Any, Any]] = []
        self._finders: list[_Finder] = []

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

    def when_imported(self, names: Collection[str], hook: Callable[[str, Any], None]) -> None:
        """Call ``hook`` with each of these modules, now or when it is imported."""
        self._finders.append(_Finder(names, hook))
        sys.meta_path.insert(0, self._finders[-1])
        for name in names:
            if (module := sys.modules.get(name)) is not None:
                hook(name, module)

    def restore(self) -> None:
        """Restore each function, unless other code has replaced it in the meantime."""
        while self._finders:
            if (finder := self._finders.pop()) in sys.meta_path:
                sys.meta_path.remove(finder)
        while self._saved:
            owner, name, saved, replacement = self._saved.pop()
            if vars(owner).get(name) is not replacement:
                continue
            if saved is _INHERITED:
                delattr(owner, name)
            else:
                setattr(owner, name, saved)
