"""Debian's docker-registry on a port of the host, as a real peer; otherwise our stub."""

from __future__ import annotations

import contextlib
import functools
import json
import os
import re
import shutil
import subprocess
import tempfile
import urllib.request
from base64 import b64encode
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol

import bcrypt

from tests.support.bgp.bgp_peers import peers_folder
from tests.support.harness import wait_for
from tests.support.programs.image_archives import INDEX_TYPE, MANIFEST_TYPE, digest
from tests.support.programs.image_registry import serve_images

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from tests.support.programs.image_archives import Made

NO_REGISTRY = "no docker-registry: install it or set PODWIRE_TEST_BGP to unpacked packages"
LISTENING = re.compile(r"listening on (127\.0\.0\.1:\d+)")


class AnyRegistry(Protocol):
    """What tests do with a registry."""

    host: str

    def push(self, name: str, made: Made) -> None:
        """Give it an image."""


class DockerRegistry:
    """A running docker-registry, whose files are in ``folder``."""

    def __init__(self, host: str, folder: Path, login: str) -> None:
        self.host = host
        self.folder = folder
        token = b64encode(login.encode()).decode()
        self._headers = {"Authorization": f"Basic {token}"} if login else {}

    def push(self, name: str, made: Made) -> None:
        """Upload an image as ``docker push`` does."""
        repository, _, tag = name.partition(":")
        for key, data in made.blobs.items():
            if key != made.manifest:
                self._push_blob(repository, key, data)
        self._put(f"{repository}/manifests/{tag}", made.blobs[made.manifest], MANIFEST_TYPE)

    def push_index(self, name: str, images: Sequence[Made]) -> None:
        """Upload an image for several platforms."""
        repository, _, tag = name.partition(":")
        listed = []
        for each in images:
            machine = json.loads(each.blobs[each.config])["architecture"]
            self.push(f"{repository}:{machine}", each)
            listed.append({
                "mediaType": MANIFEST_TYPE,
                "digest": each.manifest,
                "size": len(each.blobs[each.manifest]),
                "platform": {"os": "linux", "architecture": machine},
            })  # fmt: skip
        index = {"schemaVersion": 2, "mediaType": INDEX_TYPE, "manifests": listed}
        self._put(f"{repository}/manifests/{tag}", json.dumps(index).encode(), INDEX_TYPE)

    def blob_file(self, key: str) -> Path:
        """Where it keeps a blob."""
        (found,) = self.folder.glob(f"**/blobs/sha256/*/{key.removeprefix('sha256:')}/data")
        return found

    def _push_blob(self, repository: str, key: str, data: bytes) -> None:
        assert digest(data) == key
        started = self._ask("POST", f"http://{self.host}/v2/{repository}/blobs/uploads/")
        place = started.headers["Location"]
        self._ask("PUT", f"{place}&digest={key}", data, "application/octet-stream")

    def _put(self, path: str, data: bytes, kind: str) -> None:
        self._ask("PUT", f"http://{self.host}/v2/{path}", data, kind)

    def _ask(self, method: str, url: str, data: bytes = b"", kind: str = "") -> Any:
        headers = self._headers | ({"Content-Type": kind} if kind else {})
        request = urllib.request.Request(url, data, headers, method=method)
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as answer:
            return answer


@functools.cache
def installed_registry() -> str | None:
    """The path of docker-registry."""
    home = peers_folder()
    unpacked = "" if home is None else str(home / "docker-registry/usr/bin")
    return shutil.which("docker-registry", path=f"{os.environ['PATH']}:{unpacked}")


@contextlib.contextmanager
def serve_docker_registry(login: str = "") -> Iterator[DockerRegistry]:
    """Run the real registry during the block; ``login`` (``USER:PASSWORD``) enables auth."""
    program = installed_registry()
    assert program is not None, NO_REGISTRY
    with tempfile.TemporaryDirectory(prefix="pw-registry-") as name:
        folder = Path(name)
        config: dict[str, Any] = {
            "version": 0.1,
            "log": {"accesslog": {"disabled": True}},
            "storage": {"filesystem": {"rootdirectory": name}},
            "http": {"addr": "127.0.0.1:0"},
        }
        if login:
            user, _, password = login.partition(":")
            secret = bcrypt.hashpw(password.encode(), bcrypt.gensalt(4)).decode()
            (folder / "users").write_text(f"{user}:{secret}\n")
            config["auth"] = {"htpasswd": {"realm": "test", "path": f"{name}/users"}}
        (folder / "config.yml").write_text(json.dumps(config))
        log = folder / "log"
        with (
            log.open("w") as said,
            subprocess.Popen([program, "serve", f"{name}/config.yml"], stderr=said) as process,
        ):
            try:
                found = wait_for("the registry", lambda: LISTENING.search(log.read_text()))
                yield DockerRegistry(found[1], folder, login)
            finally:
                process.terminate()


@contextlib.contextmanager
def serve_any_registry(login: str = "") -> Iterator[AnyRegistry]:
    """The real one where it is installed, else the stub."""
    serve = serve_images if installed_registry() is None else serve_docker_registry
    with serve(login) as registry:
        yield registry
