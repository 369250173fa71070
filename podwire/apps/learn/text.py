"""What the learner reads."""

from __future__ import annotations

import os
import re
import shlex
from typing import TYPE_CHECKING, Final

from podwire.apps.learn.exercise import FAULT_IS_GONE
from podwire.apps.learn.lesson import Apply, Check, FaultStep, GuidedStep, Lesson, Step
from podwire.cluster.state.contents import LESSON
from podwire.cluster.state.home import cluster_directory
from podwire.emulator.base.commands import Command, selected_cluster
from podwire.emulator.base.fault_kinds import SUBCOMMANDS, names_of

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.apps.learn.exercise import Result

DEFAULT_CLUSTER: Final = "lesson"
# Without arguments, as in "(podwire crash)", a fault's command is only mentioned.
_COMMAND_IN_PROSE: Final = (
    rf"\bpodwire (?!(?:{'|'.join(names_of('link', 'process', 'action'))})[)'`])"
    r"(?:exec|shell|trace|diagnose|changes|status|logs|capture|env|kubeconfig|kubectl|calicoctl|ui"
    rf"|{'|'.join(SUBCOMMANDS)}|heal|join|stop|start|down|nodes (?:add|remove))"
    r"\b(?! --name| --help|:)"
)
_INDENT: Final = "  "
_PLAIN_COMMAND: Final = re.compile(r"[\w./:,@%+-]+( [\w./:=,@%+ -]*)?")


def in_cluster(prose: str, cluster: str) -> str:
    """Add ``--name`` to the commands in a lesson's prose, whose author cannot know the cluster.

    Never apply this to text from the cluster or to the result of ``command_line``: see
    ``base/commands.py``.
    """
    return re.sub(_COMMAND_IN_PROSE, lambda found: f"{found[0]} --name {cluster}", prose)


def implied_cluster(selected: str) -> str:
    """Return the cluster of ``podwire learn`` without ``--name``: never one of the user's own."""
    return selected if os.path.exists(cluster_directory(selected) / LESSON) else DEFAULT_CLUSTER


def learn_command(action: str, cluster: str) -> str:
    """The command line of an action of ``podwire learn``."""
    is_implied = cluster == implied_cluster(selected_cluster()) == DEFAULT_CLUSTER
    return f"podwire learn {action}" + ("" if is_implied else f" --name {cluster}")


def prose(markdown: str, cluster: str, indent: str = "") -> str:
    """Return a text of a lesson as the terminal shows it."""
    from podwire.apps.learn.prose.terminal import for_terminal  # the page does not have it

    return in_cluster(for_terminal(markdown, indent), cluster)


def introduction(lesson: Lesson, cluster: str) -> str:
    """The scenario, the question or the first step, and how to continue."""
    from podwire.apps.learn.prose.terminal import indent_commands

    look = f'eval "$(podwire env)"  # first: point kubectl at this cluster\n{lesson.look}'
    commands = in_cluster(indent_commands(look, _INDENT), cluster)
    parts = [
        f"{_heading(lesson.title, '=', cluster)}\n\n{prose(lesson.scenario, cluster)}",
        _section("Background", prose(lesson.concept, cluster, _INDENT)),
    ]
    if lesson.steps:
        parts += (
            _section("Begin with this (without kubectl, use 'podwire kubectl')", commands),
            guided_step(lesson, 0, cluster),
        )
    else:
        task = f"{prose(lesson.question, cluster, _INDENT)}\n\n{_goals(lesson.checks, cluster)}"
        parts += (
            _section("Your task", task),
            _section("Look around (without kubectl, use 'podwire kubectl')", commands),
            _section(
                "Check your repair, get a hint, or remove the cluster",
                _actions(("check", "hint", "stop"), cluster),
            ),
        )
    return "\n\n".join(filter(None, parts))


def guided_step(lesson: Lesson, index: int, cluster: str) -> str:
    """One step of a walk-through, and how to continue."""
    step = lesson.steps[index]
    title = f"Step {index + 1} of {len(lesson.steps)}: {step.title}"
    if step.checks and step.hints:
        actions = _section("Check this step, or get a hint", _actions(("check", "hint"), cluster))
    else:
        heading = "Check this step" if step.checks else "Continue"
        actions = _section(heading, _actions(("check",), cluster))
    parts = (
        _heading(title, "-", cluster),
        prose(step.text, cluster),
        _section("Goals", _goals(step.checks, cluster)),
        actions,
    )
    return "\n\n".join(filter(None, parts))


def outcome(results: Sequence[Result], lesson: Lesson) -> str:
    """One line for each goal, in the lesson's order, and the symptom of each that is not met."""
    problems = {each.check.command.where: each.problem for each in results}
    lines = []
    has_rest = any(each.check is FAULT_IS_GONE for each in results)
    for check in (*lesson.checks, FAULT_IS_GONE) if has_rest else lesson.checks:
        if (problem := problems.get(check.command.where)) is None:
            lines.append(f"wait  {check.goal}")
        else:
            lines.append(
                f"FAIL  {check.goal}\n      {problem}" if problem else f"ok    {check.goal}"
            )
    if len(results) < len(lesson.checks):
        lines.append("The waiting goals need new pods, and are tested when the others are met.")
    lines += dict.fromkeys(each.notice for each in results if each.notice)
    return "\n".join(lines)


def solution(lesson: Lesson, cluster: str) -> str:
    """The solution as commands for the learner's shell."""
    return "\n".join(command_line(step, cluster) for step in lesson.solution)


def step_solution(step: GuidedStep, cluster: str) -> list[str]:
    """The commands that complete a step of a walk-through; the page passes no ``cluster``."""
    from podwire.apps.learn.prose.commands import commands_in, split

    commands = split(step.solution) or [
        each.text for each in commands_in(step.text) if not (each.must_fail or each.is_interactive)
    ]
    return [in_cluster(each, cluster) if cluster else each for each in commands]


def _heading(title: str, underline: str, cluster: str) -> str:
    title = in_cluster(title, cluster)
    return f"{title}\n{underline * len(title)}"


def _section(heading: str, body: str) -> str:
    return body and f"{heading}:\n\n{body}"


def _goals(checks: Sequence[Check], cluster: str) -> str:
    return in_cluster("\n".join(f"{_INDENT}- {check.goal}" for check in checks), cluster)


def _actions(actions: Sequence[str], cluster: str) -> str:
    return "\n".join(_INDENT + learn_command(each, cluster) for each in actions)


def command_line(step: Step, cluster: str) -> str:
    """One step of a solution as a command for the learner's shell."""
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
