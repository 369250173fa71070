"""podwire learn: repair a broken cluster in a guided lesson."""

from __future__ import annotations

import asyncio
import signal
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.commands import CLUSTER_VARIABLE, Command
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.cli.selection import shell_cluster
from podwire.emulator.cluster.spec.names import check_cluster_name
from podwire.emulator.cluster.state.directory import ClusterDirectory
from podwire.emulator.learn import catalog, progress, text
from podwire.emulator.learn.lesson import Lesson, parse, parse_and_warn

if TYPE_CHECKING:
    import argparse

    from podwire.emulator.learn.progress import Progress


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "what",
        nargs="?",
        metavar="LESSON|ACTION",
        help="the name or file of a lesson to start, or an action: show (the task), hint, check, "
        "solution, restart, stop, verify or export (default: list the lessons)",
    )
    parser.add_argument(
        "lessons",
        nargs="*",
        metavar="LESSON",
        help="for verify: the lessons to test in virtual time (default: the built-in ones); "
        "for export: the directory for a static site that runs the lessons in a browser, then "
        "any lesson files to add",
    )
    parser.add_argument(
        "--name",
        help=f"name of the lesson's cluster (default: ${CLUSTER_VARIABLE} if that is a lesson's, "
        f"or {text.DEFAULT_CLUSTER})",
    )


def run(args: argparse.Namespace) -> int:
    if args.what == "export":
        return _export(args)
    cluster = text.implied_cluster(shell_cluster()) if args.name is None else args.name
    check_cluster_name(cluster)
    if args.what == "verify":
        return _verify(args.lessons or catalog.NAMES)
    if args.lessons:
        if args.what not in ACTIONS:
            catalog.read_source(args.what, _WORDS)  # a mistyped action is the better explanation
        raise UsageError(
            f"unexpected argument {args.lessons[0]!r}: pass one lesson or one action, as in "
            "'podwire learn overlay' or 'podwire learn hint'"
        )
    if args.what is None:
        return _list(cluster)
    if args.what not in ACTIONS:
        return _start(cluster, args.what)
    if (current := progress.load(cluster)) is None:
        raise UsageError(
            f"no lesson is running in cluster {cluster!r}; 'podwire learn' lists the lessons"
        )
    return ACTIONS[args.what](cluster, current)


def _list(cluster: str) -> int:
    for name in catalog.NAMES:
        print(f"{name:<11}{parse(catalog.read_source(name), name).title}")
    print(f"\nEach takes about ten minutes. Start with '{text.learn_command('overlay', cluster)}'.")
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
    from podwire.emulator.learn import session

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
    print(text.introduction(_lesson(current), cluster))
    return 0


def _hint(cluster: str, current: Progress) -> int:
    hints = _lesson(current).hints
    current.hints_shown = min(current.hints_shown + 1, len(hints))
    current.save(cluster)
    shown = enumerate(hints[: current.hints_shown], 1)
    parts = [f"Hint {number} of {len(hints)}: {hint}" for number, hint in shown]
    if current.hints_shown == len(hints):
        solution = text.learn_command("solution", cluster)
        parts.append(f"That was the last hint; '{solution}' shows a repair.")
    print(text.in_cluster("\n\n".join(parts), cluster))
    return 0


def _check(cluster: str, current: Progress) -> int:
    from podwire.emulator.learn import session

    restart = text.learn_command("restart", cluster)
    if not (current.is_prepared and ClusterDirectory(cluster).is_running()):
        raise PodwireError(f"the lesson's cluster is stopped or not prepared; run '{restart}'")
    lesson = _lesson(current)
    print(f"Checking; a repair has {lesson.settle_s:g} s to take effect …", file=sys.stderr)
    for number in (signal.SIGTERM, signal.SIGHUP):  # like Ctrl-C, they remove the fresh pods
        signal.signal(number, lambda *_: signal.raise_signal(signal.SIGINT))
    results, lost = asyncio.run(session.check(cluster, lesson, current.objects))
    current.is_solved = not any(result.problem for result in results)
    current.save(cluster)
    print(text.outcome(results, lesson))
    if not current.is_solved:
        print(f"\nNot solved yet. For a hint, run '{text.learn_command('hint', cluster)}'.")
        if lost:
            print(f"Deleted or replaced: {lost}. To start over, run '{restart}'.")
        return 1
    print(f"\nSolved.\n\n{text.in_cluster(lesson.explanation, cluster)}\n")
    if current.name in catalog.NAMES[:-1]:
        following = catalog.NAMES[catalog.NAMES.index(current.name) + 1]
        print(f"Next lesson: {text.learn_command(following, cluster)}")
    print(f"Remove the cluster: {text.learn_command('stop', cluster)}")
    return 0


def _solution(cluster: str, current: Progress) -> int:
    print(f"# One possible repair. Run it, then '{text.learn_command('check', cluster)}'.")
    print(f'eval "$(podwire env --name {cluster})"')
    print(text.solution(_lesson(current), cluster))
    return 0


def _restart(cluster: str, current: Progress) -> int:
    return _begin(cluster, _lesson(current), current.name, current.source, replace=True)


def _stop(cluster: str, current: Progress) -> int:
    from podwire.emulator.learn import session

    session.remove(cluster)
    print(f"ended the lesson {current.name} and removed cluster {cluster!r}")
    return 0


def _verify(names: tuple[str, ...]) -> int:
    from podwire.emulator.learn.verification import verify

    code = 0
    lessons = [parse_and_warn(catalog.read_source(name), name) for name in names]
    for name, lesson in zip(names, lessons, strict=True):
        print(name, flush=True)
        try:
            verify(lesson, lambda line, status="ok": print(f"  {status:<6}{line}", flush=True))
        except PodwireError as error:
            print(f"  FAIL  {error}", flush=True)
            code = 1
    return code


def _export(args: argparse.Namespace) -> int:
    if args.name is not None:
        raise UsageError("--name does not apply to export, which starts no cluster; omit it")
    if not (args.lessons and args.lessons[0]):
        raise UsageError("export needs a directory: podwire learn export DIR [LESSON_FILE ...]")
    from podwire.emulator.learn.site.export import export

    directory, *files = args.lessons
    if directory.lower().endswith((".yaml", ".yml")) and not Path(directory).is_dir():
        raise UsageError(f"{directory}: not a directory; the directory comes before the lessons")
    count = export(Path(directory), files, lambda line: print(line, file=sys.stderr, flush=True))
    serve = Command("python3 -m http.server 8000 --bind 127.0.0.1", (f"--directory={directory}",))
    print(f"Exported {count} lessons and the playground. Publish the directory, or try it with")
    print(f"\n  {serve}\n\nand open http://127.0.0.1:8000/")
    return 0


ACTIONS: Final = {
    "show": _show,
    "hint": _hint,
    "check": _check,
    "solution": _solution,
    "restart": _restart,
    "stop": _stop,
}
_WORDS: Final = (*ACTIONS, "verify", "export")
