"""Each reader gets back the values that the YAML writer was given."""

from typing import Any

import pytest
import yaml
from hypothesis import example, given
from hypothesis import strategies as st

from podwire.emulator.base.files.yamltext import load_yaml
from podwire.emulator.kube.manifests.collector import Collector
from podwire.emulator.kube.manifests.writer import documents
from podwire.emulator.kube.manifests.writer.documents import Style, write_yaml
from podwire.emulator.kube.manifests.writer.inline import Unquoted, inline_yaml

STYLES = [each for each in vars(documents).values() if isinstance(each, Style)]
TIME = "2024-05-01T00:00:00Z"
AMBIGUOUS = [
    *("y", "N", "off", "~", "", "<<", "=", "*", "---", "12345e2", "1e999", "0X1f", "0o7", "09"),
    *("22:22", TIME, "a:b", " a\n", "a\n\n", "a\x85b", "a\n\u2028", "\ufeff", "\U0001f600\x7f"),
]
STRINGS = st.sampled_from(AMBIGUOUS) | st.text("019aesxy_.:+-#'\" \n", max_size=8) | st.text()
VALUES = st.recursive(
    STRINGS | st.sampled_from([None, True, 0, -(2**63), 0.5]),
    lambda inner: st.lists(inner) | st.dictionaries(STRINGS, inner),
    max_leaves=4,
)


def assert_is_read_as(text: str, value: Any) -> None:
    assert Collector(pytest.fail).read(text, "output") == [{"data": value}]
    assert load_yaml(text) == [{"data": value}]


@given(VALUES)
@example({each: [each] for each in AMBIGUOUS})
def test_a_document_round_trips_in_each_style(value: Any) -> None:
    for style in STYLES:
        text = write_yaml({"data": value}, style)
        assert_is_read_as(text, value)
        if style.quotes_times:
            assert yaml.safe_load(text) == {"data": value}


@given(VALUES)
@example({each: [each] for each in AMBIGUOUS})
def test_an_inline_value_round_trips_on_one_printable_line(value: Any) -> None:
    for unquoted in Unquoted:
        text = inline_yaml(value, unquoted)
        assert text.isprintable()
        assert_is_read_as(f"data: {text}", value)


@pytest.mark.parametrize(
    ("style", "expected"),
    [
        (documents.CONFIG_FILE, "b:\n- 'y'\n- '1'\n- '*'\na: \"\\xE9\\n\"\n"),
        (documents.CLUSTER_FILE, "b: ['y', '1', '*']\na: \"\\xE9\\n\"\n"),
        (documents.API_RESPONSE, "a: \"\\xE9\\n\"\nb:\n- 'y'\n- '1'\n- '*'\n"),
        (documents.KUBECTL, 'a: |\n  é\nb:\n- "y"\n- "1"\n- \'*\'\n'),
        (documents.CALICOCTL, 'a: |\n  é\nb:\n- "y"\n- "1"\n- "*"\n'),
    ],
)
def test_each_style_keeps_its_released_layout(style: Style, expected: str) -> None:
    assert write_yaml({"b": ["y", "1", "*"], "a": "é\n"}, style) == expected


def test_only_the_old_kubectl_folds_lines_and_leaves_times_unquoted() -> None:
    line = "a" * 90
    assert write_yaml([TIME, f"{line} b"], documents.KUBECTL) == f'- "{TIME}"\n- {line} b\n'
    assert write_yaml([TIME, f"{line} b"], documents.OLD_KUBECTL) == f"- {TIME}\n- {line}\n  b\n"


def test_kubectl_writes_no_aliases() -> None:
    assert write_yaml([[1]] * 2, documents.KUBECTL) == "- - 1\n- - 1\n"


def test_inline_values_keep_their_released_layout() -> None:
    value = {"b": ("1s", "/x"), "a": "é"}
    assert inline_yaml(value) == '{"b": ["1s", "/x"], "a": "é"}'
    assert inline_yaml(value, Unquoted.NAMES_AND_DURATIONS) == '{b: [1s, "/x"], a: "é"}'
    assert inline_yaml(value, Unquoted.ARGUMENTS, sort_keys=True) == '{a: "é", b: ["1s", /x]}'
