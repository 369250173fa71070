"""Generated scripts print the same in the emulated shell as in the real BusyBox and bash.

Where the two real shells disagree, POSIX leaves the result open, and the example is discarded.
``--hypothesis-profile long`` searches with many more examples.
"""

from __future__ import annotations

import asyncio
import shlex
from typing import TYPE_CHECKING

import pytest
from hypothesis import assume, example, given
from hypothesis import strategies as st

from podwire.emulator.userland.shell.run import run_command
from tests.support.programs.real_shells import ask, install_tools, with_end
from tests.support.programs.shells import make_context

if TYPE_CHECKING:
    from pathlib import Path

    Strings = st.SearchStrategy[str]


def choice(words: str) -> Strings:
    return st.sampled_from(words.split())


def joined(parts: Strings, most: int, least: int = 1, separator: str = "") -> Strings:
    return st.lists(parts, min_size=least, max_size=most).map(separator.join)


def filled(template: str, *parts: Strings) -> Strings:
    return st.tuples(*parts).map(lambda values: template % values)


VALUES = joined(st.sampled_from([*"abz0-]![^*?: \\", "ab", "  "]), 5, least=0)
SET_ITEMS = choice(r"a b z 0 9 - - ] [ ! ^ * a-z z-a \] \- '-' '!' [:alpha:] [:digit:] $e $y")
# A range whose upper bound is a character class is undefined.
SETS = filled("[%s]", joined(SET_ITEMS, 4, least=0)).filter(lambda text: "-[:" not in text)
LITERALS = choice(r"""a b z 0 - : ! ^ [ ] * * ? \* \[ \\ '' "" '*' "?" '\' "\a" "\\" "'" """)
PARAMETERS = choice('$x $y $e $u "$x" "$y" "$e" $@ "$@" $* "$*" $1 $# ${#x}')
PATTERNS = joined(LITERALS | SETS | choice('$y "$y"'), 3)


def expansions(words: Strings) -> Strings:
    default = filled("${%s%s%s}", choice("x e u @"), choice("- :- + :+"), words)
    trimmed = filled("${x%s%s}", choice("# ## % %%"), PATTERNS)
    replaced = filled("${x%s%s/%s}", choice("/ //"), PATTERNS, choice("b '' $e"))
    substituted = filled("$(printf '%%s ' %s)", words)
    unquoted = default | trimmed | replaced | substituted
    return joined(words | unquoted | filled('"%s"', unquoted), 2)


WORDS = st.recursive(joined(LITERALS | SETS | PARAMETERS, 3), expansions, max_leaves=3)
SETUP = filled(
    ": >a >b >ab >z >0 >./- >] >.a >'a b'; e=; x=%s; y=%s; set -- %s; %s",
    VALUES.map(shlex.quote),
    VALUES.map(shlex.quote),
    joined(VALUES.map(shlex.quote), 2, least=0, separator=" "),
    st.sampled_from(["", "", "IFS=:; ", "IFS=': '; ", "IFS=; ", "set -f; "]),
)
EXPANDING = st.one_of(
    filled("printf '<%%s>' %s", WORDS),
    filled("v=%s; printf '<%%s>' \"$v\"", WORDS),
    filled("export v=%s; printf '<%%s>' \"$v\"", WORDS),
    filled("case $x in %s) echo yes;; *) echo no;; esac", PATTERNS),
    filled("[[ $x == %s ]]; echo $?", PATTERNS),
)

# A job that blocks until the script's last command, so a shell that waits for it never exits.
SERVER = "while [ -e running ]; do sleep 0.01; done"
STARTS = st.sampled_from(["%s &", "(%s &)", "{ %s & }", "( (%s &) &)", "f() { %s & }; f"])
JOBS = st.one_of(
    STARTS.map(lambda start: start % SERVER),
    STARTS.map(lambda start: f"sh -c '{start % SERVER}' >file"),
    STARTS.map(lambda start: f"( {start % SERVER}\n) | true"),
    STARTS.map(lambda start: f"echo $( {start % (SERVER + ' >file')}\n)"),
    STARTS.map(lambda start: f"echo $( {start % '{ sleep 0.01; echo late; }'}\n)"),
    STARTS.map(lambda start: f"( {start % '{ sleep 0.01; echo late; }'}\n) | cat"),
    filled("(exit %s) & wait $!; echo $?", choice("0 3")),
    st.just("sleep 100 & kill $!; wait $!; echo $?"),
    st.just("set -- $(jobs -p); echo $#"),
    st.just("jobs -p | wc -l"),
    st.just("(jobs -p) | wc -l"),
    st.just("for p in $(jobs -p); do kill $p; wait $p; echo $?; done"),
)


@pytest.fixture(scope="module")
def tools(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return install_tools(tmp_path_factory.mktemp("tools"))


async def emulated(shell: str, style: str, script: str) -> tuple[int, str]:
    context, out, _ = make_context(style)
    context.env, context.cwd = {"HOME": "/root"}, "/tmp"
    async with asyncio.timeout(20):
        return await run_command(context, [shell, "-c", script]), with_end(out.text)


def compare(script: str, tools: Path) -> None:
    expected = ask(["bash"], script, tools)
    assume(expected[0] == 0 and expected == ask(["busybox", "sh"], script, tools))
    assert asyncio.run(emulated("sh", "busybox", script)) == expected
    assert asyncio.run(emulated("bash", "gnu", script)) == expected


@given(setup=SETUP, command=EXPANDING)
@example(setup="", command='echo [2026-12-27] [node-0] [$EMPTY] {"a":[]}')
@example(setup="set -- '' 'a b'; ", command="""printf '<%s>' "${u:-$@}" ${u:-~/a} ${@+b}""")
def test_words_patterns_and_quotes(tools: Path, setup: str, command: str) -> None:
    compare(setup + command, tools)


@given(commands=joined(JOBS, 4, separator="\n"))
def test_background_jobs(tools: Path, commands: str) -> None:
    compare(f": >running\n{commands}\nrm running", tools)
