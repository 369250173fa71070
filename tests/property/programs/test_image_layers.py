"""Layers with any names and links are unpacked inside their directory, or rejected."""

from __future__ import annotations

import contextlib
import io
import os
import tarfile
import tempfile
from pathlib import Path

from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.base.files.removal import remove
from podwire.emulator.host.oci.core.documents import ImageError
from podwire.emulator.host.oci.unpacking import unpack
from tests.support.programs.image_archives import digest, entry, pack

PARTS = ("a", "b", "..", ".", "", ".wh.a", ".wh..wh..opq", ".wh...", "outside")
KINDS = (
    *(tarfile.REGTYPE, tarfile.DIRTYPE, tarfile.SYMTYPE),
    *(tarfile.LNKTYPE, tarfile.FIFOTYPE, tarfile.CHRTYPE),
)
paths = st.builds(
    lambda root, parts: root + "/".join(parts),
    st.sampled_from(("", "/")),
    st.lists(st.sampled_from(PARTS), min_size=1, max_size=5),
)
entries = st.builds(
    lambda name, kind, link: entry(name, b"x" if kind == tarfile.REGTYPE else b"", kind, link=link),
    *(paths, st.sampled_from(KINDS), paths),
)


def seen(top: Path) -> dict[str, tuple[int, int, float]]:
    """All files, without following links."""
    found = {}
    for folder, folders, files in os.walk(top):
        for name in (*folders, *files):
            info = os.lstat(os.path.join(folder, name))
            found[os.path.join(folder, name)] = (info.st_mode, info.st_nlink, info.st_mtime)
    return found


@given(st.lists(entries, max_size=12))
def test_nothing_outside_of_the_layer_changes(listed: list[tuple[tarfile.TarInfo, bytes]]) -> None:
    data = pack(listed)
    with tempfile.TemporaryDirectory() as name:
        top = Path(name)
        (top / "a").mkdir()
        for each in ("outside", "a/a", "b"):
            (top / each).write_text("mine")
        before = seen(top)
        layer = top / "layer"
        layer.mkdir()
        with contextlib.suppress(ImageError):
            unpack(io.BytesIO(data), layer, digest(data))
        remove(str(layer))
        assert seen(top) == before
