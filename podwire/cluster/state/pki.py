"""Files of certificates and tokens."""

from __future__ import annotations

import csv
import os
from typing import TYPE_CHECKING

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.replace_file import replace_file
from podwire.emulator.base.values import value_class

if TYPE_CHECKING:
    import random
    from collections.abc import Iterable
    from pathlib import Path


@value_class
class CertificateFiles:
    """Paths of a PEM certificate and its key."""

    cert: Path
    key: Path


@value_class
class TokenUser:
    """One line of the token file: a token, its user and the user's groups."""

    token: str
    name: str
    groups: tuple[str, ...]


def make_tokens(
    path: Path, users: Iterable[tuple[str, tuple[str, ...]]], rng: random.Random | None = None
) -> dict[str, TokenUser]:
    """Return the tokens by user name; creates the file ``path`` if it does not exist.

    Its format is that of kube-apiserver's static token file: ``token,user,uid,"group1,group2"``.
    """
    if not path.exists():
        random_bytes = os.urandom if rng is None else rng.randbytes
        lines = [
            f'{random_bytes(16).hex()},{name},{name},"{",".join(groups)}"\n'
            for name, groups in users
        ]
        replace_file(path, "".join(lines).encode())
    return read_tokens(path)


def read_tokens(path: Path) -> dict[str, TokenUser]:
    """Read a static token file; raises UsageError with the number of an invalid line."""
    found: dict[str, TokenUser] = {}
    with path.open(newline="") as file:
        for number, row in enumerate(csv.reader(file), 1):
            if len(row) < 3 or not row[0] or not row[1]:
                raise UsageError(f'{path}:{number}: expected token,user,uid,"group1,group2"')
            groups = tuple(filter(None, row[3].split(","))) if len(row) > 3 else ()
            found[row[1]] = TokenUser(row[0], row[1], groups)
    return found
