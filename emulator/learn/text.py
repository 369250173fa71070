"""What the learner reads."""

from __future__ import annotations

import os
import re
import shlex
import textwrap
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.commands import Command, selected_cluster
from podwire.emulator.base.fault_kinds import SUBCOMMANDS, names_of
from podwire.emulator.cluster.state.contents import LESSON
from podwire.emulator.cluster.state.home import cluster_directory
from podwire.emulator.learn.lesson import Apply, FaultStep, Lesson, Step

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.learn.exercise import Result

DEFAULT_CLUSTER: Final = "lesson"
# Without arguments, as in "(podwire crash)", a fault's command is only mentioned.
_COMMAND_IN_PROSE: Final = (
    rf"\bpodwire (?!(?:{'|'.join(names_of('link', 'process', 'action'))})[)'])"
    r"(?:exec|shell|trace|diagnose|changes|status|logs|capture|env|kubeconfig|kubectl|calicoctl|ui"
    rf"|{'|'.join(SUBCOMMANDS)}|heal|join|stop|start|down|nodes (?:add|remove))"
    r"\b(?! --name| --help|:)"
)
_PLAIN_COMMAND: Final = re.compile(r"[\w./:,@%+-]+( [\w./:=,@%+ -]*)?")


def in_cluster(prose: str, cluster: str) -> str:
    """Add ``--name`` to the commands in a lesson's prose, whose author cannot know the cluster.

    Never apply this to text from the cluster or to a solution: see ``base/commands.py``.
    """
    return re.sub(_COMMAND_IN_PROSE, lambda found: f"{found[0]} --name {cluster}", prose)


def implied_cluster(selected: str) -> str:
    """Return the cluster of ``podwire learn`` without ``--name``: never one of the user's own."""
    return selected if os.path.exists(cluster_directory(selected) / LESSON) else DEFAULT_CLUSTER


def learn_command(action: str, cluster: str) -> str:
    """The command line of an action of ``podwire learn``."""
    is_implied = cluster == implied_cluster(selected_cluster()) == DEFAULT_CLUSTER
    return f"podwire learn {action}" + ("" if is_implied else f" --name {cluster}")


def introduction(lesson: Lesson, cluster: str) -> str:
    """The scenario, the question, and how to continue."""
    look = f'eval "$(podwire env)"  # first: point kubectl at this cluster\n{lesson.look}'
    goals = "\n".join(f"- {check.goal}" for check in lesson.checks)
    actions = "\n".join(learn_command(each, cluster) for each in ("check", "hint", "stop"))
    parts = (
        f"{lesson.title}\n{'=' * len(lesson.title)}\n\n{lesson.scenario}",
        _section("Background", lesson.concept),
        _section("Your task", f"{lesson.question}\n\n{goals}"),
        _section("Look around (without kubectl, use 'podwire kubectl')", look.strip()),
        _section("Check your repair, get a hint, or remove the cluster", actions),
    )
    return in_cluster("\n\n".join(filter(None, parts)), cluster)


def outcome(results: Sequence[Result], lesson: Lesson) -> str:
    """One line for each goal, in the lesson's order, and the symptom of each that is not met."""
    problems = {each.check.command.where: each.problem for each in results}
    lines = []
    for check in lesson.checks:
        if (problem := problems.get(check.command.where)) is None:
            lines.append(f"wait  {check.goal}")
        else:
            lines.append(
                f"FAIL  {check.goal}\n      {problem}" if problem else f"ok    {check.goal}"
            )
    if len(results) < len(lesson.checks):
        lines.append("The waiting goals need new pods, and are tested when the others are met.")
    return "\n".join(lines)


def solution(lesson: Lesson, cluster: str) -> str:
    """The solution as commands for the learner's shell."""
    return "\n".join(_command_line(step, cluster) for step in lesson.solution)


def _section(heading: str, body: str) -> str:
    return body and f"{heading}:\n\n{textwrap.indent(body, '  ')}"


def _command_line(step: Step, cluster: str) -> str:
    if isinstance(step, Apply):
        end = "EOF"
        while end in step.text:
            end += "_"
        return f"kubectl apply -f - <<'{end}'\n{step.text}\n{end}"
    if isinstance(step, FaultStep):
        subcommand = step.entry.kind.name if step.entry else "heal"
        return str(Command(f"podwire {subcommand}", step.arguments, cluster))
    if not (step.node or step.pod):
        return step.script
    is_plain = _PLAIN_COMMAND.fullmatch(step.script)
    command = step.script if is_plain else f"sh -ec {shlex.quote(step.script)}"
    if step.node:
        return f"{Command('podwire exec', (step.node, '--'), cluster)} {command}"
    namespace = () if step.namespace == "default" else ("-n", step.namespace)
    return f"{Command('kubectl exec', (*namespace, step.pod, '--'))} {command}"
