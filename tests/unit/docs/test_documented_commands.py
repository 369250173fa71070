"""The parser and the matcher behind tests/e2e/docs/test_documented_commands.py."""

from __future__ import annotations

import pytest

from tests.support.documented_commands import Page, Step, matches, parse


def test_blocks_become_steps() -> None:
    page = parse(
        "```sh\none\n\ntwo\n```\n\nProse.\n\n```text\n    out\n```\n\n"
        "<!-- exit code: 28 -->\n```sh\nthree\n```\n\n```python\nx = 1\n\n    \n```\n"
    )
    steps = (Step(("one", "two"), 0, "    out\n"), Step(("three",), 28))
    assert page == Page(steps, ("x = 1\n\n    \n",))


@pytest.mark.parametrize(
    "markdown",
    [
        "Run:\n\n    podwire up\n",
        "```\npodwire up\n```\n",
        "```console\n$ podwire up\n```\n",
        "- Run:\n  ```sh\n  podwire up\n  ```\n",
        "```text\noutput of nothing\n```\n",
        "```sh\nls\n```\n```text\na\n```\n```text\nb\n```\n",
    ],
)
def test_a_block_that_would_go_untested_is_rejected(markdown: str) -> None:
    with pytest.raises(ValueError, match=r"fence|neither"):
        parse(markdown)


@pytest.mark.parametrize(
    ("shown", "output", "expected"),
    [
        ("a   b\n", " a b \r\n\n", True),
        ("a\n", "a\nb\n", False),
        ("b\n", "a\nb\n", False),
        ("a\nc\n", "a\nb\nc\n", False),
        ("a\n…\nc\n", "a\nb\nb\nc\n", True),
        ("…\na\nb\n…\n", "a\na\nb\n", True),
        ("…\nb\n…\na\n…\n", "a\nb\n", False),
        ("took … s\n", "took 1.5 s\n", True),
        ("a … b\n", "a x\ny b\n", False),
        ("[S.]\n", "S\n", False),
        ("to 10.2.73.4:80\n", "to 10.2.5.17:80\n", True),
        ("to 10.2.73.4:80\n", "to 10.3.73.4:80\n", False),
        ("172.17.4.201\n", "172.17.4.202\n", False),
    ],
)
def test_an_excerpt_matches_only_the_output_it_describes(
    shown: str, output: str, expected: bool
) -> None:
    assert matches(shown, output) is expected
