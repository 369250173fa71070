"""Passes the lines that a ``chaos()`` block runs to ``core/anchors``; only forks see lines."""

from __future__ import annotations

import ast
import asyncio
import contextlib
import functools
import linecache
import os
from typing import TYPE_CHECKING

from podwire.emulator.net.sim.loop import SimLoop
from podwire.testing.instances.errors import is_users
from podwire.testing.instances.instance import current_pod, is_dead
from podwire.testing.labels import LISTENERS
from podwire.testing.search.core.anchors import Aimer, AnchorFinder
from podwire.testing.search.core.steps import SECOND, Line
from podwire.testing.search.failure import MAX_CODE_LENGTH
from podwire.testing.search.sites import MAX_SITES, ROUNDING_S

if TYPE_CHECKING:
    from collections.abc import Callable, Generator

    from podwire.testing.search.core.reactor import CodeLocation
    from podwire.testing.search.core.steps import Step
    from podwire.testing.search.plan import ChaosPlan


@contextlib.contextmanager
def anchoring(plan: ChaosPlan, block: int, add: Callable[[Step], None]) -> Generator[None]:
    """If the plan asks for it, pass a block's aimed faults to ``add``, or record their anchors."""
    if plan.is_aimed:
        aimer = Aimer(plan.replayed_in(block))

        def aim(line: Line, now_us: int) -> None:
            for step in aimer.reached(line, now_us):
                add(step)

        for step in aimer.unanchored():
            add(step)
        with _reporting_hits(aim):
            yield
    elif plan.anchored is not None:
        finder = AnchorFinder(plan.replayed_in(block))
        try:
            with _reporting_hits(finder.reached):
                yield
        finally:
            plan.anchored += finder.result()
    else:
        yield


@contextlib.contextmanager
def _reporting_hits(on_hit: Callable[[Line, int], None]) -> Generator[None]:
    """Report each line that runs, with the microseconds since the start of the block."""
    loop = asyncio.get_running_loop()
    assert isinstance(loop, SimLoop)
    began_at = loop.time()
    iteration = loop.iteration
    # A loop that runs a line many times without waiting is one hit.
    seen: set[tuple[str, CodeLocation]] = set()

    def on_site(site: CodeLocation) -> None:
        nonlocal iteration
        if iteration != loop.iteration:
            iteration = loop.iteration
            seen.clear()
        pod = current_pod() or ""
        path, number = site
        is_label = number == 0
        # A replay must not depend on the installed packages that guided the search.
        if is_label or (pod, site) in seen or is_dead() or not is_users(path):
            return
        seen.add((pod, site))
        on_hit(line_at(pod, path, number), int((loop.time() - began_at + ROUNDING_S) * SECOND))

    LISTENERS.append(on_site)
    try:
        yield
    finally:
        LISTENERS.remove(on_site)


@functools.lru_cache(maxsize=MAX_SITES)
def line_at(pod: str, path: str, number: int) -> Line:
    """Describe a line of a source file that a pod runs."""
    function = ""
    for first, last, name in _functions_in(path):
        if first <= number <= last:
            function = name
    code = linecache.getline(path, number).strip()[:MAX_CODE_LENGTH]
    return Line(pod, os.path.basename(path), function, code)


@functools.lru_cache(maxsize=MAX_SITES)
def _functions_in(path: str) -> list[tuple[int, int, str]]:
    """Return the first line, the last line and the name of each function, the outer ones first."""
    try:
        tree = ast.parse("".join(linecache.getlines(path)))
    except SyntaxError, ValueError:  # the code was generated from a template
        return []
    found = []
    for node in ast.walk(tree):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            found.append((node.lineno, node.end_lineno or node.lineno, node.name))
    return found
