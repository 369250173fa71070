"""The line editor's search, and what a terminal adds to its line and history."""

from __future__ import annotations

import pytest

from podwire.apps.browser.line_editor import KEY, MAX_HISTORY, MAX_LINE_CHARS, LineEditor

SEARCH, CANCEL, ESCAPE, BACKSPACE = "\x12", "\x07", "\x1b", "\x7f"
UP, DOWN, RIGHT = "\x1b[A", "\x1b[B", "\x1b[C"
HISTORY = ("ip route", "get pods", "ip addr", "get pods", "ping a; ping b")


def edited(*keys: str) -> LineEditor:
    editor = LineEditor()
    for line in HISTORY:
        editor.remember(line)
    for key in keys:
        for each in KEY.findall(key):
            editor.press(each)
    return editor


@pytest.mark.parametrize(
    ("keys", "marked"),
    [
        ((SEARCH, "ip", ESCAPE), "|ip addr"),
        ((SEARCH, "i", "p", " r", ESCAPE), "|ip route"),
        ((SEARCH, "ip", SEARCH, RIGHT), "i|p route"),
        ((SEARCH, "ip", SEARCH, SEARCH, SEARCH, ESCAPE), "|ip route"),
        ((SEARCH, "ping", ESCAPE), "ping a; |ping b"),
        ((SEARCH, "ping", SEARCH, ESCAPE), "|ping a; ping b"),
        ((SEARCH, "ip", UP), "get pods|"),
        ((SEARCH, "get", SEARCH, UP), "ip addr|"),
        (("draft", SEARCH, "ping", DOWN), "draft|"),
        (("draft", "\x02", SEARCH, "ip", CANCEL), "draf|t"),
        ((SEARCH, "ipx", BACKSPACE, ESCAPE), "|ip addr"),
        (("a ip b", SEARCH, "ip", ESCAPE), "a |ip b"),
        ((SEARCH, "ip", ESCAPE, SEARCH, SEARCH, SEARCH, ESCAPE), "|ip route"),
        ((SEARCH, SEARCH, BACKSPACE, ESCAPE), "|"),
    ],
)
def test_search_finds_lines_as_readline_does(keys: tuple[str, ...], marked: str) -> None:
    editor = edited(*keys)
    editor.insert("|")
    assert editor.line == marked


def test_search_shows_its_query_until_the_line_is_submitted() -> None:
    editor = edited(SEARCH)
    assert (editor.is_blank, editor.show()) == (False, "(reverse-i-search)`': ")
    assert "(reverse-i-search)`addr': ip addr" in editor.press("addr")
    assert "(failed reverse-i-search)`addrx': ip addr" in editor.press("x")
    assert (editor.line, editor.before_cursor) == ("ip addr", "ip ")
    assert editor.finish(remember=True).endswith("\x1b[Jip addr")
    assert editor.is_blank
    editor.press(UP)
    assert editor.line == "ip addr"


def test_history_and_inserted_text_are_limited() -> None:
    editor = LineEditor()
    for number in range(MAX_HISTORY + 1):
        editor.remember(str(number))
    for _ in range(MAX_HISTORY + 1):
        editor.press(UP)
    assert editor.line == "1"
    with pytest.raises(OverflowError):
        editor.insert("x" * MAX_LINE_CHARS)
    editor.press(SEARCH)
    with pytest.raises(OverflowError):
        editor.press("x" * (MAX_LINE_CHARS + 1))
