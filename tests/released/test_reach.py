"""``podwire reach`` keeps the exit codes and the JSON fields of released versions."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.released.checkout import THIS, Checkout
from tests.released.write import reach_outputs

FOLDERS = sorted(Path(__file__).parent.glob("interface-*/reach"))

pytestmark = pytest.mark.e2e


# interface-7 has the same inputs and exit codes as these, and all their fields.
@pytest.mark.thorough("interface-4", "interface-5", "interface-6")
@pytest.mark.parametrize("folder", FOLDERS, ids=lambda path: path.parent.name)
def test_reach_has_its_exit_codes_and_every_field(folder: Path, tmp_path: Path) -> None:
    now = reach_outputs(Checkout(THIS, tmp_path), folder)
    for arguments, before in json.loads((folder / "outputs.json").read_text()).items():
        assert now[arguments]["exit code"] == before["exit code"], arguments
        assert not {*before["fields"]} - {*now[arguments]["fields"]}, arguments
