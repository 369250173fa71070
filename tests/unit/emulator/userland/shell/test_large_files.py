"""Files that are too large for memory: on disk, read and written in parts."""

from __future__ import annotations

import errno
import hashlib
import os
import tracemalloc
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.userland.shell.context import Buffer
from podwire.emulator.userland.shell.files import MAX_WHOLE_BYTES, MemoryFiles
from podwire.emulator.userland.shell.large_files import LARGE_FILE_BYTES, LargeFile
from podwire.emulator.userland.shell.run import run_command
from tests.support.programs.shells import place

if TYPE_CHECKING:
    from pathlib import Path

MIB = 1024 * 1024


@pytest.fixture
def files(tmp_path: Path) -> MemoryFiles:
    return MemoryFiles(lambda: 1.0, directories=("/tmp",), disk=tmp_path / "disk")


async def sh(files: MemoryFiles, script: str, style: str = "gnu") -> tuple[int, str, str]:
    ctx = place(files)
    ctx.style = style
    status = await run_command(ctx, ["sh", "-c", script])
    assert isinstance(ctx.stdout, Buffer)
    assert isinstance(ctx.stderr, Buffer)
    return status, ctx.stdout.text, ctx.stderr.text


@pytest.mark.slow
async def test_what_people_do_with_large_files_takes_little_memory(files: MemoryFiles) -> None:
    await sh(files, "true")
    tracemalloc.start()
    try:
        zeros = await sh(files, "head -c 17M /dev/zero > /tmp/f; wc -c /tmp/f; sha256sum /tmp/f")
        copied = await sh(files, "cat /tmp/f | wc -c; wc -c < /tmp/f; tail -c 3 /tmp/f | wc -c")
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    digest = hashlib.sha256(bytes(17 * MIB)).hexdigest()
    assert zeros == (0, f"{17 * MIB} /tmp/f\n{digest}  /tmp/f\n", "")
    assert copied == (0, f"{17 * MIB}\n{17 * MIB}\n3\n", "")
    assert peak < 8 * MIB


async def test_a_large_file_travels_in_an_archive(files: MemoryFiles) -> None:
    script = """
        dd if=/dev/urandom of=/tmp/f bs=1M count=3 status=none
        md5sum /tmp/f | head -c 32 > /tmp/before
        tar cf /tmp/a.tar -C /tmp f before
        rm /tmp/f
        tar xf /tmp/a.tar -C /tmp
        md5sum /tmp/f | head -c 32 > /tmp/after
        ls /tmp
    """
    assert await sh(files, script) == (0, "a.tar\nafter\nbefore\nf\n", "")
    assert files.read("/tmp/before") == files.read("/tmp/after") != b""


async def test_dd_fills_a_volume_before_it_fails(files: MemoryFiles) -> None:
    files.capacity = 2500
    status, _, errors = await sh(files, "dd if=/dev/zero of=/tmp/f bs=1k count=100")
    assert (status, files.size("/tmp/f")) == (1, 2500)
    assert errors.startswith("dd: error writing '/tmp/f': No space left on device\n2+1 records")


async def test_dd_reports_what_it_copied(files: MemoryFiles) -> None:
    status, _, told = await sh(files, "dd if=/dev/zero of=/tmp/f bs=1M count=2")
    assert (status, told.splitlines()[:2]) == (0, ["2+0 records in", "2+0 records out"])
    assert told.splitlines()[2].startswith("2097152 bytes (2.1 MB, 2.0 MiB) copied, ")
    _, _, told = await sh(files, "dd if=/tmp/f of=/tmp/g bs=1000 skip=1 count=3", "busybox")
    assert told.splitlines()[2].startswith("3000 bytes (2.9KB) copied, ")
    status, _, told = await sh(files, "dd if=/tmp/none of=/tmp/g")
    assert (status, told) == (1, "dd: failed to open '/tmp/none': No such file or directory\n")
    await sh(files, "dd if=/dev/null of=/tmp/g bs=1M seek=5")
    assert files.size("/tmp/g") == 5 * MIB


async def test_a_full_file_system_is_reported(tmp_path: Path) -> None:
    files = MemoryFiles(lambda: 1.0, directories=("/tmp",), disk=tmp_path, disk_limit=4 * MIB)
    status, _, told = await sh(files, "dd if=/dev/zero of=/tmp/f bs=1M count=8")
    assert status == 1
    assert told.startswith("dd: error writing '/tmp/f': No space left on device\n")
    assert files.size("/tmp/f") == 4 * MIB
    _, out, _ = await sh(files, "rm /tmp/f; head -c 3M /dev/zero > /tmp/g; wc -c < /tmp/g")
    assert out == f"{3 * MIB}\n"


async def test_a_full_host_disk_is_reported_as_no_space_left(
    files: MemoryFiles, monkeypatch: pytest.MonkeyPatch
) -> None:
    def full(*_: object) -> int:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(os, "pwrite", full)
    status, _, told = await sh(files, "seq 100000 | tee /tmp/f > /dev/null")
    assert (status, told) == (1, "tee: /tmp/f: No space left on device\n")


def test_holes_take_no_space_and_the_file_is_unlinked(tmp_path: Path) -> None:
    file = LargeFile(tmp_path)
    for _ in range(64):
        file.append(bytes(MIB))
    file.append(b"end")
    assert (len(file), file.read(64 * MIB - 1, 100)) == (64 * MIB + 3, b"\0end")
    assert os.fstat(file._fd).st_blocks * 512 < MIB
    assert list(tmp_path.iterdir()) == []


def test_a_large_file_that_is_removed_leaves_no_descriptor(files: MemoryFiles) -> None:
    before = len(os.listdir("/dev/fd"))
    for _ in range(20):
        files.write("/tmp/f", b"x" * (LARGE_FILE_BYTES + 1))
    files.write("/tmp/g", b"x" * (LARGE_FILE_BYTES + 1))
    assert len(os.listdir("/dev/fd")) == before + 2
    files.remove("/tmp/f")
    files.write("/tmp/g", b"small")
    assert len(os.listdir("/dev/fd")) == before


def test_only_files_of_a_sensible_size_are_read_as_a_whole(files: MemoryFiles) -> None:
    for _ in range(17):
        files.write("/tmp/f", bytes(MIB), append=True)
    assert files.size("/tmp/f") > MAX_WHOLE_BYTES
    with pytest.raises(OSError, match="File too large"):
        files.read("/tmp/f")
