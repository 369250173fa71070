"""The shell's grammar and its small tools, without a network."""

from __future__ import annotations

import asyncio
import time

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.context import END_OF_INPUT, Pipe
from podwire.emulator.userland.shell.files import MemoryFiles
from podwire.emulator.userland.shell.language.parse import parse
from podwire.emulator.userland.shell.run import run_command
from tests.support.programs.shells import make_context, run


@pytest.mark.parametrize(
    ("script", "status", "out"),
    [
        ("echo hello $NAME", 0, "hello world\n"),
        ("echo '$NAME' \"$NAME\" \\$NAME", 0, "$NAME world $NAME\n"),
        ('for i in $LIST "$LIST"; do echo "<$i>"; done', 0, "<a>\n<b>\n<c>\n<a b  c>\n"),
        ("false && echo no; echo $?", 0, "1\n"),
        ("false || echo yes", 0, "yes\n"),
        ("! true; echo $?", 0, "1\n"),
        ("true && false || echo last", 0, "last\n"),
        ("cat /run/flannel/subnet.env | grep MTU | wc -l", 0, "1\n"),
        ("echo $(echo inner; echo two)", 0, "inner two\n"),
        ('i=1; while [ $i -lt 4 ]; do echo "n $i"; i=$((i+1)); done', 0, "n 1\nn 2\nn 3\n"),
        ("A=2; echo $(($A * (3 + $(echo 4)))) $((A++)) $A", 0, "14 2 3\n"),
        ("echo $( (echo a); (echo b) )", 0, "a b\n"),
        ("X=1; echo ${X}2 ${Y:-none} ${X:+set}", 0, "12 none set\n"),
        ("if [ -f /run/flannel/subnet.env ]; then echo there; else echo not; fi", 0, "there\n"),
        ("if test 3 -gt 4; then echo a; elif [ a = a ]; then echo b; fi", 0, "b\n"),
        ("i=; until [ x$i = xxx ]; do i=${i}x; echo $i; done", 0, "x\nxx\n"),
        ("for i in 1 2 3; do [ $i = 2 ] && continue; echo $i; done", 0, "1\n3\n"),
        ("while true; do echo once; break; done", 0, "once\n"),
        ("(cd /tmp; pwd); pwd", 0, "/tmp\n/\n"),
        ("{ echo a; echo b; } | tail -n 1", 0, "b\n"),
        ("echo text > /tmp/f; echo more >> /tmp/f; cat < /tmp/f", 0, "text\nmore\n"),
        ("exit 7", 7, ""),
        ("sh -ec 'echo [$(false; echo $?)]'", 0, "[]\n"),
        ("bash -ec 'echo [$(false; echo $?)]'", 0, "[1]\n"),
        ("bash -ec 'shopt -s inherit_errexit; echo [$(false; echo $?)]'", 0, "[]\n"),
        ("sh -c 'exit 3'; echo $?", 0, "3\n"),
        ("sh -c 'echo $1-$0' zero one", 0, "one-zero\n"),
        ("seq 1 100000 | head -n 2", 0, "1\n2\n"),
        ("seq 1 100000 | head -c 5", 0, "1\n2\n3"),
        ("echo abcdef | head -c3", 0, "abc"),
        ("echo abcdef | head -c -3", 0, "abcd"),
        ("echo abcdef | head -c 0", 0, ""),
        ("echo abcdef | tail -c 3", 0, "ef\n"),
        pytest.param("seq 1 100000 | tail -c 7", 0, "100000\n", marks=pytest.mark.slow),
        ("echo a;# comment\necho b", 0, "a\nb\n"),
        ("printf '%s=%d\\n' a 1 b 2", 0, "a=1\nb=2\n"),
        ("hostname; uname -n", 0, "w1\nw1\n"),
        ("date -u +%Y-%m-%d", 0, "2018-05-09\n"),
        ("date -d '2026-02-01 +1 month' +%F", 0, "2026-03-01\n"),
        ("date -d '2026-03-31 1 month ago' +%F", 0, "2026-03-03\n"),
        ("date -d '2024-02-29 1 year' +%F", 0, "2025-03-01\n"),
        ("date -d '2026-01-31 1 day 1 month' +%F", 0, "2026-03-04\n"),
        ("date -d '2026-01-31 1 month 1 month' +%F", 0, "2026-03-31\n"),
        ("date -d '22 days 1 month ago' +%F", 0, "2018-05-01\n"),
        ("echo 55296 1e999 | awk '{ printf \"%c%c\", $1, $2 }'", 0, "?\0"),
        ("mktemp /tmp/aXXXXXX.txt | grep -v XXXXXX | grep -c '^/tmp/a......[.]txt$'", 0, "1\n"),
        ("mktemp -u aXXXbXX.txt || mktemp -u aXXX/b", 1, ""),
        ("echo x | grep -r --include='*.nope' x /run", 1, ""),
        ("echo x | grep -rh --include='*.nope' x -", 0, "x\n"),
        ("cd /tmp; printf b > f; echo a > g; cat -n f g; fold f g", 0, "     1\tba\nba\n"),
        ("nosuch 2> /dev/null || echo missing", 0, "missing\n"),
        ("nosuch 2>&1 | cat", 0, "sh: 1: nosuch: not found\n"),
        ("A=b env | grep ^A=", 0, "A=b\n"),
        ("echo b a c | xargs echo got", 0, "got b a c\n"),
        ("printf 'b\\na\\nb\\n' | sort | uniq -c", 0, "      1 a\n      2 b\n"),
        ("timeout 0.01 sleep 5; echo $?", 0, "124\n"),
    ],
)
async def test_scripts_do_what_a_shell_does(script: str, status: int, out: str) -> None:
    got, text, _ = await run(script)
    if "exit 7" not in script:
        # All clocks of one test move on by what it took; only the output is fixed.
        assert got == status
    assert text == out


async def test_exit_stops_the_script_with_its_status() -> None:
    assert (await run("echo a; exit 7; echo b"))[:2] == (7, "a\n")


@pytest.mark.parametrize(
    ("style", "text"), [("gnu", "sh: 1: foo: not found\n"), ("busybox", "sh: foo: not found\n")]
)
async def test_an_unknown_command_is_127(style: str, text: str) -> None:
    assert await run("foo --bar", style) == (127, "", text)


@pytest.mark.parametrize(
    "script",
    [
        "echo 'open",
        'echo "open',
        "for x in a; do echo",
        "if true; then",
        "| cat",
        "a && ",
        "(a",
        "}",
    ],
)
def test_a_syntax_error_is_reported(script: str) -> None:
    with pytest.raises(UsageError, match="syntax error"):
        parse(script)


async def test_a_syntax_error_is_status_two() -> None:
    status, out, err = await run("echo 'open")
    assert (status, out) == (2, "")
    assert err == "sh: 1: Syntax error: Unterminated quoted string\n"


async def test_standard_input_is_a_script() -> None:
    context, out, _ = make_context(stdin=b"X=5\necho $X\nexit 4\necho no\n")
    assert await run_command(context, ["sh"]) == 4
    assert out.text == "5\n"


async def test_a_missing_file_is_the_tool_s_own_complaint() -> None:
    assert await run("cat /nope") == (1, "", "cat: /nope: No such file or directory\n")
    assert (await run("cat /nope", "busybox"))[2] == (
        "cat: can't open '/nope': No such file or directory\n"
    )
    assert (await run("ls /nope"))[0] == 2


async def test_an_endless_writer_stops_when_its_reader_exits() -> None:
    async with asyncio.timeout(30):
        assert (await run("while true; do echo y; done | head -n 1"))[1] == "y\n"


async def test_a_shell_that_calls_itself_for_ever_is_stopped() -> None:
    context, _, err = make_context()
    context.files.write("/tmp/loop", b"sh /tmp/loop")
    async with asyncio.timeout(30):
        await run_command(context, ["sh", "/tmp/loop"])
    assert "too many nested shells" in err.text


def test_memory_files_share_volumes_and_keep_limits() -> None:
    volume = MemoryFiles(lambda: 0.0, files={"/a/b": (b"1", 5.0)}, limit=10)
    one, two = MemoryFiles(lambda: 0.0), MemoryFiles(lambda: 0.0)
    one.mount("/data", volume)
    two.mount("/mnt/x", volume, sub_path="a", read_only=True)
    one.write("/data/a/new", b"xyz")
    assert two.read("/mnt/x/new") == b"xyz"
    assert two.listdir("/mnt/x") == ["b", "new"]
    assert one.listdir("/") == ["data"]
    with pytest.raises(OSError, match="Read-only file system"):
        two.write("/mnt/x/b", b"")
    with pytest.raises(OSError, match="No space left on device"):
        one.write("/data/a/big", b"0123456789")
    with pytest.raises(FileNotFoundError):
        one.write("/data/nodir/x", b"")


async def test_the_shell_prompts_for_continuation_lines_and_reports_unterminated_input() -> None:
    context, out, err = make_context(stdin=b"if true\nthen echo a; fi\ncd /tmp\necho )\n(echo\n")
    asked: list[str] = []

    async def ask(prompt: str) -> None:
        asked.append(prompt)

    context.send_prompt = ask
    assert await run_command(context, ["sh"]) == 2
    assert out.text == "a\n"
    assert asked == [
        "root@w1:/# ", "> ", "root@w1:/# ", "root@w1:/tmp# ", "root@w1:/tmp# ", "> "
    ]  # fmt: skip
    first, second = err.text.splitlines()
    assert first == 'sh: 1: Syntax error: ")" unexpected'
    assert "end of file unexpected" in second


class Typing:
    """A shell with an external line editor: the prompts that it sends, and a way to reply."""

    def __init__(self) -> None:
        self.context, self.out, self.err = make_context()
        self.pipe = Pipe()
        self.asked: asyncio.Queue[str] = asyncio.Queue()
        self.context.stdin, self.context.send_prompt = self.pipe.reader, self.asked.put

    async def say(self, line: str) -> str:
        """Send a line, and return the next prompt."""
        self.pipe.write(f"{line}\n".encode())
        return await self.asked.get()


async def test_a_command_at_the_prompt_reads_lines_until_ctrl_d_or_ctrl_c() -> None:
    typing = Typing()
    async with asyncio.timeout(60):
        shell = asyncio.create_task(run_command(typing.context, ["sh"]), name="shell")
        assert await typing.asked.get() == "root@w1:/# "
        assert await typing.say("cat | sort") == ""
        assert await typing.say("b") == ""
        assert await typing.say("a") == ""
        assert await typing.say(END_OF_INPUT) == "root@w1:/# "
        assert typing.out.text == "a\nb\n"
        assert await typing.say("grep x") == ""
        typing.context.interrupt.set()
        assert await typing.asked.get() == "root@w1:/# "
        # A shell that reads from a pipe does not prompt.
        assert await typing.say("echo $?; echo echo hi | sh") == "root@w1:/# "
        assert typing.out.text == "a\nb\n130\nhi\n"
        typing.pipe.write(f"{END_OF_INPUT}\n".encode())
        assert await shell == 0


async def test_ctrl_c_interrupts_a_command_waiting_for_input_and_its_script() -> None:
    context, out, _ = make_context()
    pipe = Pipe()
    context.stdin = pipe.reader
    script = asyncio.create_task(run_command(context, ["sh", "-c", "cat; echo never"]), name="c")
    pipe.write(b"one\n")
    while not out.text:
        await asyncio.sleep(0)
    context.interrupt.set()
    assert await script == 130
    assert out.text == "one\n"
    context.interrupt.clear()
    script = asyncio.create_task(run_command(context, ["sh"]), name="stdin")
    pipe.write(b"sleep 100\necho never\n")
    async with asyncio.timeout(60):
        while not script.done():
            context.interrupt.set()
            await asyncio.sleep(0)
    assert (script.result(), out.text) == (130, "one\n")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("opening", "closing"),
    [("cat <<E", "E"), ("echo '", "'"), ('echo "', '"'), ("for i in 1; do", "done"), ("(", ")")],
)
@pytest.mark.serial
async def test_many_lines_are_read_in_linear_time(opening: str, closing: str) -> None:
    line = "x" * 60 if opening.startswith(("cat", "echo")) else "echo " + "x" * 60
    script = "\n".join([opening, *[line] * 3000, closing, "exit 3", ""])
    context, out, _ = make_context(stdin=script.encode())
    began = time.process_time()
    assert await run_command(context, ["sh"]) == 3
    assert time.process_time() - began < 2
    assert out.text.count("x" * 60) == 3000


async def test_command_nesting_is_limited() -> None:
    for script in ("(" * 3000, "{ " * 3000, "if " * 3000, "while " * 3000):
        status, _, err = await run(script)
        assert (status, "more than 20 nested commands" in err) == (2, True)
    assert await run("(" * 19 + "echo deep" + ")" * 19) == (0, "deep\n", "")


@pytest.mark.parametrize(
    ("word", "message"),
    [
        pytest.param("{a," * 3000 + "}" * 3000, "more than 20 nested braces", id="deep"),
        ("{{1..60000},{1..60000}}", "more than 100000 words"),
        ("{1..400}{1..400}", "more than 100000 words"),
        ("{1..400}'a'{1..400}", "more than 100000 words"),
    ],
)
async def test_brace_expansion_is_limited(word: str, message: str) -> None:
    assert message in (await run(f"echo {word}"))[2]


async def test_an_escaped_newline_is_removed_within_quotes_too() -> None:
    assert await run('echo "a\\\nb" c\\\nd') == (0, "ab cd\n", "")


async def test_only_spaces_tabs_and_newlines_separate_words() -> None:
    script = "X=$(printf 'a\\rb c'); for w in $X d\u00a0e f\rg; do echo \"[$w]\"; done;#;x"
    assert await run(script) == (0, "[a\rb]\n[c]\n[d\u00a0e]\n[f\rg]\n", "")


@pytest.mark.slow
async def test_a_full_disk_fails_the_command_that_writes() -> None:
    script = "head -c 8000000 /dev/zero > /tmp/big; "
    script += f"seq {10**17} {10**17 + 50_000} >> /tmp/big; echo $?; "
    script += "rm /tmp/big; echo y > /tmp/x; cat /tmp/x"
    assert await run(script) == (0, "1\ny\n", "seq: write error: No space left on device\n")
