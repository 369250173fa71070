"""Copies the ``logging`` output of served code to the log of its pod."""

from __future__ import annotations

import contextlib
import copy
import logging
import sys
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.instances.errors import has_users_assertion, is_users
from podwire.testing.instances.instance import CURRENT, Instance, State, in_pods
from podwire.testing.patches.installer import Hook, PatchSet

if TYPE_CHECKING:
    from collections.abc import Generator

_FORMAT: Final = logging.Formatter(logging.BASIC_FORMAT)


class _Copying:
    """A factory of log records; a handler would change ``basicConfig`` and the default output."""

    def __init__(self) -> None:
        self.previous = logging.getLogRecordFactory()
        self.users = 0

    def __call__(self, *args: Any, **options: Any) -> logging.LogRecord:
        record = self.previous(*args, **options)
        instance = CURRENT.get()
        # Another factory may have wrapped an earlier one of these, which must not copy again.
        if self.users and instance is not None and instance.state is not State.DEAD:
            # logging itself reports arguments that do not match the message.
            with contextlib.suppress(TypeError, ValueError, KeyError):
                instance.log(_FORMAT.format(copy.copy(record)) + "\n")
            _record_exception(instance, record)
        return record


def _record_exception(instance: Instance, record: logging.LogRecord) -> None:
    """Report a logged assertion, or an exception that a framework such as Flask has caught."""
    error = record.exc_info[1] if isinstance(record.exc_info, tuple) else None
    if error is None or record.name == "asyncio":  # see ``failures``
        return
    is_frameworks = record.levelno >= logging.ERROR and not is_users(record.pathname)
    if is_frameworks or has_users_assertion(error):
        instance.record(error)


def _print_error(instance: Instance, original: Hook, /, *args: Any, **options: Any) -> None:
    """Report the exceptions that the servers of the standard library print instead of logging."""
    if (error := sys.exception()) is not None:
        instance.fail(error)
    original(*args, **options)


_PRINTED: Final = PatchSet(
    {
        "socketserver.BaseServer: handle_error": in_pods(_print_error),
        "wsgiref.handlers.BaseHandler: log_exception": in_pods(_print_error),
    }
)


@contextlib.contextmanager
def copied_to_pods() -> Generator[None]:
    """Copy the records of served code during a block; blocks may overlap."""
    factory = logging.getLogRecordFactory()
    copying = factory if isinstance(factory, _Copying) else _Copying()
    logging.setLogRecordFactory(copying)
    copying.users += 1
    try:
        with _PRINTED.installed():
            yield
    finally:
        copying.users -= 1
        if not copying.users and logging.getLogRecordFactory() is copying:
            logging.setLogRecordFactory(copying.previous)
