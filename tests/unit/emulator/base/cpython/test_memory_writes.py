"""Writes to raw memory restore its protection, and need a tested interpreter."""

from __future__ import annotations

import gc
import mmap
import sys
import weakref
from pathlib import Path

import pytest

from podwire.emulator.base.cpython import import_slots, tuning
from podwire.emulator.base.cpython.finalizers import disable_finalizer


def mapping_of(path: Path) -> tuple[int, str]:
    """Return the address and the permissions of a mapped file."""
    lines = Path("/proc/self/maps").read_text().splitlines()
    (fields,) = [line.split() for line in lines if line.endswith(str(path))]
    return int(fields[0].partition("-")[0], 16), fields[1]


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux's dynamic linker")
@pytest.mark.parametrize("protection", [mmap.PROT_READ, mmap.PROT_READ | mmap.PROT_WRITE])
def test_the_page_of_a_slot_keeps_its_protection(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, protection: int
) -> None:
    monkeypatch.setattr(import_slots, "_READ_ONLY_PAGES", {})
    (path := tmp_path / "table").write_bytes(bytes(64))
    with path.open() as file, mmap.mmap(file.fileno(), 0, mmap.MAP_PRIVATE, protection):
        address, _ = before = mapping_of(path)
        slot = import_slots.Slot("connect", address + 8)
        assert import_slots.changeable([slot]) == [slot]
        assert mapping_of(path) == before
        import_slots.write({slot.address: 1234})
        assert import_slots.read(slot.address) == 1234
        assert mapping_of(path) == before


@pytest.mark.parametrize("is_tested", [True, False])
def test_only_a_tested_python_has_its_object_header_written(
    monkeypatch: pytest.MonkeyPatch, is_tested: bool
) -> None:
    finalized = []

    class Resource:
        def __del__(self) -> None:
            finalized.append(True)

    if not is_tested:
        monkeypatch.setattr(tuning, "TESTED_VERSIONS", ((3, 0),))
    resource = Resource()
    reference = weakref.ref(resource)
    disable_finalizer(resource)
    assert gc.is_finalized(resource) is is_tested
    del resource
    assert (reference() is None) is is_tested
    assert not finalized
