"""podwire learn: repair a broken cluster in a guided lesson."""

from __future__ import annotations

import asyncio
import functools
import itertools
import math
import os
import signal
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final, NoReturn

from podwire.apps.learn import catalog, progress, text
from podwire.apps.learn.lesson import GuidedStep, Lesson, parse, parse_and_warn
from podwire.cli.selection import shell_cluster
from podwire.cluster.spec.names import check_cluster_name
from podwire.cluster.state.directory import ClusterDirectory
from podwire.cluster.state.home import cluster_directory
from podwire.emulator.base.browser_mode import AS_IN_BROWSER
from podwire.emulator.base.commands import CLUSTER_VARIABLE, DEFAULT_CLUSTER, Command
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.go.durations import parse_duration_s
from podwire.emulator.base.installation import python_command
from podwire.emulator.host.own_node import own_node

if TYPE_CHECKING:
    import argparse
    from collections.abc import Callable

    from podwire.apps.learn.progress import Progress


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "what",
        nargs="?",
        metavar="LESSON|ACTION",
        help="the name or file of a lesson to start, or an action: show (the task), hint, check, "
        "solution, restart, stop, verify, export or replay (default: list the lessons)",
    )
    parser.add_argument(
        "lessons",
        nargs="*",
        metavar="LESSON",
        help="for verify: the lessons to test in virtual time (default: the built-in ones); "
        "for export: the directory for a static site that runs the lessons in a browser, then "
        "any lesson files to add; for replay: a session that was saved in a browser (- for "
        "standard input), then the file of its lesson unless that is built in",
    )
    parser.add_argument(
        "--only",
        action="store_true",
        help="for export: leave out the built-in lessons, except those that you name",
    )
    parser.add_argument(
        "--name",
        help=f"name of the lesson's cluster (default: ${CLUSTER_VARIABLE} if that is a lesson's, "
        f"or {text.DEFAULT_CLUSTER})",
    )
    parser.add_argument(
        "--strict",
        action="store_true",
        help="for verify: treat notes as failures, such as that a reboot solves the lesson",
    )
    parser.add_argument(
        "--time-limit",
        metavar="DURATION",
        help="for replay: the CPU time after which it exits with 2, such as 30s or 1h; 0 for no "
        "limit (default: 2m plus the session's length, at most 30m)",
    )


def run(args: argparse.Namespace) -> int:
    if args.time_limit is not None and args.what != "replay":
        raise UsageError("--time-limit applies only to 'podwire learn replay'; omit it")
    if args.strict and args.what != "verify":
        raise UsageError("--strict applies only to 'podwire learn verify'; omit it")
    if args.what == "export":
        return _export(args)
    if args.only:
        raise UsageError("--only applies only to export; omit it")
    if args.what == "replay":
        return _replay(args)
    cluster = text.implied_cluster(shell_cluster()) if args.name is None else args.name
    check_cluster_name(cluster)
    if args.what == "verify":
        return _verify(args.lessons or tuple(catalog.BUILT_IN), is_strict=args.strict)
    if args.lessons:
        if args.what not in ACTIONS:
            catalog.read_source(args.what, _WORDS)  # a mistyped action is the better explanation
        raise UsageError(
            f"unexpected argument {args.lessons[0]!r}: pass one lesson or one action, as in "
            "'podwire learn overlay' or 'podwire learn hint'"
        )
    code = _teach(cluster, args.what)
    if args.what != "stop":
        _name_the_shell()
    return code


def _name_the_shell() -> None:
    """Under Compose, name the shell that runs the printed commands, unless the user is in it.

    A prefix for each command would break their variables, pipes and background jobs.
    """
    service = os.environ.get("PODWIRE_COMPOSE_SERVICE")
    # The parent of a process of "docker compose exec" is outside the container.
    if not service or os.getppid() != 0:
        return
    from podwire.cluster.state.start_records import compose_command

    bash = ("bash", "--norc") if own_node() else ("bash",)
    if shell := compose_command(cluster_directory(DEFAULT_CLUSTER), "exec", service, *bash):
        sys.stdout.flush()
        print(f"\nType these commands in this container's shell:\n\n  {shell}", file=sys.stderr)


def _teach(cluster: str, what: str | None) -> int:
    """List the lessons, start one, or run an action of the current one."""
    if what is None:
        return _list(cluster)
    if what not in ACTIONS:
        return _start(cluster, what)
    if (current := progress.load(cluster)) is None:
        raise UsageError(
            f"no lesson is running in cluster {cluster!r}; 'podwire learn' lists the lessons"
        )
    return ACTIONS[what](cluster, current)


def _list(cluster: str) -> int:
    width = max(map(len, catalog.BUILT_IN)) + 2
    groups = {"Walk through a working": catalog.WALKTHROUGHS, "Repair a broken": catalog.FILES}
    for heading, names in groups.items():
        print(f"{heading} cluster:")
        for name in names:
            print(f"  {name:<{width}}{parse(catalog.read_source(name), name).title}")
        print()
    tour, repair = (text.learn_command(next(iter(names)), cluster) for names in groups.values())
    print(f"A repair takes about ten minutes. Start with '{tour}'\nor '{repair}'.")
    if (current := progress.load(cluster)) is not None:
        show = text.learn_command("show", cluster)
        print(f"The current lesson is {current.name}; '{show}' repeats its task.")
    return 0


def _start(cluster: str, name: str) -> int:
    source = catalog.read_source(name, _WORDS)
    lesson = parse_and_warn(source, name)
    current = progress.load(cluster)
    if current is not None and not current.is_solved:
        show, stop = (text.learn_command(action, cluster) for action in ("show", "stop"))
        raise UsageError(
            f"the lesson {current.name} is in progress; continue with '{show}', or end it with "
            f"'{stop}'"
        )
    return _begin(cluster, lesson, name, source, replace=current is not None)


def _begin(cluster: str, lesson: Lesson, name: str, source: str, *, replace: bool) -> int:
    from podwire.apps.learn import session

    if replace:
        session.remove(cluster)
    session.check_vacant(cluster)
    print(f"Preparing cluster {cluster!r} …", file=sys.stderr, flush=True)
    session.start(cluster, lesson, name, source)
    print(text.introduction(lesson, cluster))
    return 0


def _lesson(current: Progress) -> Lesson:
    return parse(current.source, current.name)


def _show(cluster: str, current: Progress) -> int:
    lesson = _lesson(current)
    if not current.step:
        print(text.introduction(lesson, cluster))
    elif current.step < len(lesson.steps):
        print(text.guided_step(lesson, current.step, cluster))
    else:
        _conclude(cluster, current, lesson)
    return 0


def _current_step(cluster: str, current: Progress, lesson: Lesson) -> GuidedStep:
    if current.step == len(lesson.steps):
        restart = text.learn_command("restart", cluster)
        raise UsageError(f"all steps of {current.name} are complete; '{restart}' starts over")
    return lesson.steps[current.step]


def _hint(cluster: str, current: Progress) -> int:
    lesson = _lesson(current)
    hints = _current_step(cluster, current, lesson).hints if lesson.steps else lesson.hints
    current.hints_shown = min(current.hints_shown + 1, len(hints))
    current.save(cluster)
    parts = []
    for number, hint in enumerate(hints[: current.hints_shown], 1):
        shown = text.prose(hint, cluster)
        separator = "\n" if hint.startswith(("```", "~~~", "|", "- ")) else " "
        parts.append(f"Hint {number} of {len(hints)}:{separator}{shown}")
    if current.hints_shown == len(hints):
        state = "That was the last hint" if hints else "This step has no hints"
        solution = text.learn_command("solution", cluster)
        shows = "its commands" if lesson.steps else "a repair"
        parts.append(f"{state}; '{solution}' shows {shows}.")
    print("\n\n".join(parts))
    return 0


def _check(cluster: str, current: Progress) -> int:
    from podwire.apps.learn import session

    restart = text.learn_command("restart", cluster)
    if not current.is_prepared:
        raise PodwireError(f"the lesson's cluster is not prepared; run '{restart}'")
    if not ClusterDirectory(cluster).is_running():
        start = Command("podwire start", (), cluster)
        raise PodwireError(
            f"the lesson's cluster is stopped; resume it with '{start}', or run '{restart}'"
        )
    lesson = _lesson(current)
    # Without a current step, the checks and hints are the lesson's.
    part = next(iter(lesson.steps[current.step :]), lesson)
    if part.checks:
        change = "a step" if lesson.steps else "a repair"
        print(f"Checking; {change} has {lesson.settle_s:g} s to take effect …", file=sys.stderr)
    for number in (signal.SIGTERM, signal.SIGHUP):  # like Ctrl-C, they remove the fresh pods
        signal.signal(number, lambda *_: signal.raise_signal(signal.SIGINT))
    review = asyncio.run(session.check(cluster, lesson, current))
    if review.report:
        print(f"{review.report}\n")
    if not review.has_passed:
        action = "hint" if part.hints else "solution"
        print(f"Not solved yet. For a {action}, run '{text.learn_command(action, cluster)}'.")
        if review.lost:
            print(f"Deleted or replaced: {review.lost}. To start over, run '{restart}'.")
        return 1
    if current.is_solved:
        _conclude(cluster, current, lesson)
    else:
        print(text.guided_step(lesson, current.step, cluster))
    return 0


def _conclude(cluster: str, current: Progress, lesson: Lesson) -> None:
    state = "All steps are complete" if lesson.steps else "Solved"
    print(f"{state}.\n\n{text.prose(lesson.explanation, cluster)}\n")
    if following := dict(itertools.pairwise(catalog.BUILT_IN)).get(current.name):
        print(f"Next lesson: {text.learn_command(following, cluster)}")
    print(f"Remove the cluster: {text.learn_command('stop', cluster)}")


def _solution(cluster: str, current: Progress) -> int:
    lesson, check = _lesson(current), text.learn_command("check", cluster)
    if lesson.steps:
        commands = "\n".join(text.step_solution(_current_step(cluster, current, lesson), cluster))
        print(f"# The commands of step {current.step + 1}. Run them, then '{check}'.")
    else:
        commands = text.solution(lesson, cluster)
        print(f"# One possible repair. Run it, then '{check}'.")
    print(f'eval "$(podwire env --name {cluster})"')
    print(commands)
    return 0


def _restart(cluster: str, current: Progress) -> int:
    return _begin(cluster, _lesson(current), current.name, current.source, replace=True)


def _stop(cluster: str, current: Progress) -> int:
    from podwire.apps.learn import session

    session.remove(cluster)
    print(f"ended the lesson {current.name} and removed cluster {cluster!r}")
    return 0


def _verify(names: tuple[str, ...], *, is_strict: bool) -> int:
    from podwire.apps.learn.verification import verify, verify_tricks

    statuses = set()

    def report(line: str, status: str = "ok") -> None:
        status = "FAIL" if is_strict and status == "note" else status
        statuses.add(status)
        print(f"  {status:<6}{line}", flush=True)

    lessons = [parse_and_warn(catalog.read_source(name), name) for name in names]
    for name, lesson in zip(names, lessons, strict=True):
        print(name, flush=True)
        try:
            if lesson.steps:
                _verify_walkthrough(lesson, report)
            else:
                verify(lesson, report)
                verify_tricks(lesson, report)
        except PodwireError as error:
            report(str(error), "FAIL")
    return 1 if "FAIL" in statuses else 0


def _verify_walkthrough(lesson: Lesson, report: Callable[[str], None]) -> None:
    from podwire.apps.learn.walkthrough_verification import verify_walkthrough
    from podwire.cli.virtual_shell.typist import typist

    verify_walkthrough(lesson, report, typist)


def _export(args: argparse.Namespace) -> int:
    if args.name is not None:
        raise UsageError("--name does not apply to export, which starts no cluster; omit it")
    if not (args.lessons and args.lessons[0]):
        raise UsageError("export needs a directory: podwire learn export DIR [LESSON_FILE ...]")
    from podwire.apps.learn.site.export import export

    directory, *files = args.lessons
    if directory.lower().endswith((".yaml", ".yml")) and not Path(directory).is_dir():
        raise UsageError(f"{directory}: not a directory; the directory comes before the lessons")
    if args.only and not files:
        raise UsageError("--only needs the lessons: podwire learn export DIR LESSON ... --only")
    report = functools.partial(print, file=sys.stderr, flush=True)
    count = export(Path(directory), files, report, only=args.only)
    serve = Command("python3 -m http.server 8000 --bind 127.0.0.1", (f"--directory={directory}",))
    lessons = "1 lesson" if count == 1 else f"{count} lessons"
    print(f"Exported {lessons} and the playground. Publish the directory, or try it with")
    print(f"\n  {serve}\n\nand open http://127.0.0.1:8000/")
    return 0


def _replay(args: argparse.Namespace) -> NoReturn:
    """Continue in an interpreter that behaves like a browser's, without this one's variables."""
    if args.name is not None:
        raise UsageError("--name does not apply to replay, which needs no cluster; omit it")
    if not args.lessons:
        raise UsageError("replay needs a file: podwire learn replay SESSION [LESSON_FILE ...]")
    # A learner's commands run there, and need none of the teacher's secrets.
    variables = {
        name: value
        for name, value in os.environ.items()
        if name.startswith(("PYTHON", "LC_", "LD_")) or name in ("HOME", "LANG", "TMPDIR")
    }
    limit = "" if args.time_limit is None else str(_parse_time_limit(args.time_limit))
    program = ["-X", AS_IN_BROWSER, "-m", "podwire.apps.browser", limit, *args.lessons]
    command = python_command(*program)
    os.execve(command[0], command, variables)


def _parse_time_limit(value: str) -> float:
    """Return the seconds of a duration or a plain number, and infinity for 0."""
    seconds = parse_duration_s(f"{value}s" if value.replace(".", "").isdigit() else value)
    if seconds is None or seconds < 0:
        raise UsageError(
            f"--time-limit must be a duration such as 30s or 1h, or 0 for no limit, got {value!r}"
        )
    return seconds or math.inf


ACTIONS: Final = {
    "show": _show,
    "hint": _hint,
    "check": _check,
    "solution": _solution,
    "restart": _restart,
    "stop": _stop,
}
_WORDS: Final = (*ACTIONS, "verify", "export", "replay")
