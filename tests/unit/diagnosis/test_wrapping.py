"""Reports wrap between words, and their commands stay whole."""

from __future__ import annotations

import pytest

from podwire.diagnosis.core.output.wrapping import wrap_report


@pytest.mark.parametrize(
    "label", ["  send  node-0  ", "✗ drop  node-1  ", "  wire          ", "Cause:  ", "12. "]
)
def test_a_long_line_continues_below_its_text(label: str) -> None:
    wrapped = wrap_report(f"{label}10.2.0.1:80 through web-server\n", len(label) + 26)
    assert wrapped == f"{label}10.2.0.1:80 through\n{' ' * len(label)}web-server\n"


def test_only_the_advice_of_a_remedy_is_wrapped() -> None:
    command, diff, below = (
        "podwire exec node-1 -- iptables -F",
        "  + a line of a diff",
        "\n        ",
    )
    wrapped = wrap_report(below.join((f"Remedy: {command}", "Delete the rule.", diff)), 20)
    assert wrapped.split(below) == [f"Remedy: {command}", "Delete the", "rule.", diff]
    wrapped = wrap_report(f"Remedy: This opens the port:{below}{command}", 20)
    assert wrapped.split(below) == ["Remedy: This opens", "the port:", command]


def test_the_text_of_a_wide_label_begins_below_it() -> None:
    assert wrap_report("  send  node-0/client  TCP SYN", 27) == "  send  node-0/client\n    TCP SYN"


@pytest.mark.parametrize(
    "line",
    [
        "Remedy: podwire exec node-1 -- iptables -D INPUT -j DROP",
        "        kubectl label pod web 'note=two  spaces'",
        '  "cause": "a rule on node-1 drops the packets",',
    ],
)
def test_commands_and_json_stay_on_one_line(line: str) -> None:
    assert wrap_report(line, 20) == line


def test_a_command_of_podman_compose_stays_on_one_line() -> None:
    report = "Remedy: Run:\n        podman-compose -p podwire up -d --no-deps node-0"
    assert wrap_report(report, 50) == report
