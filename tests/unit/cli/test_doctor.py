"""podwire doctor reports problems instead of failing on them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.cluster.client import machine_checks
from podwire.emulator.host.linux import trials

if TYPE_CHECKING:
    from pathlib import Path

    import pytest


def test_an_unwritable_home_does_not_end_the_checks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "file").touch()  # permissions would not stop root
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path / "file"))
    monkeypatch.setattr(trials, "attempt", lambda work: None)
    results = {each.what: each for each in machine_checks.real_programs()}
    assert not results["overlay mounts"].is_there
    assert "state directory" in results["overlay mounts"].text
    assert "CPU limits" in results
