"""The image store: damaged files, records of earlier releases, and what it may remove."""

from __future__ import annotations

import json
import tarfile
from typing import TYPE_CHECKING

import pytest

from podwire.cli.kind import images as kind_images
from podwire.cli.main import main
from podwire.emulator.host.oci.core.references import Reference
from podwire.emulator.host.oci.loading import load
from podwire.emulator.host.oci.store import ImageStore
from podwire.emulator.userland.images.table import image_modules
from podwire.emulator.userland.workloads.stored_images import (
    RealImage,
    RegistryWithStore,
    real_image,
)
from tests.support.programs.image_archives import digest, entry, image, pack, save_docker

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.emulator.host.oci.core.records import StoredImage

LAYER = pack((entry("a", b"new"),))


@pytest.fixture
def store(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ImageStore:
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    return ImageStore(tmp_path / ".images")


def add(store: ImageStore, name: str, *layers: bytes) -> StoredImage:
    archive = save_docker(store.folder.parent / "a.tar", name, image(layers or (LAYER,), {}))
    return load(store, archive)[0]


def add_as_released(store: ImageStore, repository: str, tag: str, layer: bytes = LAYER) -> Path:
    """Write an image as the second release did; returns its only file."""
    config = {"layers": [digest(layer)], "entrypoint": [], "cmd": ["/a"], "env": [["A", "b"]]}
    record = {"reference": [repository, tag, ""], "digest": digest(layer), "size": 3}
    (store.folder / "names").mkdir(parents=True, exist_ok=True)
    name = f"{repository}:{tag}".removesuffix(":").replace("/", "%")
    (store.folder / "names" / name).write_text(json.dumps({**record, "config": config}))
    store.layer(digest(layer)).mkdir(parents=True, exist_ok=True)
    (file := store.layer(digest(layer)) / "a").write_text("old")
    return file


@pytest.mark.parametrize(
    ("repository", "tag", "name"),
    [
        ("docker.io/app", "1", "app:1"),
        ("index.docker.io/library/app", "1", "docker.io/app:1"),
        ("docker.io/Host/app", "1", "Host/app:1"),
        ("docker.io/library/app", "", f"app@{digest(LAYER)}"),
    ],
)
def test_names_of_earlier_releases_are_found(
    repository: str, tag: str, name: str, store: ImageStore
) -> None:
    file, reference = add_as_released(store, repository, tag), Reference.parse(name)
    assert [each.reference for each in store.images()] == [reference]
    add(store, "other:1")
    assert store.find(reference) is not None
    assert file.read_text() == "old"
    assert store.remove(reference)
    assert (store.find(reference), file.exists()) == (None, False)


def test_loading_again_replaces_an_earlier_releases_name_and_layer(store: ImageStore) -> None:
    add_as_released(store, "docker.io/app", "1")
    found = add(store, "app:1")
    assert store.images() == [found]
    assert [(each / "a").read_text() for each in store.layers.iterdir()] == ["new"]


def test_two_images_under_two_spellings_both_survive(store: ImageStore) -> None:
    second = add_as_released(store, "docker.io/app", "1", b"second")
    add_as_released(store, "docker.io/library/app", "1")
    assert [each.reference.tag for each in store.images()] == ["", "1"]
    assert store.remove(Reference.parse("app:1"))
    assert [each.reference for each in store.images()] == [
        Reference.parse(f"app@{digest(b'second')}")
    ]
    assert second.exists()


@pytest.mark.parametrize("content", [b"", b"\0\0\xff", b"[]", b'{"config": {}}'])
def test_a_damaged_record_affects_only_its_image(
    content: bytes, store: ImageStore, capsys: pytest.CaptureFixture[str]
) -> None:
    add(store, "lost:1", pack(()))
    kept = add(store, "kept:1")
    (store.folder / "names" / "docker.io%library%lost:1").write_bytes(content)
    assert main(["images"]) == 0
    output = capsys.readouterr()
    assert "kept:1" in output.out
    assert "lost:1 is damaged" in output.err
    assert store.find(Reference.parse("lost:1")) is None
    assert store.remove(Reference.parse("lost:1"))
    assert (store.images(), store.damaged()) == ([kept], [])


def test_an_unusable_store_is_reported(
    store: ImageStore, capsys: pytest.CaptureFixture[str]
) -> None:
    add(store, "a:1")
    (store.folder / "new").rmdir()
    (store.folder / "new").touch()
    assert (main(["images"]), main(["images", "rm", "a:1"])) == (0, 2)
    assert "new: File exists" in capsys.readouterr().err


def test_the_store_removes_only_what_it_has_created(store: ImageStore, tmp_path: Path) -> None:
    found = add(store, "a:1")
    name = store.layer(found.config.layers[0]).name
    mine = [store.folder / each for each in (f"layers.bak/{name}/a", "layers/notes", "new/notes")]
    mine.append(tmp_path / "locked")
    for each in mine:
        each.parent.mkdir(parents=True, exist_ok=True)
        each.write_text("mine")
    (store.folder / "lock").unlink()
    (store.folder / "lock").symlink_to(mine[-1])
    assert not store.remove(Reference.parse(f"a:1@{digest(b'another')}"))
    assert store.remove(found.reference)
    assert {each.read_text() for each in mine} == {"mine"}


def test_a_name_may_be_longer_than_that_of_a_file(store: ImageStore) -> None:
    found = add(store, f"{'a' * 200}:{'1' * 100}")
    assert store.find(found.reference) == found
    assert store.remove(found.reference)


def test_a_layer_that_inherits_modes_is_shared_only_on_the_same_base(store: ImageStore) -> None:
    upper, tops = pack((entry("tmp/a"),)), []
    for name, mode in (("a", 0o1777), ("b", 0o700), ("c", 0o1777)):
        base = pack((entry("tmp", kind=tarfile.DIRTYPE, mode=mode),))
        tops.append(store.layer(add(store, name, base, upper).config.layers[1]))
    assert [(each / "tmp").stat().st_mode & 0o7777 for each in tops] == [0o1777, 0o700, 0o1777]
    assert tops[0] == tops[2]


def test_a_repeated_layer_is_mounted_once(store: ImageStore) -> None:
    found = add(store, "a", LAYER, pack(()), LAYER)
    assert real_image(found).layers == (digest(pack(())), digest(LAYER))


def test_a_loaded_image_wins_over_the_built_in_one(store: ImageStore) -> None:
    registry = RegistryWithStore(image_modules(), store, uses_registries=False)
    built_in = registry.resolve("redis:7")
    found = add(store, "redis:7")
    loaded = registry.resolve("docker.io/redis:7")
    assert isinstance(loaded.image, RealImage)
    assert registry.present("redis:7", built_in) == loaded
    assert not isinstance(registry.resolve("redis:6").image, RealImage)
    store.remove(found.reference)
    assert registry.present("redis:7", loaded) is None
    assert registry.resolve("redis:7").image_id == built_in.image_id


@pytest.mark.parametrize("obstacle", ["", "no real images"])
def test_kind_loads_a_built_in_name_or_warns(
    obstacle: str,
    store: ImageStore,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.setattr(kind_images, "_obstacle", lambda _: obstacle)
    archive = save_docker(tmp_path / "a.tar", "docker.io/redis:7", image((LAYER,), {}))
    (line,) = kind_images.load_image_archive(kind_images.destination(tmp_path), archive)
    assert ("is loaded" in line) == (len(store.images()) == 1) == (not obstacle)
    assert ("pods run the built-in image" in capsys.readouterr().err) == bool(obstacle)
