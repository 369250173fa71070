"""Container logs on the node's disk, in the CRI's format, rotated and followed.

``var/log/pods/<ns>_<pod>_<uid>/<container>/<restart>.log``, lines of
``2016-10-06T00:17:09.669794202Z stdout F text`` (CRI kubelet-cri-logging.md).

Paths are strings: pathlib interns each pod's name, and a few thousand names make a node copy the 2
MB table of interned strings that all nodes share.  Files are opened with ``io.FileIO``, because a
test in virtual time shares this process and may have mocked ``open``.
"""

from __future__ import annotations

import asyncio
import contextlib
import datetime
import functools
import io
import os
import shutil
from typing import TYPE_CHECKING, BinaryIO, NamedTuple

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Container
    from pathlib import Path

    from podwire.emulator.base.clock import Clock

# containerLogMaxSize and containerLogMaxFiles of the kubelet; the size is smaller because all
# nodes of a cluster share one disk.
MAX_FILE_BYTES = 2 * 1024 * 1024
MAX_FILES = 5
LOG_DIRECTORY = "var/log/pods"
# A line longer than this is cut into partial entries, as containerd does.
MAX_LINE_BYTES = 16 * 1024
# Runs of one container whose logs are kept, with the current one.
KEPT_RUNS = 2
# How much of a log's end is searched for its last line, and how much of that line is returned.
MAX_TAIL_BYTES = 20 * 1024
MAX_LAST_LINE_BYTES = 1024


class LogOptions(NamedTuple):
    """Which part of a log is read; None or 0: not given."""

    follow: bool = False
    timestamps: bool = False
    tail_lines: int | None = None
    since_s: float = 0.0
    limit_bytes: int | None = None


def stamp(unix_s: float) -> str:
    """RFC 3339 with nine decimals."""
    whole = int(unix_s)
    return f"{_second(whole)}.{int((unix_s - whole) * 1e9):09d}Z"


@functools.lru_cache(maxsize=1)
def _second(unix_s: int) -> str:
    return f"{datetime.datetime.fromtimestamp(unix_s, datetime.UTC):%Y-%m-%dT%H:%M:%S}"


class ContainerLog:
    """The log of one run of a container; the two sinks write into it."""

    def __init__(self, path: str, clock: Clock) -> None:
        self.path = path
        self._clock = clock
        self._file: BinaryIO | None = None
        self._size = 0
        self._dropped = 0
        self._grown: asyncio.Event | None = None
        self._partial = {"stdout": b"", "stderr": b""}
        self.closed = False
        # The Unix time of the last output, even if that has not finished a line.
        self.appended_at = 0.0

    @classmethod
    def ended(cls, path: str, clock: Clock) -> ContainerLog:
        """The log of a run that has finished, from its file."""
        log = cls(path, clock)
        log.closed = True
        with contextlib.suppress(FileNotFoundError):
            log._size = os.stat(path).st_size
        return log

    def unfinished_line(self, max_bytes: int) -> str:
        """Return the start of the output that no newline has ended yet."""
        return b"".join(self._partial.values())[:max_bytes].decode(errors="replace")

    def sink(self, stream: str) -> LogSink:
        """A sink for ``stdout`` or ``stderr``."""
        return LogSink(self, stream)

    def append(self, stream: str, data: bytes) -> None:
        """Write the complete lines; keep an unfinished one until the rest of it arrives."""
        if not data:
            return
        self.appended_at = self._clock.time()
        if data.find(b"\n") == len(data) - 1 >= 0 and not self._partial[stream]:
            self._write(f"{stamp(self.appended_at)} {stream} F ".encode() + data)
            return
        *lines, rest = (self._partial[stream] + data).split(b"\n")
        entries = [self._entry(stream, line) for line in lines]
        while len(rest) > MAX_LINE_BYTES:
            entries.append(self._entry(stream, rest[:MAX_LINE_BYTES], tag="P"))
            rest = rest[MAX_LINE_BYTES:]
        self._partial[stream] = rest
        if entries:
            self._write(b"".join(entries))

    def _entry(self, stream: str, line: bytes, tag: str = "F") -> bytes:
        return f"{stamp(self._clock.time())} {stream} {tag} ".encode() + line + b"\n"

    def _write(self, data: bytes) -> None:
        try:
            if self._file is None:
                os.makedirs(os.path.dirname(self.path), exist_ok=True)
                self._file = io.FileIO(self.path, "ab")
                self._size = self._file.tell()
            if self._size + len(data) > MAX_FILE_BYTES and self._size:
                self._rotate()
            assert self._file is not None
            self._file.write(data)
            self._size += len(data)
        except OSError:
            # Lose the lines: a full disk must not stop the container.
            pass
        if self._grown is not None:
            self._grown.set()
            self._grown = None

    def _rotate(self) -> None:
        assert self._file is not None
        self._file.close()
        self._file = None
        for number in range(MAX_FILES - 1, 0, -1):
            newer = f"{self.path}.{number - 1}" if number > 1 else self.path
            with contextlib.suppress(FileNotFoundError):
                os.replace(newer, f"{self.path}.{number}")
        self._file = io.FileIO(self.path, "ab")
        self._dropped += self._size
        self._size = 0

    def close(self) -> None:
        """Write unfinished lines and stop the followers, as the container has exited."""
        for stream, rest in self._partial.items():
            if rest:  # without the newline that the program did not write
                self._write(self._entry(stream, rest, tag="P"))
        self._partial = {"stdout": b"", "stderr": b""}
        if self._file is not None:
            self._file.close()
            self._file = None
        self.closed = True
        if self._grown is not None:
            self._grown.set()

    def mark(self) -> asyncio.Event:
        """An event set by the next write, or by the end."""
        if self._grown is None:
            self._grown = asyncio.Event()
        return self._grown

    @property
    def position(self) -> int:
        """Bytes written by this run so far, including rotated files."""
        return self._dropped + self._size

    def since(self, position: int) -> bytes:
        """The bytes written after ``position``, as far as rotation has not deleted them."""
        data = b""
        if position < self._dropped:
            missed = self._dropped - position
            with contextlib.suppress(FileNotFoundError):
                data = _read(f"{self.path}.1")[-missed:]
        with contextlib.suppress(FileNotFoundError), io.FileIO(self.path) as file:
            file.seek(max(0, position - self._dropped))
            data += file.read()
        return data

    def files(self) -> list[str]:
        """The log's files, oldest first."""
        rotated = [f"{self.path}.{n}" for n in range(MAX_FILES, 0, -1)]
        return [path for path in (*rotated, self.path) if os.path.exists(path)]


class LogSink:
    """Standard output or error of a container."""

    __slots__ = ("_log", "_stream")

    def __init__(self, log: ContainerLog, stream: str) -> None:
        self._log = log
        self._stream = stream

    def write(self, data: bytes) -> None:
        """Append the bytes."""
        self._log.append(self._stream, data)

    async def drain(self) -> None:
        """Let other tasks run, which a container that prints without end would block."""
        await asyncio.sleep(0)


async def read_log(log: ContainerLog, options: LogOptions, clock: Clock) -> AsyncIterator[bytes]:
    """Yield what ``kubectl logs`` prints; with ``follow`` continue until the container exits."""
    left = options.limit_bytes
    oldest = stamp(clock.time() - options.since_s).encode() if options.since_s else b""
    mark = log.mark()
    written = log.position
    entries = _entries(b"".join([_read(path) for path in log.files()]))
    if options.tail_lines is not None:
        entries = entries[len(entries) - min(options.tail_lines, len(entries)) :]
    text = b"".join(_shown(entry, options, oldest) for entry in entries)
    if left is not None:
        text = text[:left]
        left -= len(text)
    if text:
        yield text
    while options.follow and left != 0:
        if not log.closed:
            await mark.wait()
        mark = log.mark()
        data, written = log.since(written), log.position
        text = b"".join(_shown(entry, options, oldest) for entry in _entries(data))
        if left is not None:
            text = text[:left]
            left -= len(text)
        if text:
            yield text
        elif log.closed:
            return


def last_output(log: ContainerLog, lines: int) -> bytes:
    """The last lines that a container has written."""
    found: list[bytes] = []
    for path in reversed(log.files()):
        found = _entries(_read(path))[-lines:] + found
        if len(found) >= lines:
            break
    return b"".join(_shown(entry, LogOptions(), b"") for entry in found[-lines:])


def _is_continuation(line: bytes) -> bool:
    """Return whether a line is indented, or only closes the brackets of an earlier one."""
    return line[:1].isspace() or not line.strip().strip(b")]},;")


def last_line(log: ContainerLog) -> tuple[str, float]:
    """Return the last line and its Unix time, skipping a stack trace's frames if possible."""
    try:
        with io.FileIO(log.path) as file:
            start = file.seek(max(0, file.seek(0, os.SEEK_END) - MAX_TAIL_BYTES))
            entries = file.read().split(b"\n")[1 if start else 0 : -1]
        lines = [(_shown(entry + b"\n", LogOptions(), b""), entry) for entry in reversed(entries)]
        text, entry = min(
            (line for line in lines if line[0].strip()), key=lambda line: _is_continuation(line[0])
        )
        written = datetime.datetime.fromisoformat(entry.partition(b" ")[0].decode())
    except OSError, ValueError:  # it is missing, empty or damaged
        return "", 0.0
    return text.strip()[:MAX_LAST_LINE_BYTES].decode(errors="replace"), written.timestamp()


def _entries(data: bytes) -> list[bytes]:
    """Split after each newline; ``splitlines`` would also split at a carriage return."""
    return io.BytesIO(data).readlines()


def _shown(entry: bytes, options: LogOptions, oldest: bytes) -> bytes:
    time, _, rest = entry.partition(b" ")
    _, _, rest = rest.partition(b" ")
    tag, _, text = rest.partition(b" ")
    if oldest and time < oldest:
        return b""
    if tag == b"P":
        text = text[:-1]
    return time + b" " + text if options.timestamps else text


def _read(path: str) -> bytes:
    with io.FileIO(path) as file:
        return file.read()


def _names(directory: str) -> list[str]:
    try:
        return os.listdir(directory)
    except FileNotFoundError, NotADirectoryError:
        return []


def logged_runs(directory: str) -> list[int]:
    """The runs of a container whose logs are on the disk."""
    found = [name.removesuffix(".log") for name in _names(directory) if name.endswith(".log")]
    return [int(number) for number in found if number.isdigit()]


def drop_old_runs(directory: str, current: int) -> None:
    """Remove the logs of runs before the previous one."""
    for name in _names(directory):
        number = name.partition(".")[0]
        if number.isdigit() and int(number) <= current - KEPT_RUNS:
            # A log that cannot be removed must not keep its container from starting.
            with contextlib.suppress(OSError):
                os.unlink(f"{directory}/{name}")


def pod_logs(state_dir: Path, namespace: str, name: str, uid: str) -> str:
    """The directory of a pod's logs."""
    return f"{state_dir}/{LOG_DIRECTORY}/{namespace}_{name}_{uid}"


def remove_pod_logs(directory: str) -> None:
    """Remove all logs of a deleted pod."""
    shutil.rmtree(directory, ignore_errors=True)


def drop_other_logs(state_dir: Path, uids: Container[str]) -> None:
    """Remove the logs of all other pods."""
    directory = f"{state_dir}/{LOG_DIRECTORY}"
    for name in _names(directory):
        if name.rpartition("_")[2] not in uids:
            remove_pod_logs(f"{directory}/{name}")


class PodLogs:
    """The logs of one pod's containers, in its directory."""

    def __init__(self, directory: str, clock: Clock) -> None:
        self._directory = directory
        self._clock = clock
        self._logs: dict[tuple[str, int], ContainerLog] = {}

    def create(self, container: str, number: int) -> ContainerLog:
        """The log of a new run of a container."""
        if number >= KEPT_RUNS:
            drop_old_runs(f"{self._directory}/{container}", number)
        log = ContainerLog(f"{self._directory}/{container}/{number}.log", self._clock)
        self._logs[container, number] = log
        self._logs.pop((container, number - KEPT_RUNS), None)
        return log

    def find(self, container: str, *, previous: bool) -> ContainerLog | None:
        """The log of the container's current run, or of the previous one.

        Runs from before a restart of this node are found by their files.
        """
        directory = f"{self._directory}/{container}"
        known = {number for name, number in self._logs if name == container}
        numbers = sorted({*logged_runs(directory), *known})
        if previous:
            numbers = numbers[:-1]
        if not numbers:
            return None
        log = self._logs.get((container, numbers[-1]))
        return log or ContainerLog.ended(f"{directory}/{numbers[-1]}.log", self._clock)

    def of_run(self, container: str, number: int) -> ContainerLog:
        """The log of one run, which may have finished."""
        path = f"{self._directory}/{container}/{number}.log"
        return self._logs.get((container, number)) or ContainerLog.ended(path, self._clock)

    def remove(self) -> None:
        """Delete all files."""
        remove_pod_logs(self._directory)
