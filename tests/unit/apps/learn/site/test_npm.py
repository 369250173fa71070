"""Downloads of pinned packages without npm, and their cache."""

from __future__ import annotations

import os
import re
import shutil
import socket
import tarfile
import urllib.request
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from podwire.apps.learn.site import checked_file, download, npm
from podwire.emulator.base.errors import PodwireError
from tests.support.npm_registry import ARCHIVE_PATH, NAME, Registry, public_registry, serving

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator


@pytest.fixture
def registry(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Registry]:
    monkeypatch.setenv("PATH", str(tmp_path))
    # urlopen keeps the proxies that it found first.
    monkeypatch.setattr(urllib.request, "_opener", None)
    with public_registry(tmp_path, monkeypatch) as server:
        yield server


def files(directory: Path) -> list[Path]:
    return [path for path in directory.rglob("*") if not path.is_dir()]


def test_a_package_is_downloaded_once(registry: Registry) -> None:
    assert (npm.fetch(NAME) / "lib/tool.js").read_text() == "code"
    assert npm.fetch(NAME).is_dir()
    assert registry.requests == [(ARCHIVE_PATH, None)]


def test_a_wrong_hash_is_rejected_and_not_cached(registry: Registry, tmp_path: Path) -> None:
    registry.data += b"\0"
    with pytest.raises(PodwireError, match=r"tool 1\.0\.0: the download has the hash sha512-"):
        npm.fetch(NAME)
    assert not files(tmp_path)


@pytest.mark.parametrize(
    ("path", "kind"), [("package/../../up", tarfile.REGTYPE), ("package/link", tarfile.SYMTYPE)]
)
def test_only_files_inside_the_package_are_unpacked(
    registry: Registry, tmp_path: Path, path: str, kind: bytes
) -> None:
    registry.publish(path, kind)
    with pytest.raises(PodwireError, match="is not a file inside the package"):
        npm.fetch(NAME)
    assert not files(tmp_path)


def test_the_download_has_a_size_limit(registry: Registry, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(download, "MAX_DOWNLOAD_BYTES", len(registry.data) - 1)
    with pytest.raises(PodwireError, match="the response is larger than"):
        npm.fetch(NAME)


def test_the_proxy_of_the_environment_is_used(
    registry: Registry, monkeypatch: pytest.MonkeyPatch
) -> None:
    with serving(monkeypatch) as proxy:
        monkeypatch.setenv("http_proxy", f"http://{proxy.address}")
        npm.fetch(NAME)
    assert proxy.requests == [(f"http://{registry.address}{ARCHIVE_PATH}", None)]


@pytest.mark.usefixtures("registry")
def test_the_password_of_an_invalid_proxy_is_not_shown(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("http_proxy", "http:/me:hunter2@127.0.0.1")
    with pytest.raises(PodwireError, match="the proxy's URL is not valid") as raised:
        npm.fetch(NAME)
    assert "hunter2" not in str(raised.value)


@pytest.mark.usefixtures("registry")
@pytest.mark.parametrize(("is_listening", "reason"), [(False, "refused"), (True, "timed out")])
def test_an_unreachable_registry_is_reported(
    monkeypatch: pytest.MonkeyPatch, is_listening: bool, reason: str
) -> None:
    with socket.socket() as silent:
        silent.bind(("127.0.0.1", 0))
        if is_listening:
            silent.listen()
            monkeypatch.setattr(download, "TIMEOUT_S", 0.01)
        monkeypatch.setattr(download, "REGISTRY", f"http://127.0.0.1:{silent.getsockname()[1]}")
        with pytest.raises(PodwireError, match=f"{reason}; to use a mirror, install npm"):
            npm.fetch(NAME)


def test_the_error_names_where_to_save_the_archive(registry: Registry) -> None:
    registry.status = 404
    with pytest.raises(PodwireError, match="Not Found") as raised:
        npm.fetch(NAME)
    ((url, archive),) = re.findall(r"save (\S+) as (.+)\.$", str(raised.value))
    assert url == f"http://{registry.address}{ARCHIVE_PATH}"
    Path(archive).parent.mkdir(parents=True)
    Path(archive).write_bytes(registry.data)
    assert (npm.fetch(NAME) / "lib/tool.js").read_text() == "code"


DAMAGES: dict[str, Callable[[Path], object]] = {
    "truncated": lambda file: file.write_text(""),
    "changed": lambda file: file.write_text("c0de"),
    "missing": Path.unlink,
    "renamed": lambda file: file.rename(file.with_name("other.js")),
    "a directory": lambda file: (file.unlink(), file.mkdir()),
    "no directory": lambda file: (shutil.rmtree(file.parents[1]), file.parents[1].touch()),
}


@pytest.mark.parametrize("damage", DAMAGES)
@pytest.mark.parametrize("is_archive_intact", [True, False])
def test_a_damaged_cache_is_repaired(
    registry: Registry, damage: str, is_archive_intact: bool
) -> None:
    DAMAGES[damage](npm.fetch(NAME) / "lib/tool.js")
    if not is_archive_intact:
        (npm.cache_directory() / "tool-1.0.0.tgz").write_bytes(registry.data[:-1])
    assert (npm.fetch(NAME) / "lib/tool.js").read_text() == "code"
    assert len(registry.requests) == (1 if is_archive_intact else 2)
    assert sorted(os.listdir(npm.cache_directory())) == ["tool-1.0.0", "tool-1.0.0.tgz"]


def test_a_cache_without_archives_is_verified_offline(
    registry: Registry, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    package = npm.fetch(NAME)
    pin = npm.PINS[NAME]._replace(unpacked=npm.directory_digest(package))
    monkeypatch.setitem(npm.PINS, NAME, pin)
    (npm.cache_directory() / "tool-1.0.0.tgz").unlink()
    (package / ".DS_Store").touch()
    registry.status = 503
    assert npm.fetch(NAME) == package
    (package / "lib/tool.js").write_text("c0de")
    with pytest.raises(PodwireError, match="so does the repair of its cache"):
        npm.fetch(NAME)
    assert f"{package} is damaged" in capsys.readouterr().err


def test_a_checked_file_with_any_damage_is_a_cache_miss(tmp_path: Path) -> None:
    checked_file.write(path := tmp_path / "file", b"content")
    assert checked_file.read(path) == b"content"
    data = path.read_bytes()
    for at in range(len(data)):
        for damaged in (data[:at], data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :]):
            path.write_bytes(damaged)
            assert checked_file.read(path) == b""
