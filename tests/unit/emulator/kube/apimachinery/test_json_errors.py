"""Invalid JSON bodies are rejected with the messages of Go's decoder."""

from __future__ import annotations

import json

import pytest

from podwire.emulator.kube.apimachinery.gotext import json_error


@pytest.mark.parametrize(
    ("text", "told"),
    [
        ("", "unexpected end of JSON input"),
        ("{", "unexpected end of JSON input"),
        ('{"a": "b', "unexpected end of JSON input"),
        ("foo", "invalid character 'f' looking for beginning of value"),
        ("{a: 1}", "invalid character 'a' looking for beginning of object key string"),
        ('{"a" 1}', "invalid character '1' after object key"),
        ('{"a": [1, {"c": "["}] "b": 1}', "invalid character '\"' after object key:value pair"),
        ('{"a": [1 2]}', "invalid character '2' after array element"),
        ("{} x", "invalid character 'x' after top-level value"),
        (r'"\x"', "invalid character 'x' in string escape code"),
    ],
)
def test_invalid_json(text: str, told: str) -> None:
    with pytest.raises(json.JSONDecodeError) as caught:
        json.loads(text)
    assert json_error(caught.value) == told
