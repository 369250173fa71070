"""Line editing, as it appears on a screen."""

from __future__ import annotations

import asyncio
import re
import unicodedata

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.browser.line_editor import MAX_LINE_CHARS
from podwire.emulator.browser.terminal import MAX_TYPE_AHEAD_CHARS, Terminal
from podwire.emulator.userland.shell.context import Pipe

UP, DOWN, RIGHT, LEFT = (f"\x1b[{final}" for final in "ABCD")
HOME, END, DELETE, BACKSPACE = "\x1b[H", "\x1bOF", "\x1b[3~", "\x7f"


def screen(output: str, columns: int) -> tuple[dict[tuple[int, int], str], tuple[int, int]]:
    """Return the visible cells and the cursor of a terminal that wraps as xterm does."""
    cells: dict[tuple[int, int], str] = {}
    row = column = 0
    for count, action, character in re.findall(r"\x1b\[(\d*)([AGJ])|(.)", output, re.DOTALL):
        if action == "A":
            row -= int(count)
        elif action == "G" or character == "\r":
            column = int(count or 1) - 1
        elif action == "J":
            cells = {place: each for place, each in cells.items() if place < (row, column)}
        elif character == "\n":
            row += 1
        else:
            width = 2 if unicodedata.east_asian_width(character) == "W" else 1
            row, column = (row + 1, 0) if column + width > columns else (row, column)
            cells[row, column] = character
            column += width
    visible = {place: each for place, each in cells.items() if each != " "}
    return visible, (row + 1, 0) if column >= columns else (row, column)


def lines_of(*keys: str) -> list[str]:
    """Return the lines that a shell reads, if all keys are typed before its first prompt."""

    async def read() -> list[str]:
        terminal = Terminal()
        terminal.stdin = Pipe()
        for each in keys:
            terminal.type(each)
        for _ in range(10):
            await terminal.request_line("$ ")
        terminal.stdin.close_write()
        return (await terminal.stdin.reader.read()).decode().splitlines()

    return asyncio.run(read())


@pytest.mark.parametrize(
    ("keys", "lines"),
    [
        (f"ac{LEFT}b{HOME}<{END}>\r", ["<abc>"]),
        (f"abc\x01{RIGHT}{DELETE}\x05{BACKSPACE}\r", ["a"]),
        ("one two  \x17x\r", ["one x"]),
        (f"abcd{LEFT}{LEFT}\x15\x05\x19\rabcd{LEFT}\x0b\r", ["cdab", "abc"]),
        ("one two\x1bb\x1bb\x1bf!\r", ["one! two"]),
        (f"a\rb\rb\r{UP}{UP}{UP}\rdraft{UP}{DOWN}{DOWN}\r", ["a", "b", "b", "a", "draft"]),
        ("a\r\n\tb\nc\rrest", ["a", "\tb", "c"]),
        (f"日本e\u0301{BACKSPACE}\x1b[15~\x1b\x00\r", ["日本"]),
        (f"ab{LEFT}\x04\r\x04", ["a", "\x04"]),
        ("discarded\r\x03kept\r", ["kept"]),
    ],
)
def test_keys_edit_the_line(keys: str, lines: list[str]) -> None:
    assert lines_of(keys) == lines


def test_oversized_input_is_discarded_with_all_that_follows() -> None:
    assert lines_of("x" * (MAX_LINE_CHARS + 1) + "\rrest\r") == ["\x03"]
    assert lines_of("a\r", "b\r" * MAX_TYPE_AHEAD_CHARS) == []


@given(
    columns=st.integers(4, 12),
    prompt=st.text("p", min_size=1, max_size=14),
    keys=st.lists(
        st.text("ab 語", min_size=1, max_size=9)
        | st.sampled_from([LEFT, RIGHT, HOME, END, DELETE, BACKSPACE, "\x15", "\x0b", "\x17"])
        | st.just(b"!"),
        max_size=20,
    ),
)
def test_screen_shows_the_line_that_the_shell_receives(
    columns: int, prompt: str, keys: list[str | bytes]
) -> None:
    """A marker typed at the end shows where the editor's cursor was; bytes are output."""

    async def edit() -> tuple[str, str]:
        terminal = Terminal()
        terminal.stdin = Pipe()
        terminal.resize(columns)
        await terminal.request_line(prompt)
        for key in keys:
            terminal.write(key) if isinstance(key, bytes) else terminal.type(key)
        output = terminal.take_output()
        terminal.type("|\r")
        return output, (await terminal.stdin.reader.readline()).decode()

    output, line = asyncio.run(edit())
    before, after = line.removesuffix("\n").split("|")
    before = prompt + "!" * sum(isinstance(key, bytes) for key in keys) + before
    assert screen(output, columns) == (
        screen(before + after, columns)[0],
        screen(before, columns)[1],
    )
