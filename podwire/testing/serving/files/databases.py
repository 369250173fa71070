"""Gives served code SQLite connections that follow their pod; see ``sqlite_connection``."""

from __future__ import annotations

import weakref
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.instances.instance import in_pods, outside_pods
from podwire.testing.patches.installer import Hook, PatchSet
from podwire.testing.serving.volumes import in_volume

if TYPE_CHECKING:
    from podwire.testing.instances.instance import Instance
    from podwire.testing.serving.files.sqlite_session import Session

# One for each connection that served code has opened; a dictionary keeps their order.
SESSIONS: Final[weakref.WeakKeyDictionary[Session, None]] = weakref.WeakKeyDictionary()


def _connect(instance: Instance, original: Hook, /, *args: Any, **options: Any) -> Any:
    # Most tests do not use sqlite3, and some interpreters lack it.
    from podwire.testing.serving.files.sqlite_connection import connect

    args = (*(in_volume(instance, each) or each for each in args[:1]), *args[1:])
    if on_host := in_volume(instance, options.get("database")):
        options["database"] = on_host
    return connect(original, args, options, SESSIONS)


def release(instance: Instance) -> None:
    """Roll back the transactions of a dead instance, and release its database locks."""
    for session in list(SESSIONS):
        if instance in session.users:
            outside_pods().run(session.release)


PATCHES: Final = PatchSet({"sqlite3: connect": in_pods(_connect)}, redirect_builtins=True)
