"""Scripts and expressions mean in our shell what they mean in bash and dash."""

from __future__ import annotations

import asyncio
import shutil
import subprocess

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from podwire.emulator.userland.shell.language.arithmetic import evaluate
from podwire.emulator.userland.shell.run import run_command
from tests.support.programs.shells import make_context, run

NUMBERS = st.integers(0, 1000).map(str)
EXPRESSIONS = st.recursive(
    NUMBERS,
    lambda inner: st.one_of(
        st.tuples(
            inner,
            st.sampled_from(
                ["+", "-", "*", "==", "!=", "<", "<=", ">", ">=", "&&", "||", "&", "|", "^"]
            ),
            inner,
        ).map(" ".join),
        inner.map("({})".format),
        inner.map("-({})".format),
        inner.map("! {}".format),
    ),
    max_leaves=8,
)


@given(EXPRESSIONS)
@settings(max_examples=40, deadline=None)
def test_expressions_have_the_real_shells_value(expression: str) -> None:
    shell = shutil.which("dash") or shutil.which("sh")
    if shell is None:
        pytest.skip("no shell")
    argv = [shell, "-c", f"echo $(({expression}))"]
    real = subprocess.run(argv, capture_output=True, text=True, check=True).stdout
    assert str(evaluate(expression, {})) == real.strip()


@pytest.mark.parametrize(
    "words",
    [
        "--", "-n -- a", "-x", "-nx", "-ne 'a\\tb'", "-eE 'a\\tb'", "-e 'a\\\\nb'",
        "-e '\\x41\\0101\\e[0m\\q\\'", "-e 'a\\cb' d", "-e 'a\\\\cb'", "-e '\\\\\\cb'", "-n",
    ],
)  # fmt: skip
def test_echo_writes_what_bash_writes(words: str) -> None:
    real = subprocess.run(["bash", "-c", f"echo {words}"], capture_output=True, check=True)
    assert asyncio.run(run(f"echo {words}")) == (0, real.stdout.decode(), "")


@pytest.mark.parametrize(
    "words",
    [
        "'\\033[1m%s\\033[0m\\n' bold", "'%5d|%-5s|%05.1f|%x|%#o|%+d\\n' 42 ab 3.14159 255 8 7",
        "'%s-' a b c", "'%s %s\\n' a b c", "'%d\\n' 0x1f 017 -3 \\'A", "'\\x41\\101\\t\\\\%%\\n'",
        "'\\xc3\\xa9\\n'", "'a\\cb' c", "'%b|%s\\n' 'x\\ty' 'x\\ty'",
        "'%*d|%.2s|%.*s\\n' 5 1 abc 1 xyz",
        "'%c%c\\n' hello world", "'%s\\n'", "'no arguments used\\n' a b", "-- '-%s-\\n' x",
        "'%d\\n'", "'%10.3e|%g\\n' 1234.5 0.0001", "'%u\\n' -1",
    ],
)  # fmt: skip
def test_printf_writes_what_bash_writes(words: str) -> None:
    real = subprocess.run(["bash", "-c", f"printf {words}"], capture_output=True, check=True)
    assert asyncio.run(run(f"printf {words}")) == (0, real.stdout.decode(), "")


def test_printf_reports_invalid_numbers() -> None:
    assert asyncio.run(run("printf '%d.\\n' 1x")) == (1, "0.\n", "printf: 1x: invalid number\n")


SCRIPTS = {
    "a loop over lines": "for i in 1 2\ndo\n echo $i\ndone\n",
    "a condition": "if true\nthen\n\n  echo yes # why\nelse\n echo no\nfi\n",
    "quotes over lines": "echo \"a\nb\" 'c\nd'\n",
    "a joined line": "echo a \\\n b\n",
    "joined by an operator": "true &&\necho and |\ncat\n",
    "a substitution": "echo $(\necho in\n)\n",
    "variables last": "X=5\nX=$((X + 1))\ncd /tmp\npwd\necho $X\n",
    "a here-document": 'X=5\ncat <<END; echo after\nx is $X "$(echo y)" \\$X\n\nEND\n',
    "a literal one": "cat <<'END'\n$X `y` \\$\nEND\n",
    "one with tabs": "cat <<-END\n\t\ta\n\tb\n\tEND\n",
    "two of them": "cat <<A; cat <<B\na\nA\nb\nB\n",
    "one in a loop": "for i in 1 2; do\ncat <<E\nn $i\nE\ndone\n",
    "piped": "cat <<E | wc -l\n1\n2\nE\n",
    "its own status": "false\n",
    "an end": "echo one\nexit 3\necho two\n",
    "no last end of line": "echo a\necho b",
}


@pytest.mark.parametrize("name", SCRIPTS)
def test_a_script_on_standard_input_does_what_it_does_in_bash(name: str) -> None:
    script = SCRIPTS[name].encode()
    real = subprocess.run(["bash"], input=script, capture_output=True, check=False)
    assert real.stderr == b""

    async def ours(*argv: str, stdin: bytes | None = None) -> tuple[int, str, str]:
        context, out, err = make_context(stdin=stdin)
        return await run_command(context, ["sh", *argv]), out.text, err.text

    expected = (real.returncode, real.stdout.decode(), "")
    assert asyncio.run(ours(stdin=script)) == expected
    assert asyncio.run(ours("-c", script.decode())) == expected


def test_backquotes_within_backquotes_are_escaped() -> None:
    script = "NAME=world; echo `echo \\`echo a\\` '\\\\x' \\$NAME`"
    real = subprocess.run(["sh", "-c", script], capture_output=True, check=True)
    assert real.stdout == b"a \\x world\n"
    assert asyncio.run(run(script)) == (0, real.stdout.decode(), "")
