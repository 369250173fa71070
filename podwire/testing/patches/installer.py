"""Installs and removes the patches that ``table`` lists."""

from __future__ import annotations

import contextlib
import functools
import pkgutil
import sys
import threading
from collections import Counter
from collections.abc import Callable
from types import BuiltinFunctionType, ClassMethodDescriptorType, MethodType
from typing import TYPE_CHECKING, Any

from podwire.emulator.base.cpython import redirects, tuning
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.user_warnings import issue_warning
from podwire.testing.patches.class_methods import bound_to
from podwire.testing.patches.import_hook import ImportHook
from podwire.testing.patches.replacements import replace
from podwire.testing.patches.table import (
    ADDED_IN,
    DEFERRED_MODULES,
    HOST_SPECIFIC,
    TARGETS,
    split,
)

if TYPE_CHECKING:
    from collections.abc import Generator, Mapping

# Receives the original function, and then the arguments of the call.
Hook = Callable[..., Any]


def assign(target: str, instance: object, value: object) -> None:
    """Set an attribute of one object of a library; ``target`` names its class and attribute."""
    name = _listed(target).partition(": ")[2]
    if not hasattr(instance, name):
        _reject_missing(target)
    setattr(instance, name, value)


class PatchSet:
    """Hooks that are in place while at least one ``installed`` block is open.

    ``hooks`` has keys like those of the table.  A later hook wraps an earlier one of the same
    target, and None clears a variable.  A package is patched now, or else when it is imported.
    With ``redirect_builtins``, a hook also applies to the references to a built-in function that
    were taken earlier.  ``bound_methods`` returns methods of built-in objects to which the hooks of
    their classes must apply too.  ``prepare`` runs before each installation.

    Two options are for libraries that replace the same targets.  ``unwrap`` returns the original of
    a substitute, which is then patched instead, and ``around`` encloses each installation.
    """

    def __init__(
        self,
        hooks: Mapping[str, Hook | None],
        *,
        redirect_builtins: bool = False,
        bound_methods: Callable[[], list[Any]] = list,
        prepare: Callable[[], None] = lambda: None,
        unwrap: Callable[[Any], Any] = lambda value: value,
        around: Callable[[], contextlib.AbstractContextManager[object]] = contextlib.nullcontext,
    ) -> None:
        self._unwrap = unwrap
        self._around = around
        self._redirect_builtins = redirect_builtins
        self._bound_methods = bound_methods
        self._prepare = prepare
        self._by_package: dict[str, list[tuple[str, Hook | None]]] = {}
        for key, hook in hooks.items():
            rows = self._by_package.setdefault(_package(key), [])
            rows += [(_listed(target), hook) for target in split(key)]
        self._lock = threading.Lock()
        self._users: Counter[object] = Counter()
        self._undo: dict[object, contextlib.ExitStack] = {}

    @contextlib.contextmanager
    def installed(self, instance: object = None) -> Generator[None]:
        """Keep the hooks in place during the block: in ``instance``, or else in the process."""
        try:
            with self._lock:
                self._users[instance] += 1
                if instance not in self._undo:
                    self._install(instance, self._undo.setdefault(instance, contextlib.ExitStack()))
            yield
        finally:
            with self._lock:
                self._users[instance] -= 1
                if not self._users[instance]:
                    del self._users[instance]
                    self._undo.pop(instance).close()

    def _install(self, instance: object, undo: contextlib.ExitStack) -> None:
        if untested := tuning.reason_untested():
            issue_warning(f"Podwire is {untested}", stacklevel=1)
        self._prepare()
        undo.enter_context(self._around())
        later: dict[str, Callable[[], None]] = {}
        for package in self._by_package:
            patch = functools.partial(self._patch_package, package, instance, undo)
            if sys.modules.get(package) is None:
                later[package] = patch
            else:
                patch()
        if later:
            import_hook = ImportHook(later)
            sys.meta_path.insert(0, import_hook)
            undo.callback(import_hook.remove)

    def _patch_package(self, package: str, instance: object, undo: contextlib.ExitStack) -> None:
        class_methods: dict[type, list[str]] = {}
        for target, hook in self._by_package[package]:
            path, _, name = target.partition(": ")
            try:
                owner: Any = instance or self._unwrap(pkgutil.resolve_name(path))
                original = self._unwrap(getattr(owner, name))
            except ImportError, AttributeError:
                _reject_missing(target)
                continue
            saved = vars(owner).get(name)
            if hook is None:
                undo.callback(setattr, owner, name, original)
                setattr(owner, name, None)
            elif isinstance(saved, property):
                replace(owner, name, property(_hooked(hook, saved.__get__)), undo)
            elif isinstance(saved, ClassMethodDescriptorType):
                replace(owner, name, classmethod(_hooked(hook, saved)), undo)
                class_methods.setdefault(owner, []).append(name)
            elif isinstance(saved, classmethod):
                replace(owner, name, classmethod(_hooked(hook, saved.__func__)), undo)
            elif self._redirect_builtins and type(original) is BuiltinFunctionType:
                undo.callback(redirects.redirect(original, functools.partial(_hooked, hook)))
            elif callable(original):
                replace(owner, name, _hooked(hook, original), undo)
                _redirect_methods(self._bound_methods(), owner, name, undo)
            else:
                _reject_missing(target)
        for cls, names in class_methods.items():
            _redirect_bound(cls, names, undo)


def _hooked(hook: Hook, original: Any) -> Callable[..., Any]:
    @functools.wraps(original)
    def replacement(*args: Any, **options: Any) -> Any:
        return hook(original, *args, **options)

    return replacement


def _redirect_bound(cls: type, names: list[str], undo: contextlib.ExitStack) -> None:
    """Redirect class methods that were bound earlier, as in ``default_factory=datetime.now``."""
    methods = bound_to(cls, tuple(names))
    for each in methods.find():
        undo.callback(redirects.redirect(each, lambda real: getattr(cls, real.__name__)))
    undo.callback(methods.mark)


def _redirect_methods(methods: list[Any], cls: Any, name: str, undo: contextlib.ExitStack) -> None:
    """Make those of the bound methods that are ``cls.name`` call its replacement."""
    for method in methods:
        target = method.__self__
        if method.__name__ == name and isinstance(target, cls):
            replacement = MethodType(getattr(cls, name), target)
            undo.callback(redirects.redirect(method, lambda _, new=replacement: new))  # type: ignore[misc]


def _package(key: str) -> str:
    """Return the module whose import triggers a patch."""
    for module in DEFERRED_MODULES:
        if key.startswith(f"{module}."):
            return module
    return key.partition(":")[0].partition(".")[0]


def _listed(target: str) -> str:
    if target not in TARGETS:
        raise LookupError(f"cannot patch {target!r}: list it in podwire/testing/patches/table.py")
    return target


def _reject_missing(target: str) -> None:
    """Raise UsageError unless the target is optional: code could leave its pod or virtual time."""
    library, reason = TARGETS[target]
    major = str(getattr(sys.modules.get(_package(target)), "__version__", "")).partition(".")[0]
    if target in HOST_SPECIFIC or (major.isdigit() and int(major) < ADDED_IN.get(target, 0)):
        return
    raise UsageError(
        f"Podwire cannot patch {target.replace(': ', '.')}, which this version of {library.name} "
        f"lacks. The patch {reason}. Use a tested version: {library.tested}"
    )
