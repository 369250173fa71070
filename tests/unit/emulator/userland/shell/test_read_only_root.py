"""A read-only root file system: every command that writes reports it; mounts stay writable."""

from __future__ import annotations

import errno

import pytest

from podwire.emulator.userland.shell.files import MemoryFiles
from podwire.emulator.userland.shell.run import run_command
from tests.support.programs.shells import place


@pytest.fixture
def files() -> MemoryFiles:
    root = MemoryFiles(
        lambda: 1.0,
        files={"/etc/hosts": (b"a\n", 0.0), "/etc/passwd": (b"root\n", 0.0)},
        directories=("/dev", "/tmp", "/data"),
        writable=("/dev", "/etc/hosts"),
    )
    root.mount("/data", MemoryFiles(lambda: 1.0))
    return root


def test_only_mounts_can_be_written_to(files: MemoryFiles) -> None:
    for call in (
        lambda: files.write("/file", b""),
        lambda: files.write("/etc/passwd", b"", append=True),
        lambda: files.write("/etc/hosts2", b""),
        lambda: files.make_dir("/new"),
        lambda: files.remove("/etc/passwd"),
        lambda: files.remove_dir("/tmp"),
    ):
        with pytest.raises(OSError, match="Read-only file system") as error:
            call()
        assert error.value.errno == errno.EROFS
    for path in ("/data/file", "/etc/hosts", "/dev/termination-log", "/dev/null"):
        files.write(path, b"1")
    assert files.read("/data/file") == b"1"
    # As Linux has it, a missing directory is the first error.
    with pytest.raises(FileNotFoundError):
        files.write("/no/file", b"")


@pytest.mark.parametrize("style", ["busybox", "gnu"])
@pytest.mark.parametrize(
    "command",
    [
        "echo a > /file",
        "echo a >> /etc/passwd",
        "touch /file",
        "mkdir /new",
        "mkdir -p /new/er",
        "rmdir /tmp",
        "rm /etc/passwd",
        "rm -f /etc/passwd",
        "mv /etc/passwd /data/p",
        "cp /etc/passwd /file",
        "echo a | tee /file",
        "sed -i s/root/x/ /etc/passwd",
        "dd if=/etc/passwd of=/file",
        "mktemp",
        "sort -o /file /etc/passwd",
        "awk 'BEGIN { print 1 > \"/file\" }'",
        "tar cf /file.tar /etc/passwd",
        "find /etc/passwd -delete",
    ],
)
async def test_commands_report_a_read_only_file_system(
    files: MemoryFiles, command: str, style: str
) -> None:
    context = place(files)
    context.style = style
    status = await run_command(context, ["sh", "-c", command])
    assert status != 0
    assert "Read-only file system" in context.stderr.text  # type: ignore[attr-defined]
    assert files.read("/etc/passwd") == b"root\n"
    assert not files.exists("/file")
