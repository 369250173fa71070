"""Keeps the handlers of ``logging`` from completing the output of a crashed pod."""

from __future__ import annotations

import functools
import logging
import weakref
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.instances.holdings import LOOP_HOLDINGS
from podwire.testing.instances.imports import shared_module_being_imported
from podwire.testing.instances.instance import in_pods
from podwire.testing.patches.installer import Hook, PatchSet

if TYPE_CHECKING:
    from podwire.testing.instances.instance import Instance


def _create(instance: Instance, original: Hook, handler: Any, /, *args: Any, **kw: Any) -> None:
    original(handler, *args, **kw)
    if shared_module_being_imported() is None:  # otherwise, later instances use it too
        LOOP_HOLDINGS.add(handler, instance, _skip_at_exit)


def _skip_at_exit(handler: logging.Handler) -> None:
    """Hide a handler from ``logging.shutdown``, which would flush and close it."""
    registered = vars(logging)["_handlerList"]
    for reference in list(registered):
        if reference() is handler:
            registered.remove(reference)


def _buffer(instance: Instance, original: Hook, handler: Any, record: logging.LogRecord) -> None:
    drop = functools.partial(_drop_record, weakref.ref(handler))
    LOOP_HOLDINGS.add(record, instance, drop, id(handler))
    original(handler, record)


def _drop_record(reference: weakref.ref[Any], record: logging.LogRecord) -> None:
    handler = reference()
    if handler is not None and record in handler.buffer:
        handler.buffer.remove(record)


PATCHES: Final = PatchSet(
    {
        "logging.Handler: __init__": in_pods(_create),
        "logging.handlers.BufferingHandler: emit": in_pods(_buffer),
    }
)
