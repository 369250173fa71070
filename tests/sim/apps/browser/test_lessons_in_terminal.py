"""Each built-in lesson, played through the page's terminal."""

from __future__ import annotations

import contextlib
import re

import pytest

from podwire.apps.learn import catalog, text
from podwire.apps.learn.lesson import parse
from podwire.apps.learn.prose.commands import commands_in
from tests.support.browser_session import PROMPT, Page

# What the shell, kubectl and podwire print when they cannot run a command at all.
CANNOT_RUN = re.compile(
    r": not found|not emulated|is not available|internal error|[Uu]sage:|^error:|^podwire:|"
    r"Error from server|Unable to connect",
    re.MULTILINE,
)


def try_command(page: Page, command: str) -> str:
    """Type a command, cancel its editor, and press Ctrl-C if it waits for traffic."""
    page.messages.clear()
    page.output, deadline = "", page.now_s + 15
    page.send("input", data=f"{command}\r")
    page.until(lambda: PROMPT.search(page.output) or page.of("edit") or page.now_s > deadline)
    if page.of("edit"):
        page.send("edited", text=None)
    elif not PROMPT.search(page.output):
        assert "listening on" in page.output, command
        page.send("input", data="\x03")
    page.until(lambda: PROMPT.search(page.output))
    return page.output.partition("\n")[2]


@pytest.mark.thorough("overlay", "services", "gossip")
@pytest.mark.slow
@pytest.mark.parametrize("name", catalog.NAMES)
def test_printed_commands_work_and_the_solution_solves_the_lesson(name: str) -> None:
    source = catalog.read_source(name)
    lesson = parse(source, name)
    hinted = [command.text for hint in lesson.hints for command in commands_in(hint)]
    assert hinted
    with contextlib.closing(Page()) as page:
        page.start(name=name, lesson=source, edits=True)
        for command in (*lesson.look.splitlines(), *hinted):
            printed = text.in_cluster(command.strip(), text.DEFAULT_CLUSTER)
            output = try_command(page, printed.replace("ADDRESS", "127.0.0.1"))
            assert not CANNOT_RUN.search(output), output
        assert page.run("podwire diagnose")[0] == 1
        page.wait(1)  # two restarts of a Deployment within one second count as one
        assert page.run(text.solution(lesson, text.DEFAULT_CLUSTER))[0] == 0
        checked = page.call("check", "checked")
        assert checked["solved"], checked["text"]
