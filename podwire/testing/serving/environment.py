"""Gives each instance its own ``os.environ``: its container's variables on top of the host's.

A change made while a shared module is imported applies to the whole process.  Each real process
would repeat that import, but here only the first pod executes it.  ``loaded_settings`` handles
other code that runs only once.
"""

from __future__ import annotations

import functools
import os
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.instances.imports import shared_module_being_imported
from podwire.testing.instances.instance import CURRENT
from podwire.testing.patches.installer import Hook, PatchSet
from podwire.testing.serving import audit, loaded_settings
from podwire.testing.serving.callers import served_frames
from podwire.testing.serving.network.errors import rejected

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.testing.instances.instance import Instance


def _instance(environ: object) -> Instance | None:
    """Return the calling instance, if ``environ`` is one of the process's two mappings."""
    is_ours = environ is os.environ or environ is getattr(os, "environb", None)
    return CURRENT.get() if is_ours else None


def _name(environ: Any, key: object) -> str:
    return os.fsdecode(environ.encodekey(key))  # raises TypeError for a key of another type


def _get(original: Hook, environ: Any, key: object) -> Any:
    if (instance := _instance(environ)) is None:
        return original(environ, key)
    name = _name(environ, key)
    if name in instance.changed_variables or name in instance.variables:
        value = instance.changed_variables.get(name, instance.variables.get(name))
    elif setting := loaded_settings.inherited(instance, name):
        value = setting.value
    else:
        try:
            return original(environ, key)
        except KeyError as error:
            loaded_settings.explain_missing(instance, name, error)
            raise
    if value is None:
        raise KeyError(key)
    return environ.decodevalue(os.fsencode(value))


def _set(original: Hook, environ: Any, key: object, value: object) -> None:
    if (instance := _instance(environ)) is None:
        original(environ, key, value)
        return
    name, text = _name(environ, key), os.fsdecode(environ.encodevalue(value))
    if "\0" in name + text:
        raise ValueError("embedded null byte")
    if "=" in name:
        raise ValueError("illegal environment variable name")
    if _is_shared(instance, name):
        original(environ, key, value)
        instance.changed_variables.pop(name, None)
    else:
        instance.changed_variables[name] = text
        loaded_settings.note_change(instance, name, text)


def _delete(original: Hook, environ: Any, key: object) -> None:
    if (instance := _instance(environ)) is None:
        original(environ, key)
        return
    if key not in environ:
        raise KeyError(key)
    name = _name(environ, key)
    if _is_shared(instance, name) and name not in _changes_of(instance):
        original(environ, key)
    else:
        instance.changed_variables[name] = None
        loaded_settings.note_change(instance, name, None)


@functools.cache
def _guard_clearing() -> None:
    audit.listen(["os._clearenv"], _before_clearing)


def _before_clearing(_event: str, _args: tuple[Any, ...]) -> None:
    """Reject ``os.environ.clear()`` in served code.

    Since Python 3.15, ``clear`` bypasses the hooks and erases the whole process's variables.
    """
    if (instance := CURRENT.get()) is None:
        return
    callers = [(each.f_globals.get("__name__"), each.f_code.co_name) for each in served_frames()]
    if ("unittest.mock", "_clear_dict") in callers or ("mock.mock", "_clear_dict") in callers:
        # ``patch.dict`` then deletes each key, as it does for any mapping without that method.
        raise AttributeError("clear")
    raise rejected(
        instance,
        "os.environ.clear(), which would erase the test's variables too",
        "write 'for name in list(os.environ): del os.environ[name]'",
    )


def _is_shared(instance: Instance, name: str) -> bool:
    return name not in instance.variables and shared_module_being_imported() is not None


def _keys(original: Hook, environ: Any) -> Iterator[Any]:
    keys = list(original(environ))
    if (instance := _instance(environ)) is not None:
        for name in (*instance.variables, *instance.changed_variables, *loaded_settings.names()):
            keys.append(environ.decodekey(os.fsencode(name)))
        keys = [key for key in dict.fromkeys(keys) if key in environ]
    return iter(keys)


def _changes_of(instance: Instance) -> dict[str, str | None]:
    """Return the variables that an instance has set or inherited; None for deleted ones."""
    changes = instance.changed_variables.copy()
    for name in loaded_settings.names():
        if name not in changes and (setting := loaded_settings.inherited(instance, name)):
            changes[name] = setting.value
    return changes


ENVIRONMENT: Final = PatchSet(
    {
        "os._Environ: __getitem__": _get,
        "os._Environ: __setitem__": _set,
        "os._Environ: __delitem__": _delete,
        "os._Environ: __iter__": _keys,
        "os._Environ: __len__": lambda _, environ: sum(1 for _ in environ),
    },
    prepare=_guard_clearing,
)
