"""Makes images as ``docker save`` and OCI layouts have them, from bytes given here."""

from __future__ import annotations

import gzip
import hashlib
import io
import json
import platform
import re
import subprocess
import tarfile
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.emulator.host.oci.core.documents import ARCHITECTURES

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

MACHINE = ARCHITECTURES.get(platform.machine(), platform.machine())
MANIFEST_TYPE = "application/vnd.oci.image.manifest.v1+json"
INDEX_TYPE = "application/vnd.oci.image.index.v1+json"
CONFIG_TYPE = "application/vnd.oci.image.config.v1+json"
# Such layers are only stored in the format of gzip: to compress them would be most of their test.
LARGE_LAYER = 20_000_000
LAYER_TYPE = "application/vnd.oci.image.layer.v1.tar+gzip"
BUSYBOX = "/usr/bin/busybox"


def digest(data: bytes) -> str:
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


def entry(
    name: str,
    data: bytes = b"",
    kind: bytes = tarfile.REGTYPE,
    *,
    link: str = "",
    mode: int = 0o755,
    owner: int = 0,
) -> tuple[tarfile.TarInfo, bytes]:
    """One entry of an archive."""
    info = tarfile.TarInfo(name)
    info.type, info.linkname, info.mode, info.size = kind, link, mode, len(data)
    info.uid = info.gid = owner
    info.mtime = 1_700_000_000
    return info, data


def pack(entries: Iterable[tuple[tarfile.TarInfo, bytes]]) -> bytes:
    """An archive."""
    made = io.BytesIO()
    with tarfile.open(fileobj=made, mode="w") as archive:
        for info, data in entries:
            archive.addfile(info, io.BytesIO(data))
    return made.getvalue()


def program_files(
    path: str, env: Mapping[str, str] | None = None
) -> list[tuple[tarfile.TarInfo, bytes]]:
    """Return the libraries of a host program, which finds them with ``env``."""
    said = subprocess.run(["ldd", path], capture_output=True, text=True, check=False, env=env)
    names = re.findall(r"(/\S+) \(0x", said.stdout)
    return [entry(name.lstrip("/"), Path(name).read_bytes()) for name in names]


def installed(
    *paths: str, env: Mapping[str, str] | None = None
) -> list[tuple[tarfile.TarInfo, bytes]]:
    """Return host programs and libraries, with their dependencies, at their host paths."""
    found = {path.lstrip("/"): entry(path.lstrip("/"), Path(path).read_bytes()) for path in paths}
    for path in paths:
        found |= {info.name: (info, data) for info, data in program_files(path, env)}
    return [*found.values()]


def busybox_layer(*more: tuple[tarfile.TarInfo, bytes]) -> bytes:
    """Return a layer with the host's busybox, the commands that tests use, and /etc/passwd."""
    program = Path(BUSYBOX).read_bytes()
    commands = (
        "cat chown echo env grep head hostname httpd id kill ls mount ps pwd "
        "sh sleep start-stop-daemon stat stty tar touch tty unshare wget"
    )
    users = b"root:x:0:0:root:/root:/bin/sh\nweb:x:999:999::/srv:/bin/sh\n"
    return pack(
        (
            entry("bin", kind=tarfile.DIRTYPE),
            entry("bin/busybox", program),
            *program_files(BUSYBOX),
            *(
                entry(f"bin/{name}", kind=tarfile.SYMTYPE, link="busybox")
                for name in commands.split()
            ),
            entry("etc", kind=tarfile.DIRTYPE),
            entry("etc/passwd", users, mode=0o644),
            entry("run", kind=tarfile.DIRTYPE),
            entry("var", kind=tarfile.DIRTYPE),
            # As in Debian's images.
            entry("var/run", kind=tarfile.SYMTYPE, link="/run"),
            entry("srv", kind=tarfile.DIRTYPE),
            *more,
        )
    )


class Made(NamedTuple):
    """An image: its blobs by digest, and the digest of its manifest."""

    blobs: dict[str, bytes]
    manifest: str
    config: str
    layers: tuple[bytes, ...]


def image(layers: Iterable[bytes], config: Mapping[str, Any], machine: str = MACHINE) -> Made:
    """An image whose layers are compressed with gzip."""
    plain = tuple(layers)
    document = {
        "architecture": machine,
        "os": "linux",
        "config": config,
        "rootfs": {"type": "layers", "diff_ids": [digest(each) for each in plain]},
    }
    packed = [gzip.compress(each, int(len(each) < LARGE_LAYER), mtime=0) for each in plain]
    raw = json.dumps(document).encode()
    manifest = {
        "schemaVersion": 2,
        "mediaType": MANIFEST_TYPE,
        "config": {"mediaType": CONFIG_TYPE, "digest": digest(raw), "size": len(raw)},
        "layers": [
            {"mediaType": LAYER_TYPE, "digest": digest(each), "size": len(each)} for each in packed
        ],
    }
    text = json.dumps(manifest).encode()
    return Made(
        {digest(each): each for each in (raw, text, *packed)}, digest(text), digest(raw), plain
    )


def save_docker(path: Path, name: str, made: Made) -> Path:
    """Write the image as ``docker save`` does."""
    files = {f"{each[7:]}.json": made.blobs[each] for each in (made.config,)}
    layers = {f"{digest(each)[7:]}/layer.tar": each for each in made.layers}
    paths = [f"{digest(each)[7:]}/layer.tar" for each in made.layers]
    listed = [{"Config": next(iter(files)), "RepoTags": [name], "Layers": paths}]
    files |= layers | {"manifest.json": json.dumps(listed).encode()}
    path.write_bytes(pack(entry(each, data) for each, data in files.items()))
    return path


def save_layout(path: Path, name: str, made: Made, others: Iterable[Made] = ()) -> Path:
    """Write an OCI layout; with ``others`` its index leads to an index of all platforms."""
    blobs = dict(made.blobs)
    listed = []
    for each in (*others, made):
        blobs |= each.blobs
        machine = json.loads(each.blobs[each.config])["architecture"]
        platform_of = {"os": "linux", "architecture": machine}
        listed.append({"digest": each.manifest, "platform": platform_of})
    inner = json.dumps({"schemaVersion": 2, "manifests": listed}).encode()
    blobs[digest(inner)] = inner
    notes = {"org.opencontainers.image.ref.name": name}
    index = {"schemaVersion": 2, "manifests": [{"digest": digest(inner), "annotations": notes}]}
    files = {f"blobs/{each.replace(':', '/')}": data for each, data in blobs.items()}
    files["index.json"] = json.dumps(index).encode()
    path.write_bytes(pack(entry(each, data) for each, data in files.items()))
    return path
