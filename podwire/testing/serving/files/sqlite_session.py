"""The state of one SQLite connection of served code: its users, its waits and its release.

SQLite would wait for a busy database in C, by the real clock, while no other pod can run.  So its
own timeout is 0, and ``Session.call`` repeats a statement wherever SQLite would have waited.

When the last pod that uses a connection dies, the connection is closed, which is the only way to
release all locks in WAL mode.  If other code uses the object later, it is opened again, with the
same settings.
"""

from __future__ import annotations

import contextlib
import logging
import re
import sqlite3
import threading
import time
import weakref
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import quote

from podwire.testing.instances.instance import CURRENT, State, outside_pods
from podwire.testing.instances.thread_exit import exit_if_crashed
from podwire.testing.serving.files.waiting import is_on_loop
from podwire.testing.serving.network.errors import RUN, owner_name, rejected

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from podwire.testing.instances.instance import Instance


LOG: Final = logging.getLogger("podwire")
# The pauses of SQLite's busy handler; it repeats the last one.
DELAYS_MS: Final = (1, 2, 5, 10, 15, 20, 25, 25, 25, 50, 50, 100)
# How many settings of a connection are remembered.  One that has more is never closed.
MAX_SETTINGS: Final = 1000
# The pragmas that configure a connection, rather than change or inspect the database.
PRAGMAS: Final = (
    *("automatic_index", "cache_size", "cache_spill", "foreign_keys", "ignore_check_constraints"),
    *("journal_size_limit", "locking_mode", "mmap_size", "query_only", "read_uncommitted"),
    *("recursive_triggers", "secure_delete", "synchronous", "temp_store", "trusted_schema"),
    *("wal_autocheckpoint", "case_sensitive_like", "journal_mode", "max_page_count"),
)
_ATTRIBUTES: Final = ("row_factory", "text_factory")
_FIRST_WORD: Final = re.compile(r"(?:\s|--[^\n]*\n|/\*.*?\*/)*+(\w*)", re.DOTALL)
_SETTING: Final = re.compile(r"(\w+)\s*[=(]")
_Base: Final = sqlite3.Connection


def first_word(sql: object) -> str:
    """Return the keyword with which a statement begins, in upper case."""
    match = _FIRST_WORD.match(sql) if isinstance(sql, str) else None
    return match[1].upper() if match else ""


def waits_when_busy(keyword: str, *, has_read: bool) -> bool:
    """Return whether SQLite calls its busy handler.

    A transaction that has read cannot wait to become a writer: the other writer waits for it, or
    makes its snapshot stale.
    """
    return not has_read or keyword in ("COMMIT", "END", "RELEASE")


def _reject_other_files(sql: str) -> None:
    """Raise UsageError if SQLite would open a path of a container itself, and so on the host."""
    instance = CURRENT.get()
    is_attach = first_word(sql) == "ATTACH"
    has_file = (
        not re.search(r"'(:memory:)?'", sql) if is_attach else re.search(r"(?i)\binto\b", sql)
    )
    if instance is not None and instance.mounts and has_file:
        what = "SQLite's ATTACH or VACUUM INTO with a file of a container"
        raise rejected(instance, what, "open it with sqlite3.connect(), copy it with backup()")


class Session:
    """Accompanies a connection; ``options`` are the arguments with which it was really opened."""

    def __init__(
        self,
        connection: sqlite3.Connection,
        options: dict[str, Any],
        *,
        timeout_s: float,
        checks_thread: bool,
        everyone: Iterable[Session],
    ) -> None:
        self._connection = weakref.ref(connection)
        self._options = options
        self._everyone = everyone
        self._timeout_ms = int(timeout_s * 1000)
        self._thread = threading.get_ident() if checks_thread else None
        self._path: str = self._query("PRAGMA database_list")[0][2]
        # The pods that have used it, and the last one.
        self.users: weakref.WeakSet[Instance] = weakref.WeakSet()
        self._last_user: Instance | None = None
        self._was_on_loop = False
        # Its cursors and blobs, which hold locks while they are unfinished.
        self.readers: weakref.WeakSet[Any] = weakref.WeakSet()
        # The calls that ``_reopen`` repeats; see ``remember``.
        self._settings: dict[object, Callable[[sqlite3.Connection], object]] = {}
        # Whether the current transaction has read the database; see ``waits_when_busy``.
        self._has_read = False
        self._has_warned = False
        # Whether ``release`` has closed the database, which the next call opens again.
        self._is_suspended = False
        # Whether ``release`` is deferred until a running call returns.
        self._needs_release = False
        # How many calls are inside SQLite, where they hold the connection's mutex.
        self._calls = 0
        self._note_user()

    @property
    def connection(self) -> sqlite3.Connection:
        """The connection, which owns this object."""
        connection = self._connection()
        if connection is None:
            raise sqlite3.ProgrammingError("Cannot operate on a closed database.")
        return connection

    @property
    def is_orphaned(self) -> bool:
        """Whether the pod that used the connection last has crashed."""
        return self._last_user is not None and self._last_user.has_crashed

    def _query(self, sql: str) -> list[Any]:
        connection = self.connection
        cursor = sqlite3.Cursor(connection)
        saved, connection.text_factory = connection.text_factory, str
        try:
            return cursor.execute(sql).fetchall()
        finally:
            connection.text_factory = saved

    # Use

    def check_thread(self) -> None:
        """Do what ``check_same_thread`` does; it is off, so that any thread can roll back."""
        if self._thread not in (None, threading.get_ident()):
            raise sqlite3.ProgrammingError(
                "SQLite objects created in a thread can only be used in that same thread. The "
                f"object was created in thread id {self._thread} and this is thread id "
                f"{threading.get_ident()}."
            )

    def _note_user(self) -> None:
        if (instance := CURRENT.get()) is not None:
            self.users.add(instance)
        self._last_user, self._was_on_loop = instance, is_on_loop()

    def remember(self, key: object, setting: Callable[[sqlite3.Connection], object]) -> None:
        """Record a call that must be repeated if the connection is opened again."""
        if len(self._settings) < MAX_SETTINGS:
            self._settings[key] = setting

    def forget_file(self) -> None:
        """Never close or reopen the connection, which no longer belongs to its file."""
        self._path, self._is_suspended = "", False

    def call[T](self, action: Callable[[], T], sql: object = "") -> T:
        """Call a method of the connection or of a cursor, which executes ``sql``."""
        exit_if_crashed()
        self.check_thread()
        if self._is_suspended:
            self._reopen()
        keyword = first_word(sql)
        if keyword in ("ATTACH", "VACUUM"):
            _reject_other_files(str(sql))
        if keyword == "PRAGMA" and "busy_timeout" in str(sql).lower():
            return self._with_real_timeout(action)
        waited_ms = attempts = 0
        while True:
            try:
                result = self._attempt(action, keyword)
                break
            except sqlite3.OperationalError as error:
                if waited_ms >= self._timeout_ms or not self._can_wait(error, keyword):
                    raise
            delay_ms = DELAYS_MS[min(attempts, len(DELAYS_MS) - 1)]
            delay_ms = min(delay_ms, self._timeout_ms - waited_ms)
            time.sleep(delay_ms / 1000)
            waited_ms, attempts = waited_ms + delay_ms, attempts + 1
        if keyword == "PRAGMA":
            self._remember_pragma(str(sql))
        return result

    def _attempt[T](self, action: Callable[[], T], keyword: str) -> T:
        self._note_user()
        if not self.connection.in_transaction:
            self._has_read = False
        self._calls += 1
        try:
            result = action()
            if keyword in ("COMMIT", "ROLLBACK"):
                self._has_read = False
            elif keyword not in ("", "BEGIN", "SAVEPOINT", "PRAGMA"):
                self._has_read = True
            return result
        finally:
            self._calls -= 1
            if self._needs_release:
                outside_pods().run(self.release)

    def _with_real_timeout[T](self, action: Callable[[], T]) -> T:
        self._query(f"PRAGMA busy_timeout = {self._timeout_ms}")
        try:
            return action()
        finally:
            self._timeout_ms = self._query("PRAGMA main.busy_timeout")[0][0]
            self._query("PRAGMA busy_timeout = 0")

    def _remember_pragma(self, sql: str) -> None:
        if (match := _SETTING.search(sql)) and (name := match[1].lower()) in PRAGMAS:
            self.remember(name, lambda connection: _Base.execute(connection, sql).fetchall())

    def _can_wait(self, error: sqlite3.OperationalError, keyword: str) -> bool:
        is_busy = getattr(error, "sqlite_errorcode", 0) & 0xFF == sqlite3.SQLITE_BUSY
        if not is_busy or not waits_when_busy(keyword, has_read=self._has_read):
            return False
        if not is_on_loop() or (holder := self._holder_on_loop()) is None:
            return True
        text = (
            f"{owner_name(CURRENT.get())} cannot wait for SQLite's lock on {self._path}, because "
            f"that would block the event loop, which {owner_name(holder)} needs to finish its "
            "transaction. A separate process would wait. Use SQLite in a thread, for example with "
            f"aiosqlite, or {RUN}"
        )
        error.add_note(text)
        if not self._has_warned:
            self._has_warned = True
            LOG.warning("%s", text)
        return False

    def _holder_on_loop(self) -> Instance | None:
        """Return another pod whose coroutine has a transaction in the same database."""
        for other in list(self._everyone):
            is_other_pod = other._last_user not in (None, CURRENT.get())
            if is_other_pod and other._path == self._path and other._was_on_loop:
                with contextlib.suppress(sqlite3.Error):
                    if other.connection.in_transaction:
                        return other._last_user
        return None

    # Release

    def release(self) -> None:
        """Release what the connection holds for pods that have died."""
        with contextlib.suppress(sqlite3.Error):  # the program has closed it
            self._needs_release = self._calls > 0
            if self._needs_release:  # a thread is inside SQLite, and calls this when it returns
                _Base.interrupt(self.connection)
                return
            is_shared = any(each.state is not State.DEAD for each in self.users)
            has_died = self._last_user is not None and self._last_user.state is State.DEAD
            if self._is_suspended or (is_shared and not has_died):
                return
            if not is_shared:
                self._finish_readers()
            _Base.rollback(self.connection)
            if self.connection.in_transaction and self.connection.autocommit is True:
                self._query("ROLLBACK")
            self._has_read = False
            if not is_shared and self._can_reopen():
                self._suspend()

    def _finish_readers(self) -> None:
        for reader in list(self.readers):
            with contextlib.suppress(sqlite3.Error):
                if isinstance(reader, sqlite3.Cursor):
                    sqlite3.Cursor.execute(reader, "")  # resets its statement
                else:
                    reader.close()

    def _can_reopen(self) -> bool:
        """Return whether all its data is in its file: nothing is temporary or attached."""
        if not self._path or len(self._settings) >= MAX_SETTINGS:
            return False
        names = [row[1] for row in self._query("PRAGMA database_list")]
        if names == ["main", "temp"]:
            return not self._query("SELECT 1 FROM temp.sqlite_master")
        return names == ["main"]

    def _suspend(self) -> None:
        """Close the database, and leave an empty one in its place."""
        with contextlib.ExitStack() as stack:
            # The last connection to close would copy the write-ahead log into the database and
            # delete it, which a killed process does not.  A read-only connection cannot.
            if self.is_orphaned:
                with contextlib.suppress(sqlite3.Error):
                    witness = _Base(f"file:{quote(self._path)}?mode=ro", timeout=0, uri=True)
                    stack.callback(witness.close)
                    witness.execute("PRAGMA schema_version").fetchall()
            self._open(":memory:")
        self._is_suspended = True

    def _reopen(self) -> None:
        self._open(self._options["database"] if self._options.get("uri") else self._path)
        self._is_suspended = False
        for setting in list(self._settings.values()):
            self.call(lambda setting=setting: setting(self.connection))  # type: ignore[misc]

    def _open(self, database: object) -> None:
        connection = self.connection
        options = self._options | {"isolation_level": connection.isolation_level}
        options["autocommit"] = connection.autocommit
        del options["database"]
        # ``__init__`` also clears the attributes of subclasses.
        attributes = vars(connection) | {name: getattr(connection, name) for name in _ATTRIBUTES}
        _Base.close(connection)
        _Base.__init__(connection, database, **options)  # type: ignore[arg-type]
        for name, value in attributes.items():
            object.__setattr__(connection, name, value)
