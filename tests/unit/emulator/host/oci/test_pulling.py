"""Images from registries on the host."""

from __future__ import annotations

import base64
import datetime
import json
import os
import shutil
import subprocess
from typing import TYPE_CHECKING, Any

import pytest

from podwire.cli.main import main
from podwire.cluster.state.authority import Authority
from podwire.emulator.host.oci.core import registries
from podwire.emulator.host.oci.core.documents import ImageError
from podwire.emulator.host.oci.core.references import Reference
from podwire.emulator.host.oci.pulling import NotFoundError, pull
from podwire.emulator.host.oci.store import ImageStore
from tests.support.programs.image_archives import entry, image, pack
from tests.support.programs.image_registry import TOKEN, serve_images

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.emulator.host.oci.core.records import StoredImage
    from tests.support.programs.image_registry import Registry

IMAGE = image((pack((entry("a", b"1"),)), pack((entry("b", b"2"),))), {"Cmd": ["/a"]})


@pytest.fixture(autouse=True)
def _own_logins(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("DOCKER_CONFIG", "HOME", "XDG_RUNTIME_DIR", "XDG_CONFIG_HOME"):
        monkeypatch.setenv(name, str(tmp_path))
    monkeypatch.setattr(registries, "RETRY", registries.RETRY._replace(initial_s=0.0))


async def test_an_image_is_pulled_once(tmp_path: Path) -> None:
    store = ImageStore(tmp_path / "store")
    with serve_images() as registry:
        registry.images["shop:1"] = registry.images["shop:2"] = IMAGE
        first = await pull(store, Reference.parse(f"{registry.host}/shop:1"), tmp_path)
        assert (store.layer(first.config.layers[1]) / "b").read_text() == "2"
        registry.asked.clear()
        await pull(store, Reference.parse(f"{registry.host}/shop:2"), tmp_path)
        assert registry.asked == ["/v2/shop/manifests/2", f"/v2/shop/blobs/{IMAGE.config}"]
        exact = Reference.parse(f"{registry.host}/shop@{IMAGE.manifest}")
        assert store.find(exact) is not None
        assert (await pull(store, exact, tmp_path)).reference == exact
        with pytest.raises(
            NotFoundError, match=r'resolve reference "127.0.0.1:\d+/shop:3".*not found'
        ):
            await pull(store, Reference.parse(f"{registry.host}/shop:3"), tmp_path)
    assert sorted(each.name for each in store.folder.iterdir()) == [
        "layers",
        "lock",
        "names",
        "new",
    ]


async def test_damage_is_found(tmp_path: Path) -> None:
    store = ImageStore(tmp_path / "store")
    blobs = {name: data + b" " for name, data in IMAGE.blobs.items()}
    with serve_images() as registry:
        registry.images["shop:1"] = IMAGE._replace(
            blobs={**blobs, IMAGE.config: IMAGE.blobs[IMAGE.config]}
        )
        with pytest.raises(ImageError, match="damaged"):
            await pull(store, Reference.parse(f"{registry.host}/shop:1"), tmp_path)
    assert store.images() == []


async def test_the_users_login_is_shown_to_a_mirror(tmp_path: Path) -> None:
    store = ImageStore(tmp_path / "store")
    reference = Reference.parse("registry.invalid/shop:1")
    folder = tmp_path / "certs.d" / "registry.invalid"
    folder.mkdir(parents=True)
    with serve_images("me:secret") as registry:
        registry.images["shop:1"] = IMAGE
        (folder / "hosts.toml").write_text(f'server = "http://{registry.host}"')
        with pytest.raises(ImageError, match="pull access denied"):
            await pull(store, reference, tmp_path)
        auth = base64.b64encode(b"me:secret").decode()
        (tmp_path / "config.json").write_text(
            json.dumps({"auths": {"registry.invalid": {"auth": auth}}})
        )
        assert await pull(store, reference, tmp_path) == store.find(reference)


async def test_the_logins_of_a_pod_are_tried_first(tmp_path: Path) -> None:
    def auth(word: str) -> str:
        return base64.b64encode(word.encode()).decode()

    store = ImageStore(tmp_path / "store")
    with serve_images("me:secret") as registry:
        registry.images["shop:1"] = IMAGE
        reference = Reference.parse(f"{registry.host}/shop:1")
        old = json.dumps({registry.host: {"auth": auth("me:before")}})
        wrong = json.dumps({"auths": {"elsewhere": {"auth": auth("me:secret")}}})
        with pytest.raises(ImageError, match="pull access denied"):
            await pull(store, reference, tmp_path, [old, wrong, "{}", "no JSON"])
        right = {"auths": {registry.host: {"username": "me", "password": "secret"}}}
        found = await pull(store, reference, tmp_path, [old, json.dumps(right)])
        assert found == store.find(reference)


async def test_a_custom_certificate_authority_is_trusted_if_configured(tmp_path: Path) -> None:
    store = ImageStore(tmp_path / "store")
    authority = Authority(tmp_path / "pki", datetime.datetime.now(datetime.UTC))
    certificate = authority.issue("registry", "registry", names=["127.0.0.1"])
    folder = tmp_path / "certs.d" / "registry.invalid"
    folder.mkdir(parents=True)
    with serve_images(certificate=(certificate.cert, certificate.key)) as registry:
        registry.images["shop:1"] = IMAGE
        server = f'server = "https://{registry.host}"\n'
        (folder / "hosts.toml").write_text(server)
        reference = Reference.parse("registry.invalid/shop:1")
        with pytest.raises(ImageError, match="certificate"):
            await pull(store, reference, tmp_path)
        (folder / "hosts.toml").write_text(f'{server}ca = "{authority.ca.cert}"\n')
        assert await pull(store, reference, tmp_path) == store.find(reference)
        shutil.copy(authority.ca.cert, folder / "ca.crt")
        (folder / "hosts.toml").write_text(f'{server}ca = ["ca.crt"]\n')
        assert await pull(store, reference, tmp_path) == store.find(reference)
        # On loopback the scheme needs no configuration.
        assert await pull(store, Reference.parse(f"{registry.host}/shop:1"), tmp_path)


def test_the_command_line_pulls(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    with serve_images() as registry:
        registry.images["shop:1"] = IMAGE
        assert main(["images", "pull", f"{registry.host}/shop:1"]) == 0
        assert main(["images", "pull", f"{registry.host}/shop:2"]) == 2
    said = capsys.readouterr()
    assert f"Pulled image: {registry.host}/shop:1\n" in said.out
    assert "not found" in said.err


LAYER = json.loads(IMAGE.blobs[IMAGE.manifest])["layers"][0]["digest"]
LOGIN = {"username": "me", "password": "secret"}


async def pull_shop(registry: Registry, home: Path, *logins: object) -> StoredImage:
    registry.images["shop:1"] = IMAGE
    reference = Reference.parse(f"{registry.host}/shop:1")
    return await pull(ImageStore(home / "store"), reference, home, [*map(json.dumps, logins)])


def configure(home: Path, directory: str, text: str) -> None:
    (home / "certs.d" / directory).mkdir(parents=True)
    (home / "certs.d" / directory / "hosts.toml").write_text(text)


def send_part(request: Any, status: int, data: bytes, length: int | None, **headers: str) -> bool:
    """Send a response and close the connection, possibly before the declared length."""
    request.send_response(status)
    for name, value in {**headers, **({"Content-Length": length} if length else {})}.items():
        request.send_header(name.replace("_", "-"), value)
    request.end_headers()
    request.wfile.write(data)
    request.close_connection = True
    return True


async def test_a_token_in_several_segments_is_read_whole(tmp_path: Path) -> None:
    # Larger than any one read from a socket, so that no pause is needed.
    body = json.dumps({"padding": "x" * 1_000_000, "access_token": TOKEN}).encode()
    with serve_images("me:secret") as registry:
        registry.intercept = lambda r: "/token" in r.path and send_part(r, 200, body, len(body))
        assert await pull_shop(registry, tmp_path)


@pytest.mark.parametrize("fault", [408, 429, 500, 503, "hang up", "cut"])
async def test_each_request_survives_a_transient_failure(fault: int | str, tmp_path: Path) -> None:
    def fail(request: Any) -> bool:
        if registry.asked.count(request.path) > 2:
            return False
        request.close_connection = True
        if fault == "cut":
            return send_part(request, 200, b"{", 100)
        return fault == "hang up" or send_part(request, int(fault), b"", None)

    with serve_images("me:secret") as registry:
        registry.intercept = fail
        assert await pull_shop(registry, tmp_path, {registry.host: LOGIN})


async def test_a_persistent_rate_limit_is_reported_with_the_registry_message(
    tmp_path: Path,
) -> None:
    body = b'{"errors": [{"code": "TOOMANYREQUESTS", "message": "slow down"}]}'
    with serve_images() as registry:
        registry.intercept = lambda request: send_part(request, 429, body, len(body))
        with pytest.raises(ImageError, match=r"429 .*slow down"):
            await pull_shop(registry, tmp_path)
    assert len(registry.asked) == registries.MAX_ATTEMPTS


async def test_an_interrupted_download_resumes_at_its_offset(tmp_path: Path) -> None:
    data, starts = IMAGE.blobs[LAYER], []

    def trickle(request: Any) -> bool:
        if LAYER not in request.path:
            return False
        starts.append(start := int(request.headers.get("Range", "bytes=0-")[6:-1]))
        span = f"bytes {start}-{len(data) - 1}/{len(data)}"
        return send_part(request, 206, data[start : start + 16], None, Content_Range=span)

    with serve_images() as registry:
        registry.intercept = trickle
        assert await pull_shop(registry, tmp_path)
    assert starts == [*range(0, len(data), 16)]


async def test_a_download_stops_at_the_declared_size(tmp_path: Path) -> None:
    body = IMAGE.blobs[LAYER] + bytes(1000)
    with serve_images() as registry:
        registry.intercept = lambda r: LAYER in r.path and send_part(r, 200, body, 10**12)
        with pytest.raises(ImageError, match="exceeds its declared size"):
            await pull_shop(registry, tmp_path)


async def test_a_signed_redirect_is_followed_unchanged_and_without_credentials(
    tmp_path: Path,
) -> None:
    signed = "/a%2Fb%7e//c?sig=x%2By%3D%2f&t=1%3A2+3~"
    data = IMAGE.blobs[LAYER]
    with serve_images("me:secret") as registry, serve_images() as storage:
        configure(tmp_path, "_default", '[header]\nx-key = "private"')
        location = f"http://{storage.host}{signed}"
        registry.intercept = lambda request: (
            LAYER in request.path and send_part(request, 307, b"", None, Location=location)
        )

        def store(request: Any) -> bool:
            if request.path.startswith("/token") or "Authorization" in request.headers:
                body = data if request.path == signed else b'{"token": "anonymous"}'
                return send_part(request, 200, body, len(body))
            realm = f"Bearer realm=http://{storage.host}/token"
            return send_part(request, 401, b"", None, WWW_Authenticate=realm)

        storage.intercept = store
        assert await pull_shop(registry, tmp_path, {registry.host: LOGIN, storage.host: LOGIN})
    assert storage.asked == [signed, "/token?scope=repository%3Ashop%3Apull", signed]
    assert [each.get("Authorization") for each in storage.headers] == [
        *(None, None, "Bearer anonymous")
    ]
    assert not any("x-key" in each for each in storage.headers)
    assert all(each["x-key"] == "private" for each in registry.headers)


async def test_netrc_is_not_used(tmp_path: Path) -> None:
    (tmp_path / ".netrc").write_text("default login anonymous password private\n")
    with serve_images("me:secret") as registry:
        assert await pull_shop(registry, tmp_path, {f"https://{registry.host}/v1/": LOGIN})
    assert "Authorization" not in registry.headers[0]


async def test_an_identity_token_is_exchanged(tmp_path: Path) -> None:
    def exchange(request: Any) -> bool:
        if request.command != "POST":
            return False
        form = request.rfile.read(int(request.headers["Content-Length"]))
        body = json.dumps({"access_token": TOKEN if b"refresh_token=mine" in form else "no"})
        return send_part(request, 200, body.encode(), len(body))

    with serve_images("me:secret") as registry:
        registry.intercept = exchange
        assert await pull_shop(registry, tmp_path, {registry.host: {"identitytoken": "mine"}})


async def test_only_the_users_own_file_names_a_credential_helper(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    calls = []

    def run(words: list[str], **options: Any) -> Any:
        calls.append((*words, options["input"]))
        if words[0] != "docker-credential-mine":
            raise FileNotFoundError(2, os.strerror(2))
        return subprocess.CompletedProcess(words, 0, '{"Username": "me", "Secret": "secret"}', "")

    monkeypatch.setattr(subprocess, "run", run)
    with serve_images("me:secret") as registry:
        config = {"credsStore": "gone", "credHelpers": {registry.host: "mine"}}
        with pytest.raises(ImageError, match="pull access denied"):
            await pull_shop(registry, tmp_path, config)
        assert calls == []
        (tmp_path / "config.json").write_text(json.dumps(config))
        assert await pull_shop(registry, tmp_path)
        assert calls == [("docker-credential-mine", "get", registry.host)]
        (tmp_path / "config.json").write_text('{"credsStore": "gone"}')
        with pytest.raises(ImageError, match=r"access denied.*docker-credential-gone: No such"):
            await pull_shop(registry, tmp_path)


async def test_mirrors_are_asked_in_order_for_what_they_may_serve(tmp_path: Path) -> None:
    with serve_images() as registry, serve_images() as mirror, serve_images() as down:
        mirror.images["shop:1"] = IMAGE
        down.intercept = lambda request: send_part(request, 503, b"", None)
        text = f'[host."http://{down.host}"]\n[host."http://{mirror.host}/v2/"]\n'
        configure(tmp_path, f"{registry.host.replace(':', '_')}_", f'{text}capabilities = ["pull"]')
        assert await pull_shop(registry, tmp_path)
    assert registry.asked == ["/v2/shop/manifests/1"]
    assert f"/v2/shop/blobs/{LAYER}?ns={registry.host.replace(':', '%3A')}" in mirror.asked
    assert (len(mirror.asked), len(down.asked)) == (3, 4)


async def test_a_pull_by_tag_and_digest_leaves_the_tag_alone(tmp_path: Path) -> None:
    store, other = ImageStore(tmp_path / "store"), image((pack(()),), {})
    with serve_images() as registry:
        tagged = await pull_shop(registry, tmp_path)
        registry.images["shop:2"] = other
        pinned = Reference.parse(f"{registry.host}/shop:1@{other.manifest}")
        assert await pull(store, pinned, tmp_path) == store.find(pinned)
    assert store.find(tagged.reference) == tagged
    assert store.remove(pinned)
    assert store.images() == [tagged]
