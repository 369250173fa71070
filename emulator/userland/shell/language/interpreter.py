"""Runs the syntax tree of a script: control flow, pipelines, functions, background jobs."""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import replace
from functools import partial
from types import MappingProxyType
from typing import TYPE_CHECKING, Final

from podwire.emulator.base import linux
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.owner import CURRENT_OWNER
from podwire.emulator.userland.shell.context import MAX_EXPANSION_BYTES, Buffer
from podwire.emulator.userland.shell.language import pipelines
from podwire.emulator.userland.shell.language.builtins import BUILTINS, SPECIAL
from podwire.emulator.userland.shell.language.errors import report
from podwire.emulator.userland.shell.language.expansion import Expander
from podwire.emulator.userland.shell.language.parse import parse_lines
from podwire.emulator.userland.shell.language.patterns import matches
from podwire.emulator.userland.shell.language.redirection import Streams, redirect
from podwire.emulator.userland.shell.language.state import (
    LoopControlError,
    ReturnError,
    ShellExitError,
    State,
)
from podwire.emulator.userland.shell.language.tree import (
    AndOr,
    Calculation,
    Case,
    Condition,
    CountingFor,
    For,
    Function,
    Group,
    If,
    Loop,
    Redirected,
    Simple,
    can_fail,
)
from podwire.emulator.userland.shell.net_files import with_descriptor_file
from podwire.emulator.userland.shell.processes import Process
from podwire.emulator.userland.shell.run import (
    EXIT_SIGINT,
    EXIT_SIGPIPE,
    report_failure,
    run_command,
)

if TYPE_CHECKING:
    from collections.abc import Awaitable, Iterable, Mapping, Sequence

    from podwire.emulator.userland.shell.context import ShellContext
    from podwire.emulator.userland.shell.language.tree import Node, Pipeline, Redirect, Script

# The limit of nested shells, for scripts that call themselves.
MAX_DEPTH: Final = 100
# The limit of functions that call each other, for which real shells have their stack.
MAX_CALLS: Final = 1000
# After so many nested sequences a new task runs the next, for it has a separate Python stack.
_STACK: Final = 25
EXIT_SYNTAX: Final = 2


class Interpreter:
    """One shell; a subshell is a copy."""

    def __init__(
        self,
        ctx: ShellContext,
        arguments: Sequence[str] = ("sh",),
        *,
        options: Iterable[str] = (),
        state: State | None = None,
    ) -> None:
        """``arguments`` are ``$0``, ``$1`` and so on; ``options`` are letters of ``set``."""
        self.ctx = ctx
        if state is None:
            pid = ctx.processes.first_pid if ctx.is_first else ctx.processes.next_pid()
            state = State(
                list(arguments), set(ctx.env), pid, ctx.clock.monotonic, ctx.clock.monotonic()
            )
            state.expands_aliases = ctx.shell != "bash"
            state.inherits_errexit = ctx.shell != "bash" and ctx.style != "busybox"
        self.state = state
        self.state.set_options(options, on=True)
        self.expand = Expander(ctx, self.state, self._substitute, self._substitute_file)
        # The number of sequences on the Python stack, and the status of the last substitution.
        self._level = 0
        self._substituted = 0
        self.signalled = asyncio.Event()
        # In a container's first process: the script's last command, which replaces the shell.
        self._last: Node | None = None
        # Only the outermost shell waits for background jobs, on behalf of its output's reader.
        self._output = None if ctx.is_in_shell else ctx.stdout
        ctx.is_in_shell = True

    async def run_text(self, text: str) -> int:
        """Run a whole script and return its exit status, 2 for a syntax error."""
        if self.ctx.depth > MAX_DEPTH:
            self.ctx.err(f"sh: too many nested shells ({MAX_DEPTH})\n")
            return EXIT_SYNTAX

        # The script's own coroutine is made when the task begins: it may be killed before.
        async def run() -> int:
            return await self.subshell(self.run_lines(text, is_script=True))

        task = asyncio.create_task(run(), name="shell")
        process = self.register(task)
        try:
            return await task
        except asyncio.CancelledError:
            this = asyncio.current_task()
            if process.signal and not (this and this.cancelling()):
                return process.status()
            raise
        finally:
            self.hang_up()

    def hang_up(self) -> None:
        """End the jobs whose output has lost its reader, and those of a shell that was killed."""
        own = [job.process for job in self.state.jobs.values() if job.process.output]
        for process in (*own, *self.ctx.processes.writers(self._output)):
            process.send_signal("HUP")

    def register(self, task: asyncio.Task[int]) -> Process:
        """Let ``kill`` find this shell."""
        process = Process(self.state.pid, task, self.receive_signal)
        descriptors = self.ctx.network.descriptors
        process.release_sockets = partial(descriptors.release_owned_by, CURRENT_OWNER.get())
        if self.ctx.is_first:
            self.ctx.processes.handle_first = self.receive_signal
        else:
            self.ctx.processes.add(process)
        return process

    async def run_lines(self, text: str, *, is_script: bool = False) -> int:
        """Run more text in this shell, as ``eval`` does; ``is_script`` if it is all of its text."""
        status = 0
        for tree, is_last in parse_lines(text, self.state.active_aliases):
            if "n" in self.state.options or not tree.items:
                continue
            if is_script and is_last and self.ctx.is_first:
                self._last = tree.items[-1].parts[-1][1].commands[-1]
            status = await self._sequence(tree)
            if status == EXIT_SIGINT and self.ctx.interrupt.is_set():
                break
        return status

    async def run_tree(self, tree: Script) -> int:
        """Run a command of an interactive shell; raises ShellExitError if it exits the shell."""
        return await self._catch_errors(self._sequence(tree))

    async def finish(self, status: int) -> int:
        """End the shell: run the trap for EXIT, and let its background jobs continue."""
        state = self.state
        if action := state.traps.pop("EXIT", ""):
            self.ctx.status = status
            try:
                await self._catch_errors(self.run_lines(action))
            except ShellExitError as exit_:
                status = exit_.status
        state.jobs.clear()
        is_interactive = self.ctx.tty or self.ctx.send_prompt is not None
        if not (is_interactive or self.ctx.is_first):
            await pipelines.wait_for_writers(self, self._output)
        return status

    async def call(self, words: Sequence[str]) -> int:
        """Call a function."""
        state = self.state
        if len(state.scopes) >= MAX_CALLS:
            raise UsageError(f"{words[0]}: more than {MAX_CALLS} nested function calls")
        await asyncio.sleep(0)  # as in loops, other tasks of the node run too
        arguments, loops = state.arguments, state.loops
        state.arguments, state.loops = [arguments[0], *words[1:]], 0
        state.scopes.append({})
        try:
            return await self.node(state.functions[words[0]])
        except ReturnError as return_:
            return return_.status
        finally:
            while state.local_marks and state.local_marks[-1][0] == len(state.scopes):
                _, letter, name = state.local_marks.pop()
                (state.readonly if letter == "r" else state.exported).discard(name)
            for name, value in state.scopes.pop().items():
                if value is None:
                    self.ctx.env.pop(name, None)
                else:
                    self.ctx.env[name] = value
            state.arguments, state.loops = arguments, loops

    async def external(
        self, words: Sequence[str], assignments: Mapping[str, str], *, replaces: bool = False
    ) -> int:
        """Run a command that is not part of the shell; with ``replaces``, in its place."""
        env = self.state.environment(self.ctx.env) | dict(assignments)
        status = await run_command(
            replace(self.ctx, env=env, is_first=self.ctx.is_first and replaces), words
        )
        if status == EXIT_SIGPIPE and words[0] in ("echo", "printf"):
            # In real shells these are builtins, and the signal terminates the shell.
            raise BrokenPipeError
        return status

    def fork(self, *, keeps_stack: bool = True) -> Interpreter:
        """A copy for a subshell; ``keeps_stack`` is False if a separate task runs it."""
        if self.ctx.depth > MAX_DEPTH:
            raise UsageError(f"too many nested shells ({MAX_DEPTH})")
        inner = Interpreter(self.ctx.subshell(), state=self.state.fork())
        inner.ctx.is_first = False
        inner._level = self._level if keeps_stack else 0
        return inner

    async def subshell(self, work: Awaitable[int]) -> int:
        """Run this whole shell: ``exit`` leaves only this shell."""
        try:
            status = await self._catch_errors(work)
        except ShellExitError as exit_:
            status = exit_.status
        return await self.finish(status)

    async def _catch_errors(self, work: Awaitable[int]) -> int:
        try:
            return await work
        except LoopControlError:
            return 0
        except ReturnError as return_:
            return return_.status
        except UsageError as error:
            with contextlib.suppress(OSError):  # standard error may be closed
                report(self.ctx, error)
            return EXIT_SYNTAX
        except ShellExitError, BrokenPipeError:
            raise
        except Exception as error:
            return report_failure(self.ctx, self.ctx.shell, error)

    async def _substitute(self, script: Script) -> str:
        """The output of a command substitution."""
        inner = self.fork()
        if not self.state.inherits_errexit:
            inner.state.options.discard("e")
        self._substituted, output = await inner._capture(script)
        return output.decode("utf-8", "surrogateescape").replace("\0", "").rstrip("\n")

    async def _substitute_file(self, script: Script) -> str:
        """Run a process substitution to its end, and return the name of a file with its output."""
        status, output = await self.fork()._capture(script)
        if status == EXIT_SIGPIPE:
            raise UsageError(f"<(…) has more than {MAX_EXPANSION_BYTES} bytes; use a pipe")
        self.ctx.files, name = with_descriptor_file(self.ctx.files, output)
        return name

    async def _capture(self, script: Script) -> tuple[int, bytes]:
        """Run commands in this subshell, and return their status and output."""
        self.ctx.stdout = buffer = Buffer()
        try:
            status = await self.subshell(self._sequence(script))
        except BrokenPipeError:
            status = EXIT_SIGPIPE
        await pipelines.wait_for_writers(self, buffer)
        return status, bytes(buffer.data)

    async def _sequence(self, tree: Script) -> int:
        if self._level < _STACK:
            self._level += 1
            try:
                return await self._statements(tree)
            finally:
                self._level -= 1
        level, self._level = self._level, 0
        try:
            return await pipelines.run_in_task(self._statements(tree))
        finally:
            self._level = level

    async def _statements(self, tree: Script) -> int:
        ctx = self.ctx
        status = 0
        for item in tree.items:
            if item.background:
                status = ctx.status = await pipelines.start_job(self, item)
                continue
            status = ctx.status = await self.and_or(item)
            if (ctx.interrupt.is_set() or self.state.signals) and await self._handle_signals():
                return EXIT_SIGINT
        return status

    async def _handle_signals(self) -> bool:
        """Run the traps of signals that have come; returns True if SIGINT aborts the script."""
        ctx, state = self.ctx, self.state
        if ctx.interrupt.is_set():
            if "INT" not in state.traps:
                return True
            ctx.interrupt.clear()
            state.signals.append("INT")
        self.signalled.clear()
        while state.signals:
            name = state.signals.pop(0)
            action = state.traps.get(name)
            if action is None:
                raise ShellExitError(128 + linux.SIGNALS[name])
            status = ctx.status
            await self.run_lines(action)
            ctx.status = status
        return False

    async def and_or(self, tree: AndOr) -> int:
        """Run pipelines joined by ``&&`` and ``||``."""
        state = self.state
        status = 0
        last = len(tree.parts) - 1
        for index, (operator, pipeline) in enumerate(tree.parts):
            if (operator == "&&" and status != 0) or (operator == "||" and status == 0):
                continue
            is_condition = index < last or pipeline.negated
            state.conditions += is_condition
            files = self.ctx.files
            try:
                status = self.ctx.status = await self._pipeline(pipeline)
            finally:
                state.conditions -= is_condition
                self.ctx.files = files  # without the pipeline's process substitutions
            if self.ctx.interrupt.is_set() and "INT" not in state.traps:
                return EXIT_SIGINT
            if (
                status and "e" in state.options and not (is_condition or state.conditions)
                and (len(pipeline.commands) > 1 or can_fail(pipeline.commands[0]))
            ):  # fmt: skip
                raise ShellExitError(status)
        return status

    async def _pipeline(self, tree: Pipeline) -> int:
        if len(tree.commands) == 1:
            status = await self.node(tree.commands[0])
        else:
            status = await pipelines.run_piped(self, tree.commands)
        return int(status == 0) if tree.negated else status

    def receive_signal(self, name: str) -> bool:
        """Note a signal with a trap for when the running command ends; False if it has none."""
        if name not in self.state.traps:
            return False
        self.state.signals.append(name)
        self.signalled.set()
        return True

    async def node(self, node: Node) -> int:
        """Run one command, simple or compound."""
        match node:
            case Simple():
                return await self._simple(node)
            case If():
                for condition, body in node.branches:
                    if await self._condition(condition) == 0:
                        return await self._sequence(body)
                return await self._sequence(node.otherwise) if node.otherwise else 0
            case Loop():
                return await self._loop(node)
            case For() | CountingFor():
                return await self._for(node)
            case Case():
                return await self._case(node)
            case Group():
                if not node.subshell:
                    return await self._sequence(node.body)
                inner = self.fork()
                inner.state.parent_jobs = {}
                return await inner.subshell(inner._sequence(node.body))
            case Function():
                self.state.functions[node.name] = node.body
                return 0
            case Calculation():
                return int(await self.expand.calculate(node.expression) == 0)
            case Condition():
                from podwire.emulator.userland.shell.language.condition import run_condition

                return await run_condition(self, node)
            case Redirected():
                return await self._with_streams(node.redirects, self.node(node.command))

    async def _condition(self, tree: Script) -> int:
        self.state.conditions += 1
        try:
            return await self._sequence(tree)
        finally:
            self.state.conditions -= 1

    async def _loop(self, node: Loop) -> int:
        status = 0
        while await self._goes_on() and (await self._condition(node.condition) == 0) != node.until:
            if self.ctx.interrupt.is_set():
                return EXIT_SIGINT
            ended, status = await self._body(node.body)
            if ended:
                break
        return EXIT_SIGINT if self.ctx.interrupt.is_set() else status

    async def _for(self, node: For | CountingFor) -> int:
        status = 0
        if isinstance(node, For):
            words = self.state.arguments[1:]
            if node.words is not None:
                words = await self.expand.fields(node.words)
            for value in words:
                if not await self._goes_on():
                    return EXIT_SIGINT
                self.state.assign(self.ctx.env, node.name, value)
                ended, status = await self._body(node.body)
                if ended:
                    break
            return status
        await self.expand.calculate(node.start)
        while not node.condition or await self.expand.calculate(node.condition):
            if not await self._goes_on():
                return EXIT_SIGINT
            ended, status = await self._body(node.body)
            if ended:
                break
            await self.expand.calculate(node.step)
        return status

    async def _goes_on(self) -> bool:
        """Let other tasks of the node run; False if Ctrl-C aborts a loop."""
        await asyncio.sleep(self.ctx.loop_pause_s)
        # A loop whose output has no reader stops here, even if its commands ignore that.
        self.ctx.stdout.write(b"")
        return not self.ctx.interrupt.is_set() or not await self._handle_signals()

    async def _body(self, body: Script) -> tuple[bool, int]:
        """Run a loop's body once; returns whether the loop ends, and the status."""
        self.state.loops += 1
        try:
            return False, await self._sequence(body)
        except LoopControlError as control:
            if control.levels > 1 and self.state.loops > 1:
                raise LoopControlError(
                    control.levels - 1, is_continue=control.is_continue
                ) from None
            return not control.is_continue, 0
        finally:
            self.state.loops -= 1

    async def _case(self, node: Case) -> int:
        text = await self.expand.text(node.word)
        status, falls_through = 0, False
        for alternatives, body, operator in node.branches:
            if not falls_through:
                for each in alternatives:
                    if matches(await self.expand.pattern(each), text):
                        break
                else:
                    continue
            status = await self._sequence(body) if body.items else 0
            if operator not in (";&", ";;&"):
                break
            falls_through = operator == ";&"
        return status

    async def _with_streams(self, redirects: Sequence[Redirect], work: Awaitable[int]) -> int:
        """Run with redirected streams."""
        streams = Streams(self.ctx, self.state)
        try:
            if not await redirect(self.ctx, self.state, self.expand, redirects):
                return 1
            return await work
        finally:
            streams.restore()
            if asyncio.iscoroutine(work):
                work.close()

    async def _simple(self, node: Simple) -> int:
        ctx, state = self.ctx, self.state
        ctx.line = node.line
        self._substituted = 0
        words = await self.expand.fields(node.words) if node.words else []
        values: dict[str, str] = {}
        for name, word, is_appended in node.assignments:
            value = await self.expand.text(word)
            if is_appended:
                value = ctx.env.get(name, "") + value
            values[name] = value
            if not words:
                state.assign(ctx.env, name, value)
        if "x" in state.options:
            shown = [f"{name}={value}" for name, value in values.items()]
            ctx.err(f"+ {' '.join([*shown, *words])}\n")
        if not words:
            if node.redirects:
                streams = Streams(ctx, state)
                is_open = await redirect(ctx, state, self.expand, node.redirects)
                streams.restore()
                return self._substituted if is_open else 1
            return self._substituted
        # As shells do, the last command of a script runs in the place of the shell.
        replaces = node is self._last and not state.traps
        if not node.redirects:
            return await self.run(words, values, replaces=replaces)
        streams = Streams(ctx, state)
        try:
            if not await redirect(ctx, state, self.expand, node.redirects):
                return 1
            if words == ["exec"]:
                streams.keep()
                streams = Streams(ctx, state)
                return 0
            return await self.run(words, values, replaces=replaces)
        finally:
            streams.restore()

    async def run(
        self,
        words: list[str],
        values: Mapping[str, str] = MappingProxyType({}),
        *,
        replaces: bool = False,
    ) -> int:
        """Run a function, a builtin or another command; ``values`` are assigned only for it."""
        name = words[0]
        builtin = BUILTINS.get(name)
        is_function = name in self.state.functions and name not in SPECIAL
        if builtin is None and not is_function:
            return await self.external(words, values, replaces=replaces)
        env = self.ctx.env
        before = {each: env.get(each) for each in values}
        for each, value in values.items():
            self.state.assign(env, each, value)
        try:
            if is_function:
                return await self.call(words)
            assert builtin is not None
            return await builtin(self, words)
        finally:
            if name not in SPECIAL:
                for each, earlier in before.items():
                    if earlier is None:
                        env.pop(each, None)
                    else:
                        env[each] = earlier
