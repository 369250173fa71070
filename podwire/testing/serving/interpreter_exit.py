"""Keeps the exit handlers of installed packages from finishing a crashed pod's work.

A package such as loguru registers one handler, during its import, for everything that the pods and
the test add to it.  That handler must run.  So just before it does:

- The files that crashed pods have left open are redirected to /dev/null.
- The methods of the objects that own these files become no-ops, so that nothing renames, compresses
  or removes them.

A package may also keep a pod's data or paths without an open file, and nothing shows whose they
are.  If its handler changes a file, and crashed code has used the package, Podwire warns.

A file stays usable if its holder is older than the ``serve`` block, or also holds an open file of
other code.  Until Python exits, every holder still works.
"""

from __future__ import annotations

import contextlib
import functools
import gc
import io
import logging
import os
import sys
import threading
import traceback
import types
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.files.descriptors import open_paths
from podwire.testing.instances.errors import is_users
from podwire.testing.instances.ownership import is_process_wide
from podwire.testing.patches.installer import assign
from podwire.testing.serving.files import descriptors
from podwire.testing.serving.network.errors import LOG, RUN, owner_name

if TYPE_CHECKING:
    from podwire.testing.instances.instance import Instance
    from podwire.testing.instances.ownership import OlderObjects

# How many wrappers of the standard library may lie between a file and its owner.
MAX_WRAPPERS: Final = 4
# How many references lead from an owner to the other files that it manages.
MAX_DISTANCE: Final = 4
# The audit events whose first argument is a path that changes.
CHANGES: Final = frozenset({"open", "os.remove", "os.rename", "os.rmdir", "os.truncate"})
_SPECIAL_METHODS: Final = ("__call__", "__del__", "__exit__")
# The packages that crashed code could use, each with the name of one such pod.
_USED_PACKAGES: Final[dict[str, str]] = {}


def remember(instance: Instance) -> None:
    """Prepare the interpreter's exit for a crashed instance, before its objects are freed."""
    for package in instance.remains.packages() - {"_pytest", "podwire", *sys.stdlib_module_names}:
        _USED_PACKAGES.setdefault(package, owner_name(instance))
    _register()


@functools.cache
def _register() -> None:
    # These callbacks precede all those of ``atexit``, whenever they were registered.
    threading._register_atexit(_before_exit_handlers)  # type: ignore[attr-defined]


def _before_exit_handlers() -> None:
    disable_orphans()
    if _USED_PACKAGES:
        sys.addaudithook(functools.partial(_audit, _paths_of_the_living(), CHANGES))


# Files and their owners


def disable_orphans() -> None:
    """Disable the files that crashed pods have left open, unless the living have a part in them."""
    orphans = descriptors.orphans()
    numbers = {file.fileno() for file in orphans}
    all_holders = _holders_of(list(orphans))
    for file, older in orphans.items():
        holders = all_holders[id(file)]
        if any(_belongs_to_the_living(holder, older, numbers) for holder in holders):
            continue
        descriptors.point_to_null(file.fileno())
        for holder in holders:
            if not _is_users(type(holder)):  # the test's own handlers may call those
                _disable_methods(holder)


def _holders_of(files: list[Any]) -> dict[int, list[Any]]:
    """Return the objects that hold each file, or a standard wrapper of it, by the file's ID."""
    holders: dict[int, list[Any]] = {id(file): [] for file in files}
    # The files or wrappers whose holders are wanted, each with the file below it.
    level = [(file, file) for file in files]
    for _ in range(MAX_WRAPPERS):
        if not level:
            break
        candidates = _possible_holders([held for held, _ in level])
        found = [
            (holder, file)
            for holder in candidates
            for held, file in level
            if any(each is held for each in _attributes(holder))
        ]
        for holder, file in found:
            holders[id(file)].append(holder)
        level = [(holder, file) for holder, file in found if _is_standard_wrapper(holder)]
    return holders


def _possible_holders(targets: list[Any]) -> list[Any]:
    """Scan the heap for all targets together, because each scan is slow."""
    referrers = gc.get_referrers(*targets)
    referrers += gc.get_referrers(*(each for each in referrers if type(each) is dict))
    return list({id(each): each for each in referrers if _is_plain_object(each)}.values())


def _attributes(holder: object) -> list[Any]:
    values = gc.get_referents(holder)
    with contextlib.suppress(AttributeError):  # it has only slots
        values += object.__getattribute__(holder, "__dict__").values()
    return values


def _is_plain_object(target: object) -> bool:
    return type(target).__module__ != "builtins" and not is_process_wide(type(target))


def _is_standard_wrapper(holder: object) -> bool:
    is_standard = str(type(holder).__module__).partition(".")[0] in sys.stdlib_module_names
    return is_standard and hasattr(type(holder), "close")


def _is_users(cls: type) -> bool:
    return is_users(getattr(sys.modules.get(cls.__module__), "__file__", None) or "<none>")


def _belongs_to_the_living(holder: object, older: OlderObjects, orphans: set[int]) -> bool:
    """Return whether a file's holder also serves the test or a pod that has not crashed.

    A pod opens the file of the test's sink, for example, if its record causes a rotation.
    """
    if isinstance(holder, logging.Handler):  # see ``log_handlers``
        return any(reference() is holder for reference in vars(logging)["_handlerList"])
    return holder in older or _manages_other_files(holder, orphans)


def _manages_other_files(holder: object, orphans: set[int]) -> bool:
    level = [holder]
    for _ in range(MAX_DISTANCE):
        found = {id(each): each for each in gc.get_referents(*level) if gc.is_tracked(each)}
        level = []
        for each in found.values():
            if isinstance(each, io.IOBase):
                if descriptors.number_of(each) not in (None, 0, 1, 2, *orphans):
                    return True
            elif not is_process_wide(type(each)) and type(each) is not types.FunctionType:
                level.append(each)
    return False


def _do_nothing(*_: object, **__: object) -> None:
    pass


def _disable_methods(holder: object) -> None:
    cls = type(holder)
    methods = {
        name: _do_nothing
        for base in cls.__mro__
        for name, value in vars(base).items()
        if type(value) is types.FunctionType
        and (name in _SPECIAL_METHODS or not name.endswith("__"))
    }
    # Some classes cannot be changed.  Their file is disabled anyway, and ``_audit`` warns.
    with contextlib.suppress(Exception):
        disabled = type(cls.__name__, (cls,), {**methods, "__slots__": ()})
        assign("builtins.object: __class__", holder, disabled)


# Other changes


def _paths_of_the_living() -> tuple[str, ...]:
    with contextlib.suppress(ImportError, OSError):
        return tuple(path for path in open_paths().values() if os.path.isfile(path))
    return ()


def _audit(living: tuple[str, ...], events: frozenset[str], event: str, args: Any) -> None:
    # Python clears the module's variables when it exits.
    if event not in events or not _USED_PACKAGES or isinstance(args[0], int):
        return
    if event == "open" and not args[2] & (os.O_WRONLY | os.O_RDWR):
        return
    *_, (handler, _) = traceback.walk_stack(sys._getframe())
    package = str(handler.f_globals.get("__name__")).partition(".")[0]
    if package not in _USED_PACKAGES or is_users(handler.f_code.co_filename):
        return
    path = os.path.realpath(os.fsdecode(args[0]))
    # Such as the archive of the test's own log file, and the bytecode of a late import.
    if path.startswith(living) or "__pycache__" in path:
        return
    # No test is left that a warning could fail, and raising one would cut the handler short.
    LOG.warning(
        "An exit handler of %s changes %s, possibly on behalf of %s, which has crashed. The "
        "handler serves the whole process. If that matters, %s",
        package,
        path,
        _USED_PACKAGES.pop(package),
        RUN,
    )
