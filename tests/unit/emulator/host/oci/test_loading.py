"""Archives of images in the store."""

from __future__ import annotations

import gzip
import io
import json
import os
import stat
import sys
import tarfile
import threading
from typing import TYPE_CHECKING

import pytest

from podwire.cli.main import main
from podwire.emulator.host.oci.core.documents import ImageError
from podwire.emulator.host.oci.core.references import Reference
from podwire.emulator.host.oci.loading import load
from podwire.emulator.host.oci.store import ImageStore
from podwire.emulator.host.oci.unpacking import unpack
from tests.support.programs.image_archives import (
    MACHINE,
    digest,
    entry,
    image,
    pack,
    save_docker,
    save_layout,
)

if TYPE_CHECKING:
    from pathlib import Path

    from tests.support.programs.image_archives import Made

LOWER = pack(
    (
        entry("etc", kind=tarfile.DIRTYPE),
        entry("etc/old", b"1"),
        entry("bin/tool", b"#!", mode=0o4755),
        entry("bin/again", kind=tarfile.LNKTYPE, link="bin/tool"),
    )
)
UPPER = pack(
    (entry("etc/.wh.old"), entry("srv/.wh..wh..opq"), entry("dev/null", kind=tarfile.CHRTYPE))
)
CONFIG = {"Entrypoint": ["/bin/tool"], "Cmd": ["-x"], "Env": ["A=b=c"], "User": "web"}
IMAGE = image((LOWER, UPPER), CONFIG)


@pytest.fixture
def store(tmp_path: Path) -> ImageStore:
    return ImageStore(tmp_path / "store")


@pytest.mark.parametrize("save", [save_docker, save_layout])
def test_both_kinds_of_archives_give_the_same_image(
    save, store: ImageStore, tmp_path: Path
) -> None:
    (found,) = load(store, save(tmp_path / "a.tar", "myapp:dev", IMAGE))
    assert store.find(Reference.parse("myapp:dev")) == found
    assert (found.digest, found.config.user, found.config.env) == (
        *(IMAGE.config, "web", (("A", "b=c"),)),
    )
    lower, upper = (store.layer(each) for each in found.config.layers)
    tool = (lower / "bin/tool").stat()
    assert (tool.st_nlink, stat.S_IMODE(tool.st_mode)) == (2, 0o755)  # not setuid
    assert stat.S_ISCHR((upper / "etc/old").stat().st_mode)
    assert sorted(each.name for each in upper.iterdir()) == ["etc", "srv"]
    assert store.folder.stat().st_mode & 0o077 == 0


def test_layers_are_kept_once_and_as_long_as_needed(store: ImageStore, tmp_path: Path) -> None:
    load(store, save_docker(tmp_path / "a", "a", IMAGE))
    (other,) = load(store, save_docker(tmp_path / "b", "b", image((LOWER,), CONFIG)))
    assert len(list(store.layers.iterdir())) == 2
    assert store.remove(Reference.parse("a"))
    assert [each.name for each in store.layers.iterdir()] == [store.layer(digest(LOWER)).name]
    held = store.hold(map(store.layer, other.config.layers))
    store.remove(Reference.parse("b"))
    assert store.layer(digest(LOWER)).exists()  # a container has it
    for descriptor in held:
        os.close(descriptor)
    assert not store.remove(Reference.parse("b"))


def test_an_image_that_is_just_removed_takes_no_other_with_it(
    store: ImageStore, tmp_path: Path
) -> None:
    (kept,) = load(store, save_docker(tmp_path / "a", "a", IMAGE))
    # The state after listing the names, if another process then removes one.
    (store.folder / "names" / "gone").symlink_to(tmp_path / "nowhere")
    assert store.images() == [kept]
    with store.changing():
        pass
    assert all(store.layer(each).exists() for each in kept.config.layers)


def test_an_index_resolves_to_the_image_for_the_host_platform(
    store: ImageStore, tmp_path: Path
) -> None:
    foreign = image((UPPER,), CONFIG, "s390x")
    (found,) = load(store, save_layout(tmp_path / "a", "a:1", IMAGE, [foreign]))
    assert found.digest == IMAGE.config
    with pytest.raises(ImageError, match=r"no match for platform in manifest.*has linux/s390x"):
        load(store, save_layout(tmp_path / "b", "a:1", foreign))


def test_damage_is_found_and_leaves_nothing(store: ImageStore, tmp_path: Path) -> None:
    blobs = {
        name: gzip.compress(gzip.decompress(data), mtime=1) if data[0] == 0x1F else data
        for name, data in IMAGE.blobs.items()
    }
    with pytest.raises(ImageError, match="damaged"):
        load(store, save_layout(tmp_path / "a", "a:1", IMAGE._replace(blobs=blobs)))
    other = IMAGE._replace(layers=(LOWER, pack(())))
    with pytest.raises(ImageError, match="damaged"):
        load(store, save_docker(tmp_path / "b", "b", other))
    assert store.images() == []
    assert list((store.folder / "new").iterdir()) == []


def test_entries_that_leave_the_layer_are_rejected(tmp_path: Path) -> None:
    secret = tmp_path / "secret"
    secret.write_text("mine")
    folder = tmp_path / "layer"
    hostile = (
        (entry("../secret", b"x"),),
        (entry("a/.wh..."),),
        (entry("a", kind=tarfile.LNKTYPE, link="../secret"),),
        (entry("a", kind=tarfile.LNKTYPE, link="/secret"),),
    )
    for entries in hostile:
        folder.mkdir()
        data = pack(entries)
        with pytest.raises(ImageError):
            unpack(io.BytesIO(data), folder, digest(data))
        for each in folder.iterdir():
            each.rmdir()
        folder.rmdir()
    # What goes through a link lands where the container's own programs would find it.
    folder.mkdir()
    links = (("up", "../.."), ("abs", str(tmp_path)), ("there", "up/abs"))
    data = pack(
        (
            *(entry(name, kind=tarfile.SYMTYPE, link=target) for name, target in links),
            *(entry(f"{name}/secret", b"x") for name, _ in links),
        )
    )
    unpack(io.BytesIO(data), folder, digest(data))
    assert secret.read_text() == "mine"
    assert (folder / "secret").read_text() == "x"


def test_images_are_loaded_shown_and_removed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    archive = str(save_docker(tmp_path / "a.tar", "myapp:dev", IMAGE))
    assert main(["images", "load", archive]) == 0
    with open(archive) as file:
        monkeypatch.setattr(sys, "stdin", file)
        assert main(["images", "load", "-", "piped:1"]) == 0
    assert main(["images", "rm", "piped:1"]) == 0
    assert main(["images"]) == 0
    assert main(["images", "myapp:dev"]) == 0
    assert main(["images", "rm", "myapp:dev"]) == 0
    out = capsys.readouterr().out
    assert "Loaded image: myapp:dev\n" in out
    assert "a real image, 0.0 MB: /bin/tool -x\n" in out
    assert "\nuser     web\n" in out
    for words in (["rm", "myapp:dev"], ["load", str(tmp_path / "none")], ["load", __file__]):
        assert main(["images", *words]) == 2
    assert "Traceback" not in capsys.readouterr().err


@pytest.mark.parametrize("compress", [bytes, gzip.compress])
def test_an_archive_is_read_from_a_pipe(compress, store: ImageStore, tmp_path: Path) -> None:
    data = compress(save_docker(tmp_path / "a.tar", "a:1", IMAGE).read_bytes())
    os.mkfifo(pipe := tmp_path / "pipe")
    writer = threading.Thread(target=pipe.write_bytes, args=(data,))
    writer.start()
    assert [each.digest for each in load(store, pipe)] == [IMAGE.config]
    writer.join()


def flat_layout(path: Path, *listed: tuple[Made, str, dict[str, str] | None]) -> Path:
    """Write an OCI layout whose index.json lists manifests, each with a name and a platform."""
    manifests = [
        {"digest": made.manifest, "annotations": {"org.opencontainers.image.ref.name": name}}
        | ({"platform": platform} if platform else {})
        for made, name, platform in listed
    ]
    blobs = {name: data for made, _, _ in listed for name, data in made.blobs.items()}
    files = [entry(f"blobs/{name.replace(':', '/')}", data) for name, data in blobs.items()]
    index = entry("index.json", json.dumps({"manifests": manifests}).encode())
    path.write_bytes(pack((*files, index)))
    return path


@pytest.mark.parametrize("name", ["a:1", "latest", ""])
def test_platforms_side_by_side_are_one_image(name: str, store: ImageStore, tmp_path: Path) -> None:
    foreign, tuned = image((UPPER,), {}, "s390x"), image((UPPER,), {})
    archive = flat_layout(
        tmp_path / "a",
        (foreign._replace(blobs={}), name, {"os": "linux", "architecture": "s390x"}),
        (foreign._replace(blobs={}), name, {"os": "unknown", "architecture": "unknown"}),
        (tuned, name, {"os": "linux", "architecture": MACHINE, "variant": "v9"}),
        (IMAGE, name, {"os": "linux", "architecture": MACHINE}),
    )
    assert [each.digest for each in load(store, archive, "b:1")] == [IMAGE.config]


def test_an_image_of_another_platform_is_skipped_with_a_warning(
    store: ImageStore, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    foreign = image((UPPER,), {}, "s390x")
    listed = ((foreign, "a:1", None), (IMAGE, "a:1", None), (foreign, "b:1", None))
    (found,) = load(store, flat_layout(tmp_path / "a", *listed))
    assert (str(found.reference), found.digest) == ("docker.io/library/a:1", IMAGE.config)
    assert "skipping b:1: the image is for linux/s390x" in capsys.readouterr().err
