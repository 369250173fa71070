"""The input log: its format, its recording, and undo."""

from __future__ import annotations

import base64
import contextlib
import json
import zlib
from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.apps.browser.core import log_format, recorder
from podwire.apps.browser.core.input_log import (
    MAX_DURATION_MS,
    MAX_INPUTS,
    MAX_TEXT_CHARS,
    Digest,
    Input,
    InputLog,
    Kind,
    Moment,
    Origin,
    hash_of_lesson,
)
from podwire.apps.browser.core.log_format import log_from_json, log_to_json, parse_log
from podwire.apps.browser.core.recorder import Recorder, advice_after_difference, describe
from podwire.emulator.base.errors import UsageError
from tests.support.strategies import UNICODE

ORIGIN = Origin(lesson="dns", lesson_hash="ab", seed=3, podwire="0.4.0", python="3.14")
# Version 1 of the format, which every later release must read.
VERSION_1 = {
    "format": "podwire-session",
    "version": 1,
    "lesson": "dns",
    "lessonHash": "ab",
    "podwire": "0.4.0",
    "python": "3.14",
    "seed": 3,
    "inputs": [
        {"type": "command", "text": "echo é", "at": 5, "output": "2:b5b4d65"},
        {"type": "interrupt", "terminal": 1, "at": 5, "output": "0:0"},
        {"type": "save", "text": "a\nb", "at": 61000, "output": "0:0"},
    ],
    "end": {"at": 62000, "output": "1:ffffffff"},
}
LOG = InputLog(
    ORIGIN,
    (
        Input(Kind.COMMAND, "echo é", 0, Moment(5, Digest(2, 0xB5B4D65))),
        Input(Kind.INTERRUPT, "", 1, Moment(5)),
        Input(Kind.SAVE, "a\nb", 0, Moment(61000)),
    ),
    Moment(62000, Digest(1, 0xFFFFFFFF)),
)
JSON_VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(UNICODE),
    lambda inner: (
        st.lists(inner, max_size=2) | st.dictionaries(st.text(UNICODE), inner, max_size=2)
    ),
    max_leaves=3,
)


def link_to(data: bytes) -> bytes:
    encoded = base64.urlsafe_b64encode(zlib.compress(data)).rstrip(b"=")
    return b"https://example.org/course/#dns?session=" + encoded + b"\n"


def with_first_input(**fields: object) -> dict[str, Any]:
    return {"inputs": [{"type": "command", "text": "ls", "at": 1, "output": "0:0", **fields}]}


def test_version_1_is_read_and_written() -> None:
    data = json.dumps(VERSION_1).encode()
    assert log_to_json(LOG) == VERSION_1
    for saved in (data, b"\xef\xbb\xbf" + data, data.decode().encode("utf-16"), link_to(data)):
        assert parse_log(saved) == LOG
    assert parse_log(link_to(data).replace(b"ses", b"s\r\n es")) == LOG


@pytest.mark.parametrize(
    ("change", "error"),
    [
        ({"format": "other"}, "not a saved session"),
        ({"version": 2, "new": 1}, "format version 2, but this Podwire reads version 1"),
        ({"version": True}, "version: expected an integer"),
        ({"source": "checks: []"}, "unknown field 'source'"),
        ({"network": "flannel"}, "either the field lesson or the field network"),
        ({"lesson": ""}, "either the field lesson or the field network"),
        ({"end": {"at": 60999, "output": "0:0"}}, "end.at: expected 61000 to"),
        ({"end": {"at": 61000}}, "end.output: missing"),
        ({"end": {"at": MAX_DURATION_MS + 1, "output": "0:0"}}, "end.at: expected"),
        ({"inputs": [{}] * (MAX_INPUTS + 1)}, f"at most {MAX_INPUTS}"),
        ({"inputs": [[]]}, r"inputs\[0\]: expected an object"),
        (with_first_input(type="exec"), r"inputs\[0\].type: expected one of command"),
        (with_first_input(type="check"), r"unknown field 'inputs\[0\].text'"),
        (with_first_input(text="ls\nreboot"), r"cannot contain the character '\\n'"),
        (with_first_input(text="\x1b[2K"), "cannot contain the character"),
        (with_first_input(text="x" * (MAX_TEXT_CHARS + 1)), "their texts have more than"),
        (with_first_input(terminal=4), "terminal: expected 0 to 3"),
        (with_first_input(terminal=-1), "terminal: expected 0 to 3"),
        (with_first_input(at=0), "at: expected 1 to"),
        (with_first_input(output="1:"), "output: expected a length and a checksum"),
    ],
)
def test_mistake_is_named(change: dict[str, Any], error: str) -> None:
    with pytest.raises(UsageError, match=error):
        log_from_json({**VERSION_1, **change})


@given(key=st.sampled_from([*VERSION_1, "type", "text", "at", "output"]), value=JSON_VALUES)
def test_any_value_is_rejected_or_read_back(key: str, value: object) -> None:
    change = {key: value} if key in VERSION_1 else with_first_input(**{key: value})
    with contextlib.suppress(UsageError):
        log = log_from_json({**VERSION_1, **change})
        assert log_from_json(log_to_json(log)) == log


def test_damaged_or_oversized_file_or_link_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    data = json.dumps(VERSION_1).encode()
    for damaged in (data[:-1], b"", b"\xff\xfe\x00", b"[" * 100_000, link_to(data)[:-9]):
        with pytest.raises(UsageError, match="incomplete"):
            parse_log(damaged)
    monkeypatch.setattr(log_format, "MAX_BYTES", 1000)
    with pytest.raises(UsageError, match="more than 1000 bytes"):
        parse_log(data + b" " * 1000)
    with pytest.raises(UsageError, match="the link is incomplete or damaged"):
        parse_log(link_to(data + b" " * 1000))


def test_undo_removes_a_whole_command_and_returns_to_its_time() -> None:
    kinds = (Kind.SKIP, Kind.ACTION, Kind.COMMAND, Kind.LINE, Kind.INTERRUPT, Kind.CHECK)
    inputs = [Input(kind, "x", 0, Moment(at, Digest(at))) for at, kind in enumerate(kinds, 1)]
    inputs.append(Input(Kind.COMMAND, " ", 0, Moment(9)))
    log = InputLog(ORIGIN, tuple(inputs), Moment(10))
    for kept in (2, 1, 0):
        log = log.undone()
        assert log == InputLog(ORIGIN, tuple(inputs[:kept]), inputs[kept].moment)
    assert log.undone() == log


def play(log: InputLog, outputs: list[str]) -> Recorder:
    """Record a command between each two outputs, a second apart."""
    played = Recorder(log)
    for number, output in enumerate(outputs):
        if number:
            new = Input(Kind.COMMAND, f"step {number}", 0, Moment(number * 1000))
            played.add_input(log.inputs[number - 1] if log.inputs else new)
        for character in output:
            played.add_output(character)
    played.finish_replay()
    return played


@pytest.mark.parametrize(
    ("outputs", "place"),
    [
        (["a", "bc", "de"], ""),
        (["a", "bc", "de and what follows the end"], ""),
        (["A", "BC", "de"], "from the start"),
        (["a", "b", "cde"], "after input 1 at 00:01 (step 1)"),
        (["a", "bc", "d"], "after input 2 at 00:02 (step 2)"),
        (["a", "bc", "dE"], "after input 2 at 00:02 (step 2)"),
    ],
)
def test_replay_names_its_first_difference_and_keeps_the_log(
    outputs: list[str], place: str
) -> None:
    log = play(InputLog(ORIGIN), ["a", "bc", "de"]).log(2500)
    replayed = play(log, outputs)
    expected = place and f"The output differs from the recording {place}."
    assert replayed.divergence(ORIGIN) == expected
    assert replayed.log(2500).inputs == log.inputs


def test_difference_comes_with_what_has_changed() -> None:
    replayed = play(play(InputLog(ORIGIN), ["a"]).log(1), ["b"])
    assert replayed.divergence(replace(ORIGIN, lesson_hash="cd", podwire="0.5.0")).endswith(
        "start. The lesson has changed since the recording. "
        "It was recorded with Podwire 0.4.0, and this is 0.5.0."
    )
    assert hash_of_lesson("a\r\nb\r\n") == hash_of_lesson("a\nb") == "7e18f737311b2dc3"


@pytest.mark.parametrize(
    ("recorded", "advice"),
    [
        ({"podwire": "0.3.0\n"}, "replay it with Podwire 0.3.0\\n, which recorded it"),
        ({"podwire": ""}, "so replay it with the one that exported its site"),
        ({"python": "3.9"}, "edited; if not, replay it as it was recorded, on Python 3.9"),
        ({"lesson_hash": "cd"}, "as it was recorded, and with the lesson's text of that time"),
        ({}, "this release, Podwire 0.4.0, recorded it, so check whether it was edited"),
    ],
)
def test_advice_after_a_difference_names_what_recorded_the_session(
    recorded: dict[str, Any], advice: str
) -> None:
    assert advice_after_difference(replace(ORIGIN, **recorded), ORIGIN).endswith(advice)


@pytest.mark.parametrize(
    ("limit", "value"), [("MAX_INPUTS", 2), ("MAX_TEXT_CHARS", 12), ("MAX_DURATION_MS", 2000)]
)
def test_full_log_ends_where_it_still_replays(
    limit: str, value: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(recorder, limit, value)
    played = play(InputLog(ORIGIN), ["a", "b", "c", "d", "e"])
    assert played.add_input(Input(Kind.CHECK, moment=Moment(5000))) is None
    log = played.log(9000)
    assert len(log.inputs) == 2
    assert log.end.at_ms == (2000 if limit == "MAX_DURATION_MS" else 3000)
    assert not play(log, ["a", "b", "c"]).divergence(ORIGIN)


@pytest.mark.parametrize(
    ("entry", "text"),
    [
        (Input(Kind.COMMAND, "ls \u202e"), "ls \\u202e"),
        (Input(Kind.COMMAND), "Enter"),
        (Input(Kind.ACTION, '{"verb":"cut","targets":["a","b"]}'), "Action on the map: cut a b"),
        (Input(Kind.PROBE, '{"source":"a","target":"b:80"}'), "Probe on the map: a to b:80"),
        (Input(Kind.ACTION, '{"verb":1}\n'), 'Action on the map: {"verb":1}\\n'),
    ],
)
def test_input_is_described_in_one_line(entry: Input, text: str) -> None:
    assert describe(entry) == text


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-le", "utf-16-be"])
def test_link_is_read_as_windows_saves_it(encoding: str) -> None:
    link = link_to(json.dumps(VERSION_1).encode()).decode()
    assert parse_log(f"{link}\r\n".encode(encoding)) == LOG
