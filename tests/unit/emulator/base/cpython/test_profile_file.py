"""The profile file: kept for the next cluster, and never a reason to fail."""

from __future__ import annotations

import os
import threading
from pathlib import Path

import pytest

from podwire.emulator.base.cpython import profile_file
from podwire.emulator.base.cpython.code_layout import Profile
from podwire.emulator.base.cpython.interned_strings import strings_file
from podwire.emulator.base.cpython.profile_file import MAX_BYTES, ProfileFile
from podwire.emulator.base.files.cache_files import MAX_FILES, cache_folder

PROFILE = Profile(
    {"json": frozenset({"loads", "dumps"})}, ("loads", "dumps"), True, is_current=True
)


def test_what_was_written_is_read_by_the_next_cluster(tmp_path: Path) -> None:
    ProfileFile("flannel", tmp_path / "new" / "podwire").write(PROFILE)
    assert ProfileFile("flannel", tmp_path / "new" / "podwire").profile == PROFILE
    assert ProfileFile("calico", tmp_path / "new" / "podwire").profile == Profile()


def test_a_file_of_another_installation_is_used_until_there_is_a_new_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    module = tmp_path / "profile_file.py"
    module.touch()
    monkeypatch.setattr(profile_file, "__file__", str(module))
    ProfileFile("flannel", tmp_path).write(PROFILE)
    os.utime(module, (1, 1))
    upgraded = ProfileFile("flannel", tmp_path)
    assert upgraded.profile.functions == PROFILE.functions
    assert not upgraded.profile.is_current
    upgraded.write(PROFILE)
    assert upgraded.read().is_current


@pytest.mark.parametrize(
    "text",
    [
        "",
        "{",
        "[]",
        "null",
        '{"functions": {}}',
        '{"functions": [], "names": [], "with_pods": true, "installation": 1}',
        '{"functions": {"m": 1}, "names": [], "with_pods": true, "installation": 1}',
        '{"functions": {"m": [[]]}, "names": [], "with_pods": true, "installation": 1}',
        '{"functions": {}, "names": [1], "with_pods": true, "installation": 1}',
        '{"functions": {}, "names": 5, "with_pods": true, "installation": 1}',
        "[" * 100_000,
        "\x00\udcff",
        " " * (MAX_BYTES + 1),
    ],
)
def test_a_damaged_file_reads_as_an_empty_profile(tmp_path: Path, text: str) -> None:
    file = ProfileFile("flannel", tmp_path)
    file.path.write_text(text, errors="surrogateescape")
    assert file.read() == Profile()
    file.write(PROFILE)
    assert file.read() == PROFILE


def test_a_non_regular_file_reads_as_an_empty_profile(tmp_path: Path) -> None:
    file = ProfileFile("flannel", tmp_path)
    os.mkfifo(file.path)
    assert file.read() == Profile()
    file.path.unlink()
    file.path.mkdir()
    assert file.read() == Profile()
    file.write(PROFILE)
    assert {each.name for each in tmp_path.iterdir()} == {file.path.name, strings_file("flannel")}


def test_other_users_files_and_folders_are_left_alone(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = ProfileFile("flannel", tmp_path / ".cache" / "podwire")
    file.write(PROFILE)
    written = file.path.read_bytes()
    monkeypatch.setattr(os, "geteuid", lambda: tmp_path.stat().st_uid + 1)
    assert file.read() == Profile()
    file.write(Profile())
    assert file.path.read_bytes() == written
    ProfileFile("flannel", tmp_path / "other" / "podwire").write(PROFILE)
    assert not (tmp_path / "other").exists()


def test_a_link_in_the_way_is_not_written_through(tmp_path: Path) -> None:
    file = ProfileFile("flannel", tmp_path / "cache")
    precious = tmp_path / "precious"
    precious.write_text("mine")
    file.path.parent.mkdir()
    file.path.symlink_to(precious)
    file.write(PROFILE)
    assert precious.read_text() == "mine"
    assert file.read() == PROFILE


def test_an_unwritable_directory_is_tolerated(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    file = ProfileFile("flannel", tmp_path / "file" / "podwire")
    file.write(PROFILE)
    assert file.read() == Profile()


def test_readers_never_see_half_a_file(tmp_path: Path) -> None:
    file = ProfileFile("flannel", tmp_path)
    names = tuple(f"name_{number}" for number in range(1000))
    profiles = [Profile({}, names, is_current=True), Profile({}, names[::-1], is_current=True)]
    file.write(profiles[0])
    stop = threading.Event()

    def write() -> None:
        while not stop.is_set():
            for each in profiles:
                file.write(each)

    writer = threading.Thread(target=write)
    writer.start()
    try:
        for _ in range(200):
            assert file.read() in profiles
    finally:
        stop.set()
        writer.join()


def test_files_of_removed_installations_do_not_accumulate(tmp_path: Path) -> None:
    for number in range(MAX_FILES + 5):
        old = tmp_path / f"order-{number}.json"
        old.touch()
        os.utime(old, (number, number))
    (tmp_path / "something else").touch()
    file = ProfileFile("flannel", tmp_path)
    file.write(PROFILE)
    left = {each.name for each in tmp_path.iterdir()}
    assert len(left) == MAX_FILES + 2
    kept = {
        "something else",
        strings_file("flannel"),
        file.path.name,
        f"order-{MAX_FILES + 4}.json",
    }
    assert kept <= left


def test_the_cache_folder(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", "/home/ann")
    monkeypatch.setenv("XDG_CACHE_HOME", "/var/cache/ann")
    assert cache_folder() == Path("/var/cache/ann/podwire")
    monkeypatch.setenv("XDG_CACHE_HOME", "")
    assert cache_folder() == Path("/home/ann/.cache/podwire")
    monkeypatch.setenv("XDG_CACHE_HOME", "relative")
    assert cache_folder() is None
