"""Downloads of pinned packages, from a registry on loopback."""

from __future__ import annotations

import base64
import hashlib
import http.server
import io
import socket
import tarfile
import threading
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.learn.site import npm

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

NAME = "@scope/tool"
URL_PATH = "/mirror/@scope/tool/-/tool-1.0.0.tgz"


class Handler(http.server.BaseHTTPRequestHandler):
    server: Registry

    def do_GET(self) -> None:
        self.server.requests.append((self.path, self.headers["Authorization"]))
        self.send_response(200 if self.server.data else 404)
        self.end_headers()
        self.wfile.write(self.server.data)

    def log_message(self, *_: object) -> None:
        pass


class Registry(http.server.HTTPServer):
    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.monkeypatch = monkeypatch
        self.address = f"127.0.0.1:{self.server_port}"
        self.requests: list[tuple[str, str | None]] = []
        self.publish("package/lib/tool.js")

    def publish(self, path: str, kind: bytes = tarfile.REGTYPE) -> None:
        """Serve and pin an archive with one member."""
        member, buffer = tarfile.TarInfo(path), io.BytesIO()
        member.type, member.size, member.linkname = kind, 4, "elsewhere"
        with tarfile.open(fileobj=buffer, mode="w:gz") as archive:
            archive.addfile(member, io.BytesIO(b"code"))
        self.data = buffer.getvalue()
        digest = base64.b64encode(hashlib.sha512(self.data).digest()).decode()
        self.monkeypatch.setitem(npm.PINS, NAME, npm.Pin("1.0.0", f"sha512-{digest}"))


@pytest.fixture
def registry(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Registry]:
    with Registry(monkeypatch) as server:
        monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
        monkeypatch.setenv("no_proxy", "*")
        monkeypatch.delenv("npm_config_registry", raising=False)
        monkeypatch.setenv("NPM_CONFIG_REGISTRY", f"http://{server.address}/mirror/")
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield server
        server.shutdown()
        thread.join()


def files(directory: Path) -> list[Path]:
    return [path for path in directory.rglob("*") if not path.is_dir()]


def test_a_package_is_downloaded_once(registry: Registry) -> None:
    assert (npm.fetch(NAME) / "lib/tool.js").read_text() == "code"
    assert npm.fetch(NAME).is_dir()
    assert registry.requests == [(URL_PATH, None)]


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
    monkeypatch.setattr(npm, "MAX_DOWNLOAD_BYTES", len(registry.data) - 1)
    with pytest.raises(PodwireError, match="the response is larger than"):
        npm.fetch(NAME)


def test_a_password_is_sent_but_not_shown(
    registry: Registry, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("npm_config_registry", f"http://me:s%40cret@{registry.address}/mirror")
    registry.data = b""
    with pytest.raises(PodwireError, match=f"from http://{registry.address}{URL_PATH}: Not Found"):
        npm.fetch(NAME)
    assert registry.requests == [(URL_PATH, f"Basic {base64.b64encode(b'me:s@cret').decode()}")]


@pytest.mark.usefixtures("registry")
def test_an_unreachable_registry_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        monkeypatch.setenv("NPM_CONFIG_REGISTRY", f"http://127.0.0.1:{closed.getsockname()[1]}")
        with pytest.raises(PodwireError, match="refused; the first export needs the network"):
            npm.fetch(NAME)


@pytest.mark.usefixtures("registry")
def test_a_registry_must_be_a_web_server(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("NPM_CONFIG_REGISTRY", tmp_path.as_uri())
    with pytest.raises(PodwireError, match="its URL must start with https://"):
        npm.fetch(NAME)
