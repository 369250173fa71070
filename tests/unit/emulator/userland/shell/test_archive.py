"""tar between two file systems, as kubectl cp uses it."""

from __future__ import annotations

import io
import tarfile
from typing import TYPE_CHECKING

from podwire.emulator.userland.shell.context import Buffer
from podwire.emulator.userland.shell.run import run_command
from tests.support.programs.shells import memory, place

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.files import MemoryFiles


async def packed(files: MemoryFiles, *argv: str) -> tuple[int, bytes, str]:
    ctx = place(files)
    code = await run_command(ctx, ["tar", *argv])
    assert isinstance(ctx.stdout, Buffer)
    assert isinstance(ctx.stderr, Buffer)
    return code, bytes(ctx.stdout.data), ctx.stderr.text


async def test_a_directory_travels_through_a_pipe() -> None:
    source = memory(a="one", b="two")
    code, data, err = await packed(source, "cf", "-", "/src")
    assert (code, err) == (0, "tar: Removing leading `/' from member names\n")
    target = memory()
    assert await run_command(place(target, data), ["tar", "-xmf", "-", "-C", "/dst"]) == 0
    assert target.read("/dst/src/a") == b"one"
    assert target.listdir("/dst/src") == ["a", "b"]


async def test_a_missing_file_and_a_broken_archive_are_reported() -> None:
    code, _, err = await packed(memory(), "cf", "-", "/nope")
    assert code == 2
    assert "tar: /nope: Cannot stat: No such file or directory\n" in err
    ctx = place(memory(), b"x" * 2000)
    assert await run_command(ctx, ["tar", "xf", "-"]) == 2
    assert isinstance(ctx.stderr, Buffer)
    assert ctx.stderr.text == "tar: This does not look like a tar archive\n"


async def test_an_archive_stays_below_its_directory() -> None:
    """As in Debian's GNU tar: a name with ".." is rejected, and the others are extracted."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as members:
        for name in ("../../etc/passwd", "/etc/group", "../../x/../y", "a/b", "/etc/hosts"):
            info = tarfile.TarInfo(name)
            info.size = 1
            members.addfile(info, io.BytesIO(b"x"))
    target = memory()
    ctx = place(target, buffer.getvalue())
    assert await run_command(ctx, ["tar", "xvf", "-", "-C", "/dst"]) == 2
    assert isinstance(ctx.stdout, Buffer)
    assert isinstance(ctx.stderr, Buffer)
    assert bytes(ctx.stdout.data) == b"/etc/group\na/b\n/etc/hosts\n"
    assert ctx.stderr.text == (
        "tar: Removing leading `../../' from member names\n"
        "tar: ../../etc/passwd: Member name contains '..'\n"
        "tar: Removing leading `/' from member names\n"
        "tar: Removing leading `../../x/../' from member names\n"
        "tar: ../../x/../y: Member name contains '..'\n"
        "tar: Exiting with failure status due to previous errors\n"
    )
    assert target.listdir("/") == ["dst", "src"]
    assert target.listdir("/dst") == ["a", "etc"]
    assert target.listdir("/dst/etc") == ["group", "hosts"]


async def test_leading_parent_and_root_components_are_stripped_when_packing() -> None:
    source = memory(a="one")
    code, data, err = await packed(source, "cf", "-", "-C", "/dst", "../src/a", "/src/a")
    assert (code, err) == (
        0,
        "tar: Removing leading `../' from member names\n"
        "tar: Removing leading `/' from member names\n",
    )
    with tarfile.open(fileobj=io.BytesIO(data)) as members:
        assert members.getnames() == ["src/a", "src/a"]
