"""The environment variables that the manual names, and that the product still mentions."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from tests.released.checkout import PRODUCT
from tests.released.manual.pages import read_pages
from tests.released.manual.upgrade_steps import Difference

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from tests.released.checkout import Checkout

_VARIABLE: Final = re.compile(r"PODWIRE_[A-Z_]+")
_SOURCES: Final = (*(f"{package}/**/*.py" for package in PRODUCT), "*compose.yaml", "Dockerfile")


def record(checkout: Checkout) -> list[str]:
    shown = _VARIABLE.findall("\n".join(read_pages(checkout.path).values()))
    return sorted(_used(checkout.path).intersection(shown))


def differences(recorded: list[str], checkout: Checkout) -> Iterator[Difference]:
    for name in sorted({*recorded} - _used(checkout.path)):
        yield Difference(name, "the variable is no longer read")


def _used(root: Path) -> set[str]:
    files = (file for pattern in _SOURCES for file in root.glob(pattern))
    return {name for file in files for name in _VARIABLE.findall(file.read_text())}
