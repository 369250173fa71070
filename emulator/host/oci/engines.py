"""Reads images from the local Docker or Podman through their command-line tools."""

from __future__ import annotations

import functools
import shutil
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.emulator.host.oci.core.documents import ImageError
from podwire.emulator.host.oci.core.references import familiar
from podwire.emulator.host.oci.loading import load
from podwire.emulator.host.oci.store import ImageStore, change

if TYPE_CHECKING:
    from podwire.emulator.host.oci.core.references import Reference

PROGRAMS: Final = ("docker", "podman")
# An engine that does not answer counts as one that is not there.
TIMEOUT_S: Final = 5.0


def engines() -> list[str]:
    """The programs that are installed."""
    return [path for name in PROGRAMS if (path := shutil.which(name)) is not None]


def load_from_engine(folder: Path, reference: Reference, names: Path | None = None) -> bool:
    """Load an image from the first engine that has it into a store; False if none does."""
    name, store = familiar(reference), ImageStore(folder, names=names)
    for program in engines():
        if (digest := _digest(program, name)) is None:
            continue
        known = store.find(reference)
        if known is not None and known.digest == digest:
            return True
        with store.temporary_file() as archive:
            done = subprocess.run(
                [program, "save", name], stdout=archive, stderr=subprocess.PIPE, check=False
            )
            if done.returncode:
                message = done.stderr.decode(errors="replace").strip()
                raise ImageError(f"{program} save {name}: {message}")
            path = Path(f"/dev/fd/{archive.fileno()}")
            # The tag of a name with a digest may belong to another image.
            exact = reference._replace(tag="") if reference.digest else reference
            change(folder, functools.partial(load, path=path, name=str(exact)), names)
        return True
    return False


def _digest(program: str, name: str) -> str | None:
    words = [program, "image", "inspect", "--format", "{{.Id}}", name]
    try:
        done = subprocess.run(words, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    except subprocess.TimeoutExpired:
        return None
    # Podman leaves out the algorithm.
    message = done.stdout.strip()
    return None if done.returncode else f"sha256:{message.removeprefix('sha256:')}"
