"""Subclasses of SQLite's connection and cursor that pass each call through a ``Session``."""

from __future__ import annotations

import functools
import itertools
import sqlite3
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.serving.files.sqlite_session import Session

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, MutableMapping

    from podwire.testing.patches.installer import Hook

DEFAULT_TIMEOUT_S: Final = 5.0
# The methods that configure a connection, and the other ones that need its database to be open.
SETTERS: Final = (
    *("create_function", "create_aggregate", "create_window_function", "create_collation"),
    *("set_authorizer", "set_progress_handler", "set_trace_callback", "setlimit", "setconfig"),
    *("enable_load_extension", "load_extension"),
)
OTHER_METHODS: Final = ("backup", "serialize", "getlimit", "getconfig")


def connect(
    original: Hook, options: dict[str, Any], sessions: MutableMapping[Session, None]
) -> Any:
    """Open a connection as ``sqlite3.connect`` does, and add its session to ``sessions``."""
    named = dict(options)
    factory = named.pop("factory", sqlite3.Connection)
    timeout_s = named.get("timeout", DEFAULT_TIMEOUT_S)
    is_subclass = isinstance(factory, type) and issubclass(factory, sqlite3.Connection)
    if not is_subclass or not isinstance(timeout_s, int | float):
        return original(**options)
    checks_thread = bool(named.get("check_same_thread", True))
    named["check_same_thread"] = False
    others = {name: value for name, value in named.items() if name != "database"}
    connection = original(named["database"], factory=_with_base(factory, Connection), **others)
    # A factory may have run statements, and chosen another timeout.
    ((timeout_ms,),) = sqlite3.Cursor(connection).execute("PRAGMA busy_timeout")
    sqlite3.Cursor(connection).execute("PRAGMA busy_timeout = 0").close()
    session = connection._podwire_session = Session(
        connection,
        named | {"timeout": 0},
        timeout_s=timeout_ms / 1000,
        checks_thread=checks_thread,
        everyone=sessions,
    )
    sessions[session] = None
    return connection


@functools.lru_cache(maxsize=256)
def _with_base(factory: type, base: type) -> type:
    """Return a class in which the user's methods come first, and ``super()`` leads to ``base``."""
    if issubclass(base, factory):
        return base
    if issubclass(factory, base):
        return factory
    return type(factory.__name__, (factory, base), {"__module__": factory.__module__})


def statements_of(script: str) -> Iterator[str]:
    """Split a script at the semicolons that end a statement."""
    start = 0
    end = script.find(";") + 1
    while end:
        if sqlite3.complete_statement(script[start:end]):
            yield script[start:end]
            start = end
        end = script.find(";", end) + 1
    yield script[start:]


def _call(connection: Any, action: Callable[[], Any], sql: object = "") -> Any:
    session = getattr(connection, "_podwire_session", None)
    return action() if session is None else session.call(action, sql)


class Cursor(sqlite3.Cursor):
    """A cursor whose statements wait for a busy database in the pod's time."""

    def execute(self, sql: str, parameters: Any = (), /) -> Any:
        return _call(self.connection, functools.partial(super().execute, sql, parameters), sql)

    def executemany(self, sql: str, rows: Any, /) -> Any:
        execute, remaining = super().executemany, iter(rows)
        # The row at which the database was busy is the first of the next attempt.
        current: list[Any] = []

        def unfinished_rows() -> Iterator[Any]:
            for row in itertools.chain(list(current), remaining):
                current[:] = [row]
                yield row

        return _call(self.connection, lambda: execute(sql, unfinished_rows()), sql)

    def executescript(self, script: Any, /) -> Any:
        """Execute each statement separately, so that only the busy one is repeated."""
        connection = self.connection
        if not isinstance(script, str) or "\0" in script:
            return super().executescript(script)
        level = connection.isolation_level
        is_legacy = connection.autocommit == sqlite3.LEGACY_TRANSACTION_CONTROL
        if is_legacy:
            _call(connection, functools.partial(sqlite3.Connection.commit, connection), "COMMIT")
            connection.isolation_level = None
        try:
            for statement in statements_of(script):
                Cursor.execute(Cursor(connection), statement).fetchall()
        finally:
            if is_legacy and level is not None:
                connection.isolation_level = level
        return self


class Connection(sqlite3.Connection):
    """A connection of served code."""

    # None while a factory's ``__init__`` runs.
    _podwire_session: Session | None = None

    def cursor(self, factory: Any = sqlite3.Cursor) -> Any:
        if isinstance(factory, type) and issubclass(factory, sqlite3.Cursor):
            factory = _with_base(factory, Cursor)
        return self._add_reader(_call(self, functools.partial(super().cursor, factory)))

    def blobopen(self, /, *args: Any, **options: Any) -> Any:
        return self._add_reader(_call(self, functools.partial(super().blobopen, *args, **options)))

    def _add_reader(self, reader: object) -> object:
        if self._podwire_session is not None:
            self._podwire_session.readers.add(reader)
        return reader

    def execute(self, sql: str, parameters: Any = (), /) -> Any:
        return Connection.cursor(self).execute(sql, parameters)

    def executemany(self, sql: str, rows: Any, /) -> Any:
        return Connection.cursor(self).executemany(sql, rows)

    def executescript(self, script: str, /) -> Any:
        return Connection.cursor(self).executescript(script)

    def commit(self) -> None:
        _call(self, super().commit, "COMMIT")

    def rollback(self) -> None:
        _call(self, super().rollback, "ROLLBACK")

    def __exit__(self, kind: Any, error: Any, traceback: Any, /) -> Any:
        if kind is not None:
            Connection.rollback(self)
            return False
        try:
            Connection.commit(self)
        except sqlite3.Error:
            Connection.rollback(self)
            raise
        return False

    def deserialize(self, /, *args: Any, **options: Any) -> None:
        _call(self, functools.partial(super().deserialize, *args, **options))
        if self._podwire_session is not None:
            self._podwire_session.forget_file()

    def close(self) -> None:
        if self._podwire_session is not None:
            self._podwire_session.check_thread()
            self._podwire_session.forget_file()
        super().close()

    def __del__(self) -> None:
        """Warn of an unclosed connection, unless its program had no chance to close it."""
        if self._podwire_session is not None and self._podwire_session.is_orphaned:
            super().close()
        super().__del__()  # type: ignore[misc]


def _through_session(name: str) -> Callable[..., Any]:
    method = getattr(sqlite3.Connection, name)

    @functools.wraps(method)
    def call(self: Connection, /, *args: Any, **options: Any) -> Any:
        def apply(connection: sqlite3.Connection) -> Any:
            return method(connection, *args, **options)

        for target in (*args, *options.values()):
            if isinstance(target, Connection):  # that of a backup must be open too
                _call(target, lambda: None)
        result = _call(self, lambda: apply(self))
        if name in SETTERS and self._podwire_session is not None:
            self._podwire_session.remember(apply, apply)
        return result

    return call


for _name in (*SETTERS, *OTHER_METHODS):
    if hasattr(sqlite3.Connection, _name):
        setattr(Connection, _name, _through_session(_name))
