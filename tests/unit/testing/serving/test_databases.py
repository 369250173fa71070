"""SQLite connections of served code behave as usual, and release their locks with their pod."""

from __future__ import annotations

import contextlib
import sqlite3
import sqlite3.dbapi2
import time
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any

import pytest

from podwire.testing.serving.files.sqlite_connection import statements_of

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from tests.support.bare_pods import Pod

    Start = Callable[[str], Pod]

pytestmark = pytest.mark.filterwarnings("ignore::ResourceWarning")
EXCLUSIVE, WAL = "PRAGMA locking_mode = EXCLUSIVE;", "PRAGMA journal_mode = WAL;"


def begin_work(path: Path, pragmas: str = "") -> Any:
    database = sqlite3.dbapi2.connect(path)
    database.executescript(f"PRAGMA synchronous = OFF; {pragmas} CREATE TABLE t(x)")
    with database:
        database.executemany("INSERT INTO t VALUES (?)", [(1,), (2,), (3,)])
    unfinished = database.execute("SELECT x FROM t")
    database.execute("INSERT INTO t VALUES (4)")
    return database, unfinished


@pytest.mark.parametrize("pragmas", ["", WAL, EXCLUSIVE, EXCLUSIVE + WAL, WAL + EXCLUSIVE])
def test_a_crash_releases_a_connection_of_another_thread(
    start: Start, tmp_path: Path, pragmas: str
) -> None:
    pod = start("one")
    with ThreadPoolExecutor(1) as pool:
        database, _unfinished = pool.submit(pod, begin_work, tmp_path / "db", pragmas).result()
        with pytest.raises(sqlite3.ProgrammingError, match="same thread"):
            database.execute("SELECT 1")
        pod.die()
    if pragmas == WAL:
        assert (tmp_path / "db-wal").stat().st_size, "a killed process makes no checkpoint"
    with contextlib.closing(sqlite3.connect(tmp_path / "db", timeout=0)) as successor:
        successor.executescript(f"{EXCLUSIVE} PRAGMA journal_mode = DELETE; BEGIN EXCLUSIVE")
        assert successor.execute("SELECT sum(x) FROM t").fetchall() == [(6,)]


def test_the_next_instance_can_use_a_connection_with_its_settings(
    start: Start, tmp_path: Path
) -> None:
    first, second = start("one"), start("one")
    database, cursor = first(begin_work, tmp_path / "db", "PRAGMA foreign_keys = ON;")
    first(database.create_function, "double", 1, lambda x: 2 * x)
    database.row_factory = sqlite3.Row
    first.die()
    assert second(cursor.execute, "PRAGMA foreign_keys").fetchall() == [(1,)]
    assert second(database.execute, "SELECT double(sum(x)) AS n FROM t").fetchone()["n"] == 12
    second(database.execute, "DELETE FROM t")
    second.die()
    assert database.execute("SELECT count(*) FROM t").fetchone()[0] == 3
    database.close()


@pytest.mark.parametrize(("name", "table"), [(":memory:", "TABLE"), ("db", "TEMP TABLE")])
def test_data_outside_the_file_survives_like_a_variable(
    start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, table: str
) -> None:
    monkeypatch.chdir(tmp_path)
    pod = start("one")
    with contextlib.closing(pod(sqlite3.connect, name)) as database:
        pod(database.executescript, f"CREATE {table} t(x); BEGIN; INSERT INTO t VALUES (1)")
        pod.die()
        assert database.execute("SELECT * FROM t").fetchall() == []


def test_a_factory_keeps_its_methods(start: Start) -> None:
    class Upper(sqlite3.Cursor):
        def execute(self, sql: str, parameters: Any = ()) -> Any:
            return super().execute(sql.upper(), parameters)

    class Custom(sqlite3.Connection):
        def cursor(self, factory: Any = Upper) -> Any:
            return super().cursor(factory)

    pod = start("one")
    with contextlib.closing(
        pod(sqlite3.connect, ":memory:", timeout=2, factory=Custom)
    ) as database:
        assert isinstance(database, Custom)
        assert database.cursor().execute("select 'a'").fetchall() == [("A",)]
        assert database.execute("PRAGMA busy_timeout").fetchall() == [(2000,)]


@pytest.mark.parametrize(
    ("before", "waited_s"),
    [
        ("", 5),
        ("BEGIN", 5),
        ("PRAGMA busy_timeout = 250", 0.25),
        ("BEGIN; SELECT * FROM t", 0),  # SQLite avoids the deadlock
        ("BEGIN; SELECT * FROM t; COMMIT; BEGIN", 5),
    ],
)
def test_a_statement_waits_where_sqlite_would(
    start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, before: str, waited_s: float
) -> None:
    sleeps: list[float] = []
    monkeypatch.setattr(time, "sleep", sleeps.append)
    _holder, pod = start("one")(begin_work, tmp_path / "db"), start("other")
    database = pod(sqlite3.connect, tmp_path / "db")
    pod(database.executescript, before)
    with pytest.raises(sqlite3.OperationalError, match="database is locked"):
        pod(database.execute, "INSERT INTO t VALUES (5)")
    assert sum(sleeps) == pytest.approx(waited_s)


def test_a_repeated_executemany_inserts_each_row_once(
    start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    holder, pod = start("one"), start("other")
    _kept = holder(begin_work, tmp_path / "db")
    monkeypatch.setattr(time, "sleep", lambda _: holder.die())
    database = pod(sqlite3.connect, tmp_path / "db")
    pod(database.executemany, "INSERT INTO t VALUES (?)", iter([(7,), (8,)]))
    assert [x for (x,) in database.execute("SELECT x FROM t")] == [1, 2, 3, 7, 8]


def test_a_script_is_split_only_between_statements() -> None:
    parts = ["SELECT ';';", "CREATE TRIGGER a AFTER INSERT ON t BEGIN SELECT 1; END;", " -- a;b"]
    assert list(statements_of("".join(parts))) == parts


def test_connect_takes_one_positional_argument(start: Start, tmp_path: Path) -> None:
    pod, path = start("one"), tmp_path / "db"
    module: Any = sqlite3
    with pytest.raises(TypeError, match="positional"):
        pod(lambda: module.connect(path, 5))
    with pytest.raises(TypeError, match="database"):
        pod(lambda: module.connect(path, database=path))
    pod(lambda: module.connect(database=path, timeout=5).close())
