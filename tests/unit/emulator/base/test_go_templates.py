"""Go templates; test_builtin_kubectl_flags.py also compares results with those of Go."""

from __future__ import annotations

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.templates import execution
from podwire.emulator.base.go.templates.execution import render

VALUE = {"list": [1, 2, 3], "map": {"b": True, "a": "x"}, "text": "hello"}


@pytest.mark.parametrize(
    ("template", "text"),
    [
        ('{{"a}}\\n"}}{{`\\n`}}', "a}}\n\\n"),
        ("a {{- /* comment */ -}} b {{-1}}", "ab -1"),
        ("{{range .list}}{{if eq . 2}}{{continue}}{{end}}{{.}}{{$.map.a}}{{end}}", "1x3x"),
        ("{{range $key, $_ := .map}}{{$key}}{{end}} {{.map}}", "ab map[a:x b:true]"),
        ("{{with .map}}{{.a}}{{end}}{{(.map).b}}", "xtrue"),
        ("{{or 0 .text .missing}} {{and 0 .missing}}", "hello 0"),
        ('{{slice .text 1 3 | printf "%s%4s%%" "a"}}', "a  el%"),
        ('{{printf "%d %s" 1}} {{printf "a" 1}}', "1 %!s(MISSING) a%!(EXTRA int64=1)"),
    ],
)
def test_results(template: str, text: str) -> None:
    assert render(template, VALUE) == text


@pytest.mark.parametrize(
    ("template", "error"),
    [
        ("{{(len .list}}", "unclosed left paren"),
        ("{{.list)}}", "unexpected right paren"),
        ("{{.list |}}", "missing value for command"),
        ("\n{{break}}", ":2: {{break}} outside {{range}}"),
        ("{{if 1}}{{$a := 1}}{{end}}{{$a}}", 'undefined variable "$a"'),
        ('{{define "a"}}{{end}}', "is not emulated"),
        ("{{len 1 2}}", "wrong number of args for len"),
        ('{{lt 1 "a"}}', "incompatible types for comparison"),
        ("{{.text.a}}", "can't evaluate field a"),
        ("{{range .text}}{{end}}", "range can't iterate over hello"),
        ("{{" + "(" * 60 + "}}", "nested parentheses"),
        ("{{range $.list}}" * 9 + "{{end}}" * 9, "more than 1000 steps"),
        ("{{$a := 1}}" + "{{$a = print $a $a}}" * 30, "MiB of text"),
    ],
)
def test_errors(template: str, error: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(execution, "MAX_STEPS", 1000)
    with pytest.raises(UsageError) as raised:
        render(template, VALUE)
    assert error in str(raised.value)
