"""What ``podwire doctor`` reports about the packet path."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

import pytest

import hatch_build
from podwire.cluster.client import packet_path
from podwire.emulator.net.stack import kernel

if TYPE_CHECKING:
    from pathlib import Path

SOURCE = "import podwire.emulator.net.addr\n"


@pytest.fixture
def emulator(tmp_path: Path) -> Path:
    """The package's directory in a checkout, with two sources."""
    (tmp_path / "emulator/net/stack").mkdir(parents=True)
    for name in ("hatch_build.py", "emulator/net/stack/kernel.py", "emulator/net/addr.py"):
        (tmp_path / name).write_text(SOURCE)
    return tmp_path / "emulator"


def add_libraries(emulator: Path, abi: str = packet_path.ABI) -> None:
    for name in ("kernel", "compiled__mypyc"):
        (emulator / f"net/stack/{name}.{abi}.so").touch()
    record = str(hatch_build.RECORD.relative_to(hatch_build.EMULATOR))
    (emulator / record.replace(packet_path.ABI, abi)).write_text(hatch_build.record(emulator))


def test_the_report_agrees_with_what_python_imports() -> None:
    assert packet_path.inspect()[:2] == (kernel.__file__.endswith(".so"), "")


def test_a_checkout_gets_instructions_for_switching_builds(
    emulator: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    root = emulator.parent
    is_well, text = packet_path.describe(emulator)
    assert is_well
    assert text.startswith("pure Python\n")
    assert text.endswith(f"&& {sys.executable} {root}/hatch_build.py")
    monkeypatch.setattr(sys, "prefix", str(root / ".venv"))
    assert packet_path.describe(emulator)[1].endswith(f": make -C {root} compiled")
    add_libraries(emulator)
    expected = f"compiled\nto use pure Python: make -C {root} pure"
    assert packet_path.describe(emulator) == (True, expected)


def test_an_installation_gets_instructions_to_reinstall_from_source(emulator: Path) -> None:
    (emulator.parent / "hatch_build.py").unlink()
    assert f": {packet_path.ENABLE} " in packet_path.describe(emulator)[1]
    add_libraries(emulator)
    text = packet_path.describe(emulator)[1]
    assert "reinstall" in text
    assert packet_path.ENABLE not in text


def test_a_container_is_advised_to_rebuild_its_image(
    emulator: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sys, "prefix", packet_path.IMAGE_PREFIX)
    text = packet_path.describe(emulator)[1]
    assert text.endswith(": PODWIRE_PACKET_PATH=compiled docker compose up -d --build")


@pytest.mark.parametrize("name", ["net/stack/kernel.py", "net/addr.py"])
def test_libraries_are_stale_when_the_content_of_a_source_changes(
    emulator: Path, name: str
) -> None:
    add_libraries(emulator)
    (emulator / name).write_text(SOURCE)
    assert packet_path.describe(emulator)[0]
    (emulator / name).write_text(f"{SOURCE}LIMIT = 2\n")
    is_well, text = packet_path.describe(emulator)
    assert not is_well
    assert text.startswith(f"compiled, but stale: {name} changed")


@pytest.mark.parametrize("name", [packet_path.RECORD, packet_path.LIBRARY, "net/stack/kernel.py"])
def test_libraries_are_stale_when_a_file_is_missing(emulator: Path, name: str) -> None:
    add_libraries(emulator)
    (emulator / name).unlink()
    assert packet_path.inspect(emulator).stale.startswith(name)


def test_libraries_of_another_python_do_not_count(emulator: Path) -> None:
    add_libraries(emulator, "cpython-310-x86_64-linux-gnu")
    (emulator / "net/addr.py").write_text("")
    is_well, text = packet_path.describe(emulator)
    assert is_well
    assert text.startswith("pure Python; the compiled modules are for cpython-310-x86_64-linux-gnu")
