"""Fails a block in which several runs of a served object share a variable that it changes.

A change belongs to the code that has run since the last switch between instances.  In real time,
the test can run concurrently with that code, so the application's source must also have a function
that changes the variable by its name.
"""

from __future__ import annotations

import ast
import asyncio
import contextlib
import linecache
import sys
import weakref
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.sim.loop import SimLoop
from podwire.testing.instances import activity
from podwire.testing.serving.modules.project import applications_modules, libraries_modules
from podwire.testing.serving.modules.snapshots import Snapshot, containers_in
from podwire.testing.serving.modules.sources import assigned_names, mutated_names

if TYPE_CHECKING:
    from collections.abc import Generator

    from podwire.testing.instances.instance import Instance
    from podwire.testing.serving.modules.snapshots import Variable
    from podwire.testing.serving.supervision import Watch

# The variables that the error names.
MAX_SHOWN: Final = 5


@contextlib.contextmanager
def checking_shared_state(program: object, watch: Watch, *, is_intended: bool) -> Generator[None]:
    """Add an error to the verdict of a block if its program has changed shared variables."""
    if isinstance(program, str) and is_intended:
        raise UsageError(
            f"shared=True does not apply to {program!r}, whose containers have their own modules: "
            "omit it, or pass the object"
        )
    if isinstance(program, str) or is_intended:
        yield
        return
    changes = _Changes(watch)
    activity.BEFORE_SWITCH.append(changes.check)
    try:
        with activity.following(asyncio.get_running_loop()):
            yield
    finally:
        activity.BEFORE_SWITCH.remove(changes.check)
        if variables := changes.shared_variables():
            watch.errors.append(UsageError(_describe(program, variables)))


class _Changes:
    """Attributes the changes of the application's variables to the programs of one block."""

    def __init__(self, watch: Watch) -> None:
        self._watch = watch
        self._instances: weakref.WeakSet[Instance] = weakref.WeakSet()
        self._run_count = 0
        self._changed: dict[tuple[str, str], Variable] = {}
        self._module_count = len(sys.modules)
        self._modules = applications_modules()
        self._snapshot = Snapshot(containers_in(self._modules))

    def check(self) -> None:
        """Note what has changed since the last switch; any thread may call this."""
        is_programs = bool([each for each in activity.executing() if self._is_of_block(each)])
        if self._has_new_modules():
            # An import may fill the tables of other modules, as it does in each real process.
            self._snapshot = Snapshot(containers_in(self._modules))
        elif changed := self._snapshot.changed():
            if is_programs:
                self._changed |= {(each.module, each.name): each for each in changed}
            watched = [each for each in self._snapshot.variables if each[:2] not in self._changed]
            self._snapshot = Snapshot(watched)

    def shared_variables(self) -> list[Variable]:
        """Return the variables that the program has changed, if it has had several runs."""
        if self._run_count < 2 or not self._changed:
            return []
        of_libraries = _values_of_libraries()
        found = [each for each in self._changed.values() if id(each.container) not in of_libraries]
        trees = self._sources_with({each.name for each in found})
        # A module may have imported the variable from a test, or from another one of these.
        assigned = {module: assigned_names(tree) for module, tree in trees.items()}
        found = [each for each in found if each.name in assigned.get(each.module, ())]
        if not isinstance(self._watch.loop, SimLoop):
            mutated = set[str]().union(*map(mutated_names, trees.values()))
            found = [each for each in found if each.name in mutated]
        return found

    def _is_of_block(self, instance: Instance) -> bool:
        if instance in self._instances:
            return True
        if not any(instance.errors is each.errors for each in [*self._watch.records]):
            return False
        self._instances.add(instance)
        self._run_count += 1
        return True

    def _has_new_modules(self) -> bool:
        if self._module_count == len(sys.modules):
            return False
        known = self._modules
        self._module_count, self._modules = len(sys.modules), applications_modules()
        return not self._modules.keys() <= known.keys()

    def _sources_with(self, names: set[str]) -> dict[str, ast.AST]:
        """Parse the application's modules that mention one of the names."""
        trees: dict[str, ast.AST] = {}
        for module, variables in self._modules.items():
            file = variables["__file__"]
            linecache.checkcache(file)
            source = "".join(linecache.getlines(file))
            if any(each in source for each in names):
                with contextlib.suppress(SyntaxError):  # the file has been edited since its import
                    trees[module] = ast.parse(source)
        return trees


def _values_of_libraries() -> set[int]:
    """Return the IDs of the libraries' variables, for which the application may have an alias."""
    return {id(value) for variables in libraries_modules() for value in list(variables.values())}


def _describe(program: object, variables: list[Variable]) -> str:
    names = sorted(f"{each.module}.{each.name}" for each in variables)
    shown = ", ".join(names[:MAX_SHOWN]) + (" and others" if len(names) > MAX_SHOWN else "")
    return (
        f"the program has changed {shown}, which its replicas or restarts share here, although "
        "each real process would have its own copy. Pass an import string, as in "
        f'serve("{_import_string_of(program)}", …), so that each container imports its own '
        "modules; if the sharing is intended, pass shared=True"
    )


def _import_string_of(program: object) -> str:
    for module, variables in applications_modules().items():
        for name, value in list(variables.items()):
            if value is program:
                return f"{module}:{name}"
    return "MODULE:ATTRIBUTE"
