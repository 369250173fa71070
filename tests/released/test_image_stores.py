"""Image stores of released versions open with all their images."""

from __future__ import annotations

from pathlib import Path

import pytest

from podwire.emulator.host.oci.store import ImageStore
from tests.released.checkout import THIS, Checkout, unpack
from tests.released.write import IMAGES

STORES = sorted(Path(__file__).parent.glob("images-*/home.tar.xz"))


@pytest.mark.parametrize("archive", STORES, ids=lambda path: path.parent.name)
def test_every_image_has_its_layers(archive: Path, tmp_path: Path) -> None:
    checkout = Checkout(THIS, tmp_path)
    unpack(archive, checkout.home)
    listed = checkout.podwire("images")
    assert all(name in listed for name in IMAGES)
    store = ImageStore(checkout.home / ".images")
    names = set()
    for image in store.images():
        base, top = map(store.layer, image.config.layers)
        assert (base / "base").read_text() == "shared\n"
        names.add((top / "name").read_text())
    assert names == set(IMAGES)
    assert not store.damaged()
