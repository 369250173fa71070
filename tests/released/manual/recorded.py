"""The directories ``manual-VERSION``, for tests."""

from __future__ import annotations

import json
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import pytest

from tests.released.checkout import THIS
from tests.released.manual.upgrade_steps import missing_steps

if TYPE_CHECKING:
    from collections.abc import Iterable

    from tests.released.manual.upgrade_steps import Difference

ARCHIVE: Final = "examples.tar.xz"


@dataclass(frozen=True)
class Manual:
    """What the manual of one release shows."""

    directory: Path

    @property
    def version(self) -> str:
        return self.directory.name.removeprefix("manual-")

    def read(self, part: str) -> Any:
        return json.loads((self.directory / f"{part}.json").read_text())

    def require_steps(self, differences: Iterable[Difference]) -> None:
        """Fail the test unless the changelog has an upgrade step for each difference."""
        changelog = (THIS / "CHANGELOG.md").read_text()
        if message := missing_steps(differences, changelog, self.version):
            pytest.fail(message, pytrace=False)


MANUALS: Final = [Manual(each) for each in sorted(Path(__file__).parents[1].glob("manual-*"))]
