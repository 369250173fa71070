"""Functions whose results are compared between Pyodide and Linux.

As a script, it reads a list of ``[function, argument, ...]`` and prints the results as JSON.
"""

from __future__ import annotations

import json
import random
import shlex
import sys
from typing import TYPE_CHECKING, Any

from podwire.apps.learn import catalog
from podwire.apps.learn.exercise import Exercise, describe
from podwire.apps.learn.lesson import parse
from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.go.regexp import compile_regexp
from podwire.emulator.net.sim.world import simulate
from podwire.testing.backends.virtual import Simulated

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.testing.observed import Completed


class Recording(Simulated):
    """Keeps the output of every command."""

    def __init__(self, cluster: str) -> None:
        super().__init__(load_spec(cluster))
        self.outputs: list[str] = []

    def keep(self, argv: Sequence[str], done: Completed) -> Completed:
        self.outputs.append(f"$ {argv[-1]}\n{done.stdout}{done.stderr}[{done.exit_code}]")
        return done

    async def run_on_node(self, node: str, argv: Sequence[str], stdin: str = "") -> Completed:
        return self.keep(argv, await super().run_on_node(node, argv, stdin))

    async def run_in_pod(self, *arguments: Any) -> Completed:
        return self.keep(arguments[3], await super().run_in_pod(*arguments))

    async def type(self, line: str) -> None:
        """Run a line as the page's shell would."""
        from podwire.cli.virtual_shell.commands import run_podwire

        node = self.nodes[0]
        if line.startswith("podwire exec "):
            _, _, node, _, line = line.split(maxsplit=4)
        elif line.startswith("podwire "):
            self.keep([line], await run_podwire(self, shlex.split(line)[1:]))
            return
        await self.run_on_node(node, ("sh", "-c", line))


def lesson_transcript(name: str) -> list[str]:
    """Return the output of a lesson's steps and checks, and of a look before and after."""
    lesson = parse(catalog.read_source(name), name)

    async def play(_: object) -> list[str]:
        machines = Recording(lesson.cluster)
        await machines.start()
        async with machines.client() as api:
            exercise = Exercise(lesson, machines, api, random.Random(0))
            await exercise.prepare()
            for steps in ((), lesson.solution):
                await exercise.perform(steps)
                for line in (*lesson.look.splitlines(), "podwire diagnose"):
                    await machines.type(line)
                machines.outputs.append(describe(await exercise.check()) or "solved")
        await machines.stop()
        return machines.outputs

    return simulate(play)


def commands(cluster: str, lines: list[str]) -> list[str]:
    """Return the output of each line, in a new cluster."""

    async def play(_: object) -> list[str]:
        machines = Recording(cluster)
        await machines.start()
        for line in lines:
            await machines.type(line)
        await machines.stop()
        return machines.outputs

    return simulate(play)


def encryption() -> list[str]:
    """Return the errors of the pod networks' ciphers."""
    from podwire.agents.gossip.core.keyring import KeyRing
    from podwire.agents.weave.core.mesh.ciphers import public_key_of

    errors = []
    for use in (lambda: KeyRing([bytes(16)], bytes), lambda: public_key_of(bytes(32))):
        try:
            use()
        except PodwireError as error:
            errors.append(str(error))
    return errors


def regexps(patterns: list[str], texts: list[str]) -> list[Any]:
    """Return each pattern's error, or its groups and matches."""
    results: list[Any] = []
    for pattern in patterns:
        try:
            compiled = compile_regexp(pattern)
        except PodwireError as error:
            results.append([pattern, str(error)])
        else:
            found = [[compiled.find(text), list(compiled.find_all(text))] for text in texts]
            results.append([pattern, compiled.groups, compiled.names, found])
    return results


if __name__ == "__main__":
    print(json.dumps([globals()[name](*rest) for name, *rest in json.loads(sys.argv[1])]))
