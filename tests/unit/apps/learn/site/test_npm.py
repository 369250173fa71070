"""Downloads of pinned packages and their cache, with registries and proxies on loopback."""

from __future__ import annotations

import base64
import contextlib
import hashlib
import http.server
import io
import json
import os
import shutil
import socket
import ssl
import tarfile
import threading
from datetime import UTC, datetime
from ipaddress import IPv4Address
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from podwire.apps.learn.site import checked_file, download, npm
from podwire.emulator.base.errors import PodwireError
from tests.support.guide_sections import listing

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

NAME = "@scope/tool"
URL_PATH = "/mirror/@scope/tool/-/tool-1.0.0.tgz"


class Handler(http.server.BaseHTTPRequestHandler):
    server: Registry

    def do_GET(self) -> None:
        self.server.requests.append((self.path, self.headers["Authorization"]))
        self.server.proxy_credentials = self.headers["Proxy-Authorization"]
        data = self.server.data
        step = self.server.script.pop(0) if self.server.script else (200 if data else 404)
        if step == "close":
            return
        if isinstance(step, int):
            self.send_response(step)
        elif step == "truncate":
            self.send_response(200)
        else:
            self.send_response(302)
            self.send_header("Location", step)
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        with contextlib.suppress(OSError):  # the client does not read the body of an error
            self.wfile.write(data[:10] if step == "truncate" else data)

    def do_CONNECT(self) -> None:
        """Be the proxy, and then the registry at the other end of its tunnel."""
        self.server.requests.append((self.path, self.headers["Authorization"]))
        self.send_response(200)
        self.end_headers()
        with (
            contextlib.suppress(OSError),  # the client does not trust the certificate
            self.server.tls.wrap_socket(self.connection, server_side=True) as tunnel,
        ):
            Handler(tunnel, self.client_address, self.server)

    def log_message(self, *_: object) -> None:
        pass


class Registry(http.server.HTTPServer):
    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.monkeypatch = monkeypatch
        self.address = f"127.0.0.1:{self.server_port}"
        self.requests: list[tuple[str, str | None]] = []
        # The next responses: a status, "close", "truncate", or the target of a redirect.
        self.script: list[int | str] = []
        self.proxy_credentials: str | None = None
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.publish("package/lib/tool.js")

    def publish(self, path: str, kind: bytes = tarfile.REGTYPE) -> None:
        """Serve and pin an archive with one member."""
        member, buffer = tarfile.TarInfo(path), io.BytesIO()
        member.type, member.size, member.linkname = kind, 4, "elsewhere"
        with tarfile.open(fileobj=buffer, mode="w") as archive:
            archive.addfile(member, io.BytesIO(b"code"))
        self.data = buffer.getvalue()
        digest = base64.b64encode(hashlib.sha512(self.data).digest()).decode()
        self.monkeypatch.setitem(npm.PINS, NAME, npm.Pin("1.0.0", f"sha512-{digest}"))


@contextlib.contextmanager
def serving(monkeypatch: pytest.MonkeyPatch) -> Iterator[Registry]:
    with Registry(monkeypatch) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()


@pytest.fixture
def pauses(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    found: list[float] = []
    monkeypatch.setattr(download, "time", SimpleNamespace(sleep=found.append))
    return found


@pytest.fixture
def registry(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, pauses: list[float]
) -> Iterator[Registry]:
    for name in [*os.environ]:
        if name.lower().startswith("npm_config_") or name.lower().endswith("_proxy"):
            monkeypatch.delenv(name)
    for name in ("XDG_CACHE_HOME", "HOME", "PREFIX", "PATH"):
        monkeypatch.setenv(name, str(tmp_path))
    monkeypatch.chdir(tmp_path)
    with serving(monkeypatch) as server:
        monkeypatch.setenv("NPM_CONFIG_REGISTRY", f"http://{server.address}/mirror/")
        yield server


def configure(*lines: str) -> None:
    Path(".npmrc").write_text("\n".join(lines))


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
    monkeypatch.setattr(download, "MAX_DOWNLOAD_BYTES", len(registry.data) - 1)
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
def test_an_unreachable_registry_is_reported(
    monkeypatch: pytest.MonkeyPatch, pauses: list[float]
) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        monkeypatch.setenv("NPM_CONFIG_REGISTRY", f"http://127.0.0.1:{closed.getsockname()[1]}")
        with pytest.raises(PodwireError, match="refused; the first export needs the network"):
            npm.fetch(NAME)
    assert pauses == [10, 60]


@pytest.mark.usefixtures("registry")
def test_a_registry_must_be_a_web_server(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("NPM_CONFIG_REGISTRY", tmp_path.as_uri())
    with pytest.raises(PodwireError, match="its URL must start with https://"):
        npm.fetch(NAME)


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
    configure("offline")
    assert npm.fetch(NAME) == package
    (package / "lib/tool.js").write_text("c0de")
    with pytest.raises(PodwireError, match=r"\.npmrc:1 sets offline; turn it off"):
        npm.fetch(NAME)
    assert f"{package} is damaged" in capsys.readouterr().err
    assert len(registry.requests) == 1


def test_a_checked_file_with_any_damage_is_a_cache_miss(tmp_path: Path) -> None:
    checked_file.write(path := tmp_path / "file", b"content")
    assert checked_file.read(path) == b"content"
    data = path.read_bytes()
    for at in range(len(data)):
        for damaged in (data[:at], data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :]):
            path.write_bytes(damaged)
            assert checked_file.read(path) == b""


@pytest.mark.parametrize("failure", [408, 429, 500, 503, "close", "truncate"])
def test_a_temporary_failure_is_retried(
    registry: Registry, pauses: list[float], failure: int | str
) -> None:
    registry.script = [failure, failure]
    assert npm.fetch(NAME).is_dir()
    assert pauses == [10, 60]


@pytest.mark.parametrize(("status", "expected"), [(503, [0.1, 0.2, 0.3]), (404, []), (401, [])])
def test_retries_follow_the_settings(
    registry: Registry, pauses: list[float], status: int, expected: list[float]
) -> None:
    configure(
        *("fetch-retries=3", "fetch-retry-factor=2"),
        *("fetch-retry-mintimeout=100", "fetch-retry-maxtimeout=300"),
    )
    registry.script = [status] * 4
    with pytest.raises(PodwireError, match=rf"\({status}\)"):
        npm.fetch(NAME)
    assert pauses == expected


@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        ("//HOST/mirror/:_authToken=${SECRET}", "Bearer hunter2"),
        ("//HOST/:_authToken=short //HOST/mirror:_auth=bWU6cHc=", "Basic bWU6cHc="),
        ("//HOST/:username=me //HOST/:_password=cHc=", "Basic bWU6cHc="),
        ("//HOST/mirr:_authToken=a //HOST/other/:_authToken=b //127.0.0.1/:_authToken=c", None),
        ("_authToken=unscoped //HOST/:_authToken=${NOT_SET}", None),
    ],
)
def test_credentials_go_only_to_their_registry(
    registry: Registry, monkeypatch: pytest.MonkeyPatch, lines: str, expected: str | None
) -> None:
    monkeypatch.setenv("SECRET", "hunter2")
    configure(*lines.replace("HOST", registry.address).split())
    with serving(monkeypatch) as other:
        registry.script = ["/moved", f"http://{other.address}/file?signature=1"]
        npm.fetch(NAME)
    assert registry.requests == [(URL_PATH, expected), ("/moved", expected)]
    assert other.requests == [("/file?signature=1", None)]


def test_a_scope_has_its_own_registry(registry: Registry) -> None:
    configure(*(f"@{x}:registry=http://{registry.address}/{x}" for x in ("scope", "other")))
    npm.fetch(NAME)
    assert registry.requests == [(URL_PATH.replace("mirror", "scope"), None)]


@pytest.mark.parametrize(
    "line",
    [
        "//HOST/:_authToken=hunter2",
        r'//HOST/:_authToken="hunter2\nmore"',
        "@scope:registry=http://HOST/${SECRET}/",
        "@scope:registry=http://me:hunter2@HOST/",
        "@scope:registry=http://me:hunter2/x@HOST/",
        "proxy=socks5://me:hunter2@HOST",
    ],
)
def test_no_message_shows_a_secret(
    registry: Registry, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture, line: str
) -> None:
    monkeypatch.setenv("SECRET", "hunter2")
    configure(line.replace("HOST", registry.address))
    registry.script = [503, "/?token=hunter2", 401]
    with pytest.raises(PodwireError) as raised:
        npm.fetch(NAME)
    assert "hunter2" not in f"{raised.value}{capsys.readouterr()}"


@pytest.mark.usefixtures("registry")
@pytest.mark.parametrize("key", ["_auth", "local-address", "fetch-retries", "cert"])
def test_a_setting_without_effect_warns(capsys: pytest.CaptureFixture[str], key: str) -> None:
    configure("", f"{key}=x")
    npm.fetch(NAME)
    assert f".npmrc:2: {key} is ignored: " in capsys.readouterr().err


@pytest.mark.parametrize("is_bypassed", [False, True])
def test_the_proxy_is_used(
    registry: Registry, monkeypatch: pytest.MonkeyPatch, is_bypassed: bool
) -> None:
    with serving(monkeypatch) as proxy:
        configure(f"proxy=http://me:pw@{proxy.address}", "noproxy=a.test,127.0.0.1" * is_bypassed)
        npm.fetch(NAME)
    if is_bypassed:
        assert (proxy.requests, registry.proxy_credentials) == ([], None)
    else:
        assert proxy.requests == [(f"http://{registry.address}{URL_PATH}", None)]
        assert proxy.proxy_credentials == "Basic bWU6cHc="


def write_certificate(path: Path) -> None:
    """Write a self-signed certificate for 127.0.0.1, followed by its key."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name.from_rfc4514_string("CN=registry")
    validity = datetime(2020, 1, 1, tzinfo=UTC), datetime(2099, 1, 1, tzinfo=UTC)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, *validity)
    address = x509.SubjectAlternativeName([x509.IPAddress(IPv4Address("127.0.0.1"))])
    certificate = builder.add_extension(address, critical=False).sign(key, hashes.SHA256())
    private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    path.write_bytes(certificate.public_bytes(Encoding.PEM) + private)


@pytest.mark.parametrize("trust", ["cafile=~/tls.pem", "ca[]=PEM", "strict-ssl=false", ""])
def test_tls_through_a_proxy(
    registry: Registry, tmp_path: Path, pauses: list[float], trust: str
) -> None:
    write_certificate(pem := tmp_path / "tls.pem")
    registry.tls.load_cert_chain(pem)
    registry.tls.load_verify_locations(pem)
    registry.tls.verify_mode = ssl.CERT_REQUIRED
    host = registry.address
    configure(
        *(f"@scope:registry=https://{host}/mirror", f"https-proxy=http://{host}"),
        *(f"//{host}/:_authToken=t", f"//{host}/:certfile={pem}", f"//{host}/:keyfile={pem}"),
        trust.replace("PEM", json.dumps(pem.read_text().partition("-----BEGIN PRIVATE")[0])),
    )
    if trust:
        npm.fetch(NAME)
        assert registry.requests == [(host, None), (URL_PATH, "Bearer t")]
    else:
        with pytest.raises(PodwireError, match="certificate verify failed"):
            npm.fetch(NAME)
    assert pauses == []


def test_the_documented_mirror_gets_the_token(
    registry: Registry, monkeypatch: pytest.MonkeyPatch
) -> None:
    # The fixture's variable would take precedence over the file.
    monkeypatch.delenv("NPM_CONFIG_REGISTRY")
    monkeypatch.setenv("NPM_TOKEN", "hunter2")
    settings = listing("ini", "browser").replace("https:", "http:")
    settings = settings.replace("mirror.example.com/npm", f"{registry.address}/mirror")
    assert settings.startswith(f"registry=http://{registry.address}/")
    configure(settings)
    npm.fetch(NAME)
    assert registry.requests == [(URL_PATH, "Bearer hunter2")]
