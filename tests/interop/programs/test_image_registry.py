"""Images from Debian's docker-registry."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire.emulator.host.oci.core.documents import ImageError
from podwire.emulator.host.oci.core.references import Reference
from podwire.emulator.host.oci.pulling import NotFoundError, pull
from podwire.emulator.host.oci.store import ImageStore
from tests.support.programs.docker_registry import (
    NO_REGISTRY,
    installed_registry,
    serve_docker_registry,
)
from tests.support.programs.image_archives import entry, image, pack

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.skipif(installed_registry() is None, reason=NO_REGISTRY)

LAYER = pack((entry("a", b"1"),))
IMAGE = image((LAYER, pack((entry("b", b"2"),))), {"Cmd": ["/a"]})


@pytest.fixture(autouse=True)
def _own_logins(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))


async def test_images_are_pulled_by_tag_and_digest_for_this_platform(tmp_path: Path) -> None:
    store = ImageStore(tmp_path / "store")
    with serve_docker_registry() as registry:
        registry.push_index("team/shop:1", (image((LAYER,), {}, "riscv64"), IMAGE))
        registry.push_index("team/shop:far", (image((LAYER,), {}, "riscv64"),))
        shop = f"{registry.host}/team/shop"
        found = await pull(store, Reference.parse(f"{shop}:1"), tmp_path)
        assert (store.layer(found.config.layers[1]) / "b").read_text() == "2"
        exact = Reference.parse(f"{shop}@{IMAGE.manifest}")
        assert (await pull(store, exact, tmp_path)).config == found.config
        with pytest.raises(ImageError, match=r"no match for platform .*linux/riscv64"):
            await pull(store, Reference.parse(f"{shop}:far"), tmp_path)
        with pytest.raises(NotFoundError, match="not found"):
            await pull(store, Reference.parse(f"{shop}:2"), tmp_path)


async def test_a_login_opens_it(tmp_path: Path) -> None:
    store = ImageStore(tmp_path / "store")
    with serve_docker_registry("me:secret") as registry:
        registry.push("shop:1", IMAGE)
        shop = Reference.parse(f"{registry.host}/shop:1")
        with pytest.raises(ImageError, match="may require authorization"):
            await pull(store, shop, tmp_path)
        login = f'{{"{registry.host}": {{"username": "me", "password": "secret"}}}}'
        assert await pull(store, shop, tmp_path, [login])


async def test_a_damaged_layer_is_rejected(tmp_path: Path) -> None:
    store = ImageStore(tmp_path / "store")
    with serve_docker_registry() as registry:
        registry.push("shop:1", IMAGE)
        layer = next(key for key in IMAGE.blobs if key not in (IMAGE.config, IMAGE.manifest))
        file = registry.blob_file(layer)
        file.write_bytes(file.read_bytes()[:-1] + b"!")
        with pytest.raises(ImageError, match="damaged"):
            await pull(store, Reference.parse(f"{registry.host}/shop:1"), tmp_path)
    assert store.images() == []
