"""Gives served code SQLite connections that follow their pod; see ``sqlite_connection``."""

from __future__ import annotations

import os
import weakref
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import parse_qsl, quote, unquote, urlencode, urlsplit

from podwire.testing.instances.instance import in_pods, outside_pods
from podwire.testing.patches.installer import Hook, PatchSet
from podwire.testing.serving.volumes import redirected

if TYPE_CHECKING:
    from podwire.testing.instances.instance import Instance
    from podwire.testing.serving.files.sqlite_session import Session

# One for each connection that served code has opened; a dictionary keeps their order.
SESSIONS: Final[weakref.WeakKeyDictionary[Session, None]] = weakref.WeakKeyDictionary()


def _connect(instance: Instance, original: Hook, /, *args: Any, **options: Any) -> Any:
    # Most tests do not use sqlite3, and some interpreters lack it.
    from podwire.testing.serving.files.sqlite_connection import connect

    if len(args) + ("database" in options) != 1:
        return original(*args, **options)  # raises TypeError
    if args:
        options["database"] = args[0]
    if instance.mounts:
        options |= _in_container(instance, options)
    return connect(original, options, SESSIONS)


def _in_container(instance: Instance, options: dict[str, Any]) -> dict[str, Any]:
    """Return the arguments that name the container's file of a database."""
    name, query = os.fsdecode(options["database"]), {}
    if name.startswith("file:") and options.get("uri"):
        parts = urlsplit(name)
        name, query = unquote(parts.path), dict(parse_qsl(parts.query))
    if name in ("", ":memory:") or query.get("mode") == "memory":
        return {}
    try:
        path = redirected(instance, name, is_change=query.get("mode") != "ro")
    except OSError:  # SQLite reads such a database if it exists, and has its own errors
        path, query = redirected(instance, name), query | {"mode": "ro"}
    if not query:
        return {"database": path}
    return {"database": f"file:{quote(path)}?{urlencode(query)}", "uri": True}


def release(instance: Instance) -> None:
    """Roll back the transactions of a dead instance, and release its database locks."""
    for session in list(SESSIONS):
        if instance in session.users:
            outside_pods().run(session.release)


PATCHES: Final = PatchSet({"sqlite3: connect": in_pods(_connect)}, redirect_builtins=True)
