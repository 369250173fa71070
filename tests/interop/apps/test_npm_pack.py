"""The export downloads with the real npm, which applies the user's settings."""

from __future__ import annotations

import shutil
import subprocess
import sys
from typing import TYPE_CHECKING

import pytest

from podwire.apps.learn.site import npm
from podwire.emulator.base.errors import PodwireError
from tests.support.guide_sections import listing
from tests.support.npm_registry import ARCHIVE_PATH, NAME, Registry, public_registry, serving
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

TOKEN = "hunter2"


@pytest.fixture
def mirror(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Registry]:
    """A mirror that is configured as the manual shows; the public registry must get no request."""
    if not shutil.which("npm"):
        pytest.skip("npm is not installed")
    with public_registry(tmp_path, monkeypatch) as public, serving(monkeypatch) as server:
        settings = listing("ini", "browser").replace("https:", "http:")
        settings = settings.replace("mirror.example.com", server.address)
        assert settings.startswith(f"registry={server.url}/")
        (tmp_path / ".npmrc").write_text(settings)
        monkeypatch.setenv("NPM_TOKEN", TOKEN)
        yield server
    assert not public.requests


def test_the_documented_mirror_gets_the_token(mirror: Registry) -> None:
    assert (npm.fetch(NAME) / "lib/tool.js").read_text() == "code"
    assert (ARCHIVE_PATH, f"Bearer {TOKEN}") in mirror.requests


def test_the_settings_of_the_current_project_apply(
    mirror: Registry, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (project := tmp_path / "project").mkdir()
    monkeypatch.chdir(project)
    with serving(monkeypatch) as own:
        (project / "package.json").write_text('{"scripts": {"prepack": "touch packed"}}')
        (project / ".npmrc").write_text(f"@scope:registry={own.url}/")
        npm.fetch(NAME)
    assert (ARCHIVE_PATH, None) in own.requests
    assert not mirror.requests
    assert sorted(path.name for path in project.iterdir()) == [".npmrc", "package.json"]


def test_a_failure_shows_the_message_of_npm_without_the_token(mirror: Registry) -> None:
    mirror.status = 401
    with pytest.raises(PodwireError, match=r"(?s)'npm pack .*' failed.*E401") as raised:
        npm.fetch(NAME)
    assert TOKEN not in str(raised.value)


def test_a_mirror_cannot_change_the_archive(mirror: Registry) -> None:
    mirror.data = mirror.data.replace(b"code", b"c0de")
    with pytest.raises(PodwireError, match="the download has the hash sha512-"):
        npm.fetch(NAME)


@pytest.mark.parametrize(
    ("script", "error"),
    [
        ("#!/bin/sh\necho no version is set >&2; exit 1", "npm's settings:\nno version is set\n"),
        ("#!/bin/sh\n", "saved no archive; use npm 8 or newer"),
        ("#!/missing/node\n", "No such file or directory; reinstall npm"),
    ],
)
def test_a_broken_npm_is_reported_and_not_bypassed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, script: str, error: str
) -> None:
    (tmp_path / "npm").write_text(script)
    (tmp_path / "npm").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    with public_registry(tmp_path, monkeypatch) as public, pytest.raises(PodwireError, match=error):
        npm.fetch(NAME)
    assert not public.requests


def test_the_download_needs_no_dependency() -> None:
    program = "from podwire.apps.learn.site import npm; npm.fetch"
    subprocess.run([sys.executable, "-S", "-c", program], cwd=ROOT, check=True)
