"""The runs of a search do not see each other's files."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.support.inner_pytest import run_pytest

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

HEAD = """
    import asyncio, contextlib, mmap, os, shelve, shutil, sqlite3, subprocess
    from pathlib import Path
    import pytest
    from podwire.testing.plugin import forks

    assert callable(forks.cpu_share)
    forks.cpu_share = lambda _: 3
    pytestmark = pytest.mark.podwire(time="virtual", nodes=1, dns=False, explore=2)

    def chaos(cluster):
        return cluster.chaos(targets=["node-0"], faults=["delay"])
"""
JOURNAL = """
    async def test_journal(podwire_cluster):
        async def program():
            open("journal", "w").close()
            await asyncio.sleep(1)
            with open("journal", "a") as file, open("output", "a") as output:
                print("entry", file=file)
                print("run", file=output)
            await asyncio.sleep(1000)

        async with podwire_cluster.serve(program, name="app"), chaos(podwire_cluster):
            await asyncio.sleep(2)
        assert Path("journal").read_text() == "entry\\n"

    async def test_leftovers(podwire_cluster):
        async with chaos(podwire_cluster):
            assert os.system("mkdir of-a-subprocess") == 0
"""
KINDS = """
    EARLY = open("early", "a", buffering=1)
    DATABASE = sqlite3.connect("early.db", isolation_level=None)
    DATABASE.execute("CREATE TABLE t(x)")
    Path("mapped").write_bytes(bytes(8))
    with open("mapped", "r+b") as file:
        MAPPED = mmap.mmap(file.fileno(), 0)

    def database():
        with contextlib.closing(sqlite3.connect("app.db")) as connection:
            connection.executescript("PRAGMA journal_mode = WAL; CREATE TABLE t(x)")

    def shelf():
        with shelve.open("shelf") as stored:
            assert "key" not in stored
            stored["key"] = 1

    def tree():
        os.makedirs("tree/below")
        Path("tree/below/file").write_text("")
        shutil.copytree("tree", "copy")
        os.rename("copy", "moved")
        shutil.rmtree("users")

    def descriptor():
        print("entry", file=EARLY)
        assert Path("early").read_text() == "entry\\n"

    def connection():
        DATABASE.execute("INSERT INTO t VALUES (1)")
        assert DATABASE.execute("SELECT count(*) FROM t").fetchall() == [(1,)]

    def memory_map():
        MAPPED[0] += 1
        assert MAPPED[0] == 1

    def link():
        os.link("test_it.py", "linked")
        assert os.stat("test_it.py").st_mode & 0o100 == 0
        os.chmod("test_it.py", 0o744)

    @pytest.mark.parametrize("when", ["before", "during"])
    @pytest.mark.parametrize(
        "change", [database, shelf, tree, descriptor, connection, memory_map, link]
    )
    async def test_change(podwire_cluster, change, when):
        if when == "before":
            change()
        async with chaos(podwire_cluster):
            if when == "during":
                change()

    @pytest.mark.podwire(explore=12)
    async def test_only_some_runs_write(podwire_cluster):
        async with chaos(podwire_cluster) as record:
            await asyncio.sleep(2)
            assert not os.path.exists("marker")
            if record.schedule:
                open("marker", "w").close()
"""


def test_state_is_restored_and_other_leftovers_are_named(tmp_path: Path) -> None:
    (tmp_path / "journal").write_text("the user's")
    _, out = run_pytest(tmp_path, {"test_it.py": HEAD + JOURNAL})
    assert "1 failed, 1 passed" in out, out
    assert "because of files or other state that an earlier run left" in out
    assert "without any fault" not in out
    assert "does not replay" not in out
    assert (tmp_path / "journal").read_text() == "the user's"
    assert (tmp_path / "output").read_text() == "run\n" * 3


def test_each_kind_of_change_is_undone(tmp_path: Path) -> None:
    (tmp_path / "users/below").mkdir(parents=True)
    (tmp_path / "users/below/file").write_text("kept")
    code, out = run_pytest(tmp_path, {"test_it.py": HEAD + KINDS})
    assert code == 0, out
    assert (tmp_path / "users/below/file").read_text() == "kept"
    left = {path.name for path in tmp_path.iterdir()} - {"__pycache__", "home"}
    assert left == {"test_it.py", "users", "early", "early.db", "mapped"}
