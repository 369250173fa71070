"""Line editing, as it appears on a screen."""

from __future__ import annotations

import asyncio
import re
import unicodedata

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.apps.browser.completion import Completion
from podwire.apps.browser.console import MAX_PENDING_CHARS, MAX_TYPE_AHEAD_CHARS, Console
from podwire.apps.browser.core.input_log import Input, Kind
from podwire.apps.browser.line_editor import MAX_LINE_CHARS
from podwire.apps.browser.run import deliver
from podwire.cli.virtual_shell.terminal import Terminal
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


class Wired:
    """A console and its terminal; as in a run, inputs arrive some time after their keys."""

    def __init__(self) -> None:
        self.inputs: list[Input] = []
        self._delivered = 0
        self.console = Console(lambda: self.terminal.prompt, self._submit, self._complete)
        self.terminal = Terminal(self.console)
        self.terminal.stdin = Pipe()

    def _submit(self, kind: Kind, text: str) -> None:
        self.inputs.append(Input(kind, text))

    @staticmethod
    def _complete(text: str) -> Completion:
        return Completion("ne ", ()) if text == "o" else Completion("", ("ten", "two"))

    def deliver(self) -> None:
        while self._delivered < len(self.inputs):
            self._delivered += 1
            deliver(self.inputs[self._delivered - 1], self.terminal)
            self.console.delivered()

    async def prompt(self, text: str) -> None:
        await self.terminal.request_line(text)
        self.deliver()

    def type(self, *keys: str) -> None:
        for each in keys:
            self.console.type(each)
            self.deliver()


def lines_of(*keys: str) -> list[str]:
    """Return the lines that a shell reads, if all keys are typed before its first prompt."""

    async def read() -> list[str]:
        wired = Wired()
        wired.type(*keys)
        for _ in range(10):
            await wired.prompt("$ ")
        wired.terminal.stdin.close_write()
        return (await wired.terminal.stdin.reader.read()).decode().splitlines()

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


async def test_clicked_commands_wait_for_an_empty_prompt_and_never_run_by_themselves() -> None:
    wired = Wired()
    await wired.prompt("$ ")
    wired.type("typed")
    for command in ("one", "one", "two"):  # the first is a double click
        wired.console.offer(command)
    wired.type("\r")
    await wired.prompt("")  # the program reads its input
    wired.type("data\r")
    await wired.prompt("$ ")
    assert [each.text for each in wired.inputs] == ["typed", "data"]
    for _ in range(3):
        wired.type("\r")
        await wired.prompt("$ ")
    assert [each.text for each in wired.inputs[2:]] == ["one", "two", ""]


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
        wired = Wired()
        wired.console.resize(columns)
        await wired.prompt(prompt)
        for key in keys:
            wired.terminal.write(key) if isinstance(key, bytes) else wired.type(key)
        output = wired.console.take_output()
        wired.type("|\r")
        return output, (await wired.terminal.stdin.reader.readline()).decode()

    output, line = asyncio.run(edit())
    before, after = line.removesuffix("\n").split("|")
    before = prompt + "!" * sum(isinstance(key, bytes) for key in keys) + before
    assert screen(output, columns) == (
        screen(before + after, columns)[0],
        screen(before, columns)[1],
    )


async def test_tab_completes_a_command_and_a_second_one_lists_the_candidates() -> None:
    wired = Wired()
    await wired.prompt("$ ")
    wired.type("o", "\t", "t", "\t")
    assert "ten" not in wired.console.take_output()
    wired.type("\t")
    assert wired.console.take_output().endswith("one t\r\nten  two\r\n$ one t")
    wired.type("\r")
    await wired.prompt("> ")
    wired.type("o", "\t", "\r")
    assert wired.inputs == [Input(Kind.COMMAND, "one t"), Input(Kind.LINE, "o\t")]


async def test_replayed_lines_wait_for_their_prompt_and_enter_the_history() -> None:
    wired = Wired()
    for text in ("first", "second"):
        deliver(Input(Kind.COMMAND, text), wired.terminal)
    for _ in range(3):
        await wired.prompt("$ ")
    assert wired.console.take_output() == "$ first\r\n$ second\r\n$ "
    wired.type(UP, UP, "\r")
    assert wired.inputs == [Input(Kind.COMMAND, "first")]


def test_output_that_the_page_does_not_take_is_bounded() -> None:
    console = Console(lambda: None, print, Wired._complete)
    for number in range(MAX_PENDING_CHARS // 500):
        console.print(f"{number:1000}")
    output = console.take_output()
    assert len(output) <= MAX_PENDING_CHARS
    assert output.endswith(f" {number}")
