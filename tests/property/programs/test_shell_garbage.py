"""No script and no pattern causes an internal error in the shell or in a command."""

from __future__ import annotations

import asyncio
import contextlib
import shlex

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from podwire.emulator.userland.shell.run import run_command
from tests.support.effort import examples
from tests.support.programs.image_pods import in_virtual_time
from tests.support.programs.shells import memory, place


def joined(parts: list[str], most: int) -> st.SearchStrategy[str]:
    return st.lists(st.sampled_from(parts), max_size=most).map("".join)


PATTERN_PARTS = r"""
    [ [ ] ] [^ [! - -- a z 0 9 * ? + . ^ $ ( ) \( \) (? | \| { } \{ \} , {2,1} {99999999999}
    \ \1 \w [:alpha:] [:none:] [=a=] && ~~ é
"""
PATTERNS = joined(PATTERN_PARTS.split(), 6)
PATTERN_USERS = r"""
    echo $p
    case a in $p) ;; esac
    echo ${p#$p} ${p%%$p} ${p/$p/a} ${p//$p} ${p/%$p}
    [[ a == $p ]]; [[ a =~ $p ]]; [[ a =~ "$p" ]]
    IFS=$p; echo $p; read x y <a
    grep -e "$p" a; grep -Eow -e "$p" a; grep -Px -e "$p" a; grep -r --include "$p" a .
    sed "s/$p/$p/g" a; sed -E "/$p/d" a; sed "y/$p/$p/" a
    awk "/$p/" a; awk -F "$p" '{ gsub(FS, FS); print $1 }' a
    find . -name "$p"; find . -path "$p"; find . -regex "$p"
    tr -- "$p" "$p" <a; tr -s -- "$p" <a; tr -cd -- "$p" <a
    expr a : "$p"
    pgrep -- "$p"; pgrep -fx -- "$p"
    sysctl -a -r "$p"; nstat -- "$p"; ip addr show label "$p"
"""
SCRIPT_PARTS = r"""
    echo printf read set shift trap wait jobs kill eval exit return break local export unset type
    getopts let cd test if then fi for in do done case esac f f() ( ) { } [ ] [[ ]] (( )) $(( $( ${
    ` ' " \ $' $ $x $@ $! x x= x+= = =~ -eq : :- # % / ! * ? - -p -n -- 0 1 -1 08
    99999999999999999999 ** , .. ~ ; ;; & && | > >& >&- 2>&- < << <<< é \xff \u \0
    %1 %s %d %c EXIT SECONDS
"""
SCRIPTS = joined(
    ["\n", *(gap + part + gap for part in SCRIPT_PARTS.split() for gap in ("", " "))], 10
)


def run(script: str, style: str) -> None:
    """Run a script; ``tests/conftest.py`` raises the internal errors that it logs."""

    async def main(_: object) -> None:
        context = place(memory(a="a-z [0]\n"), b"")
        context.cwd, context.style = "/src", style
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(60):
                await run_command(context, ["sh", "-c", script])
        context.processes.end()

    in_virtual_time(main)


# grep -P passes its pattern to Python, which warns about "[[" and "--" in a set.
@pytest.mark.filterwarnings("ignore:Possible .*set:FutureWarning")
@settings(max_examples=examples(48))
@given(PATTERNS)
@example("[2026-12-27]")
@example("[]")
@example("a{99999999999}")
@example("")
def test_any_pattern_is_matched_or_rejected(pattern: str) -> None:
    for line in PATTERN_USERS.strip().splitlines():
        run(f"p={shlex.quote(pattern)}; {line}", "gnu")


@given(SCRIPTS, st.sampled_from(["busybox", "gnu"]))
@example("cat <<<$x; cat <<E\n$x\nE", "gnu")
def test_any_script_is_run_or_rejected(script: str, style: str) -> None:
    run(f"x=$(printf 'a\\377'); {script}", style)
