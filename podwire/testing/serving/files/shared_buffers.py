"""Discards what a crashed pod has written, but not flushed, to a file that it did not open.

Such a file, for example one in a module's variable, has one buffer for the test and all pods.  It
is flushed whenever the writer changes, so it only ever holds the data of its last writer.
"""

from __future__ import annotations

import io
import os
import stat
import weakref
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.testing.instances.instance import CURRENT, outside_pods
from podwire.testing.patches.installer import Hook, PatchSet
from podwire.testing.serving.files import bound_methods, descriptors

if TYPE_CHECKING:
    from podwire.testing.instances.instance import Instance


class _Unflushed(NamedTuple):
    writer: weakref.ref[Instance]
    # The outermost object that it has written to.
    file: weakref.ref[Any]


_UNFLUSHED: Final[weakref.WeakKeyDictionary[io.FileIO, _Unflushed]] = weakref.WeakKeyDictionary()


def _raw_file(file: Any) -> io.FileIO | None:
    """Return the open file below a buffer, if there is one."""
    try:
        raw = getattr(getattr(file, "buffer", file), "raw", None)
    except ValueError:  # it is detached
        return None
    return raw if isinstance(raw, io.FileIO) and not raw.closed else None


def _is_shared(number: int, instance: Instance) -> bool:
    if number in bound_methods.STANDARD_STREAMS or descriptors.is_owner(instance, number):
        return False
    return stat.S_ISREG(os.fstat(number).st_mode)


def _write(original: Hook, file: Any, data: Any, /) -> Any:
    instance = CURRENT.get()
    if (instance is not None or _UNFLUSHED) and (raw := _raw_file(file)) is not None:
        _note_writer(instance, file, raw)
    return original(file, data)


def _note_writer(instance: Instance | None, file: Any, raw: io.FileIO) -> None:
    known = _UNFLUSHED.get(raw)
    if known is not None and instance is not None and known.writer() is instance:
        return
    is_shared = instance is not None and _is_shared(raw.fileno(), instance)
    if known is not None or is_shared:
        _UNFLUSHED.pop(raw, None)
        outside_pods().run(descriptors.flush, [file])
    if instance is not None and is_shared:
        _UNFLUSHED[raw] = _Unflushed(weakref.ref(instance), weakref.ref(file))


def _flush(original: Hook, file: Any, /) -> None:
    original(file)
    if _UNFLUSHED and (raw := _raw_file(file)) is not None:
        _UNFLUSHED.pop(raw, None)


def release(instance: Instance) -> None:
    """Empty the buffers that hold the data of an instance, if it has crashed."""
    for raw, known in list(_UNFLUSHED.items()):
        if known.writer() is not instance:
            continue
        _UNFLUSHED.pop(raw, None)
        file = known.file()
        if instance.has_crashed and file is not None and _raw_file(file) is raw:
            outside_pods().run(descriptors.flush_to_null, raw.fileno(), [file])


PATCHES: Final = PatchSet(
    {
        "io.TextIOWrapper: write": _write,
        "io.BufferedWriter: write": _write,
        "io.BufferedRandom: write": _write,
        "io.BufferedWriter: flush": _flush,
        "io.BufferedRandom: flush": _flush,
    },
    bound_methods=bound_methods.found,
    prepare=bound_methods.scan,  # also for ``shared_transactions``, which is installed later
)
