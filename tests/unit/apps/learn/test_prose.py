"""The Markdown of lessons: what the page, the terminal and ``verify`` get from a text."""

from __future__ import annotations

import cProfile
import re
from pathlib import Path
from typing import Any

import pytest

from podwire.apps.learn import text
from podwire.apps.learn.lesson import parse
from podwire.apps.learn.prose.commands import ShownCommand, commands_in, split
from podwire.apps.learn.prose.elements import elements, summary
from podwire.apps.learn.prose.punctuation import MAX_NESTING
from podwire.apps.learn.prose.terminal import for_terminal

RELEASED = sorted(Path(__file__).parents[3].glob("released/lessons/*.yaml"))
HEREDOC = "kubectl apply -f - <<'EOF'\nkind: Pod\n\n---\n  # it's YAML\nEOF"
CONTINUED = "kubectl get pods \\\n  -o wide"
NEW_TAB = "target=_blank rel=noopener noreferrer"


def outline(markdown: str) -> str:
    """Write the page's elements as ``tag attributes(children)``, and commands as ``$[command]``."""

    def write(element: Any) -> str:
        if isinstance(element, str):
            return element
        if "commands" in element:
            return "".join(f"$[{each}]" for each in element["commands"])
        attributes = "".join(f" {key}={value}" for key, value in element["attributes"].items())
        return f"{element['tag']}{attributes}({''.join(map(write, element['children']))})"

    return "".join(map(write, elements(markdown, lambda url: f"copied/{url}")))


@pytest.mark.parametrize(
    ("markdown", "expected"),
    [
        ("**a** *b c*\n(_d_), `<e>`", "p(strong(a) em(b c) (em(d)), code(<e>))"),
        ("***a***. **`b`**: __c d__", "p(em(strong(a)). strong(code(b)): strong(c d))"),
        (r"\*a\* \[b]", "p(*a* [b])"),
        ("# a\n#### b\n> c  \n> d", "h3(a)h4(b)blockquote(p(cbr()d))"),
        ("3. a\n   b\n4. c", "ol start=3(li(a b)li(c))"),
        ("a:\n  - b\n  - c", "p(a:)ul(li(b)li(c))"),
        ("a|b\n-|-\n`c\\|d`|e", "table(thead(tr(th(a)th(b)))tbody(tr(td(code(c|d))td(e))))"),
        ("[a](https://example.com/b)", f"p(a href=https://example.com/b {NEW_TAB}(a))"),
        ("[a](#dns)", f"p(a href=#dns {NEW_TAB}(a))"),
        ("![a *b*](c/d.png)", "p(img src=copied/c/d.png alt=a b())"),
        ("![a](http://example.com/b.png)", f"p(a href=http://example.com/b.png {NEW_TAB}(a))"),
        (f"```sh\n{HEREDOC}\n```", f"$[{HEREDOC}]"),
        (f"~~~Bash fails\n{CONTINUED}\n\nls\n~~~", f"$[{CONTINUED}]$[ls]"),
        ("1. a\n   ```sh\n   ls\n   ```", "ol(li(a$[ls]))"),
        ("```yaml\na: 1\nb: 2\n```\n```\nls\n```", "pre(a: 1\nb: 2)pre(ls)"),
        # The plain text of earlier releases.
        ("a\nb:\n  ls\n  pwd\nc", "p(a b:)$[ls]$[pwd]p(c)"),
        ("a\n===\nb:\n  ls", "h3(a)p(b:)$[ls]"),
        ("a:\n      ls\n\n  # b\n  echo it's\n  pwd", "p(a:)$[ls]$[# b]$[echo it's]$[pwd]"),
        ("a:\n  cat <<E\n  - b\n  ---\n  E", "p(a:)$[cat <<E\n- b\n---\nE]"),
    ],
)
def test_markdown_becomes_elements(markdown: str, expected: str) -> None:
    assert outline(markdown) == expected


@pytest.mark.parametrize(
    "plain",
    [
        "kubectl logs <pod> -n <ns:name>",
        "<script>alert(1)</script> <img src=x> <!-- a --> &amp; &#65;",
        "10.2.*.* and 10.*.0.* and *.*.svc, 2*3*4, cali* or veth*, a * b * c, *.yaml and a.*",
        "ip_forward, rp_filter, _http._tcp.web, __name__",
        "veth*a* or a=_b_",
        r"kubernetes\.io, 'a\|b', \\, \$HOME",
        "items[0](a) and [b]",
        "[node-0]: unreachable",
        "[a](javascript:alert(1)) [b](JaVaScRiPt:x.png) <javascript:c> [d](file:///e.png)",
        "![a](data:image/png;base64,AA) ![b](//example.com/c.png) [d](/e.png)",
    ],
)
def test_plain_text_html_and_unsafe_links_stay_as_written(plain: str) -> None:
    assert outline(plain) == f"p({plain})"
    assert summary(f"{plain}\n\nmore") == plain


@pytest.mark.parametrize("file", RELEASED, ids=lambda path: path.stem)
def test_a_released_lesson_keeps_its_words_and_commands(file: Path) -> None:
    lesson = parse(file.read_text(), file.name)
    for plain in (lesson.scenario, lesson.question, *lesson.hints, lesson.explanation):
        indented = re.findall(r"^  (.*)", plain, re.MULTILINE)
        assert [each.text for each in commands_in(plain)] == indented
        assert all(line.strip() in outline(plain) for line in plain.splitlines())
        assert for_terminal(plain) == plain


@pytest.mark.parametrize(
    "command",
    [HEREDOC, CONTINUED, "a |\n  b", "a &&\nb", "for a in b; do\n  c\ndone", "echo 'a\n\nb'"],
)
def test_a_command_keeps_its_lines(command: str) -> None:
    assert split(f"ls\n{command}\npwd\n") == ["ls", command, "pwd"]


def test_a_block_marks_its_commands() -> None:
    assert commands_in("```sh fails\na\n```\n> ```sh interactive\n> b\n> ```\n\n    c") == [
        ShownCommand("a", must_fail=True),
        ShownCommand("b", is_interactive=True),
        ShownCommand("c"),
    ]


def test_a_terminal_shows_commands_that_can_be_pasted() -> None:
    markdown = f"Run `podwire diagnose`, not `podwire crash`:\n```sh\n{CONTINUED}\n{HEREDOC}\n```"
    assert text.prose(f"{markdown}\n- ```yaml\n  a: 1\n  ```", "mine", " ").split("\n") == [
        " Run `podwire diagnose --name mine`, not `podwire crash`:",
        "   kubectl get pods \\",
        "     -o wide",
        *HEREDOC.split("\n"),
        " -",
        "   a: 1",
    ]


def test_emphasis_beyond_the_nesting_limit_stays_text() -> None:
    def nested(inner: str) -> str:
        return "*a " * MAX_NESTING + inner + " c*" * MAX_NESTING

    assert "em(a *b* c)" in outline(nested("*b*"))
    assert "alt=*b*" in outline(nested("![*b*](d.png)"))


@pytest.mark.parametrize(
    ("opening", "closing"),
    [("*a* ", ""), ("2*3*", ""), ("*a ", " b*"), ("**", "**"), ("_[](#a)_ ", ""), ("a\n***\n", "")],
)
def test_work_is_linear_in_the_number_of_markers(opening: str, closing: str) -> None:
    def calls(count: int) -> int:
        with cProfile.Profile() as profile:
            summary(f"{opening * count}x{closing * count}")
        return sum(entry.callcount for entry in profile.getstats())

    summary("Creates the parser.")
    assert calls(120) < 3.5 * calls(40)
