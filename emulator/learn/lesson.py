"""A lesson, and the reader of its file; docs/lessons.md describes the format."""

from __future__ import annotations

import json
import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, TypeVar

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.yamltext import load_yaml
from podwire.emulator.cluster.spec.cluster_file import load_spec
from podwire.emulator.cluster.spec.fields import TOP, Fields, type_name

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

T = TypeVar("T")

# The fields of the cluster file that a lesson may set: none of them reaches the host.
CLUSTER_FIELDS: Final = (
    *("nodes", "clients", "network", "era", "rbac", "systemPods", "kubeProxy", "ipFamily"),
    *("racks", "spines", "zones", "routers", "links"),
)
# Of each kind: nodes, clients and routers.
MAX_MACHINES: Final = 10
MAX_ITEMS: Final = 50
DEFAULT_SETTLE_S: Final = 5.0
MAX_SETTLE_S: Final = 300.0
_CONTROL_CHARACTER: Final = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\ud800-\udfff]")
_POD: Final = re.compile(r"([a-z0-9-]+/)?[a-z0-9][a-z0-9.-]*")


@dataclass(frozen=True)
class Command:
    """A script for the emulated shell of a machine or a pod."""

    # The place in the file, such as ``setup[0]``.
    where: str
    script: str
    # Without either, the script starts with kubectl and runs on the first node.
    node: str = ""
    pod: str = ""
    namespace: str = "default"


@dataclass(frozen=True)
class Apply:
    """Objects to create or update."""

    where: str
    text: str
    objects: tuple[dict[str, Any], ...]


Step = Command | Apply


@dataclass(frozen=True)
class Check:
    """A goal, and the command whose result shows whether it is met."""

    goal: str
    command: Command
    exit_code: int
    # Text that the standard output must contain.
    output: str


@dataclass(frozen=True)
class Lesson:
    """The contents of a lesson file."""

    title: str
    scenario: str
    concept: str
    question: str
    look: str
    # The text of a cluster file.
    cluster: str
    setup: tuple[Step, ...]
    fault: tuple[Step, ...]
    checks: tuple[Check, ...]
    settle_s: float
    hints: tuple[str, ...]
    solution: tuple[Step, ...]
    # Each is a wrong repair, which the checks must reject.
    shortcuts: tuple[tuple[Step, ...], ...]
    explanation: str


def parse(text: str, file: str) -> Lesson:
    """Read a lesson; raises UsageError with the file, the place and the remedy."""
    try:
        documents = [each for each in load_yaml(text) if each is not None]
        if len(documents) != 1 or not isinstance(documents[0], dict):
            raise UsageError("expected one YAML mapping with title, scenario and the other fields")
        return _lesson(documents[0])
    except UsageError as error:
        raise UsageError(f"{file}: {error}") from None


def _lesson(document: dict[Any, Any]) -> Lesson:
    texts = ("title", "scenario", "concept", "question", "look", "explanation")
    lists = ("setup", "fault", "checks", "hints", "solution", "shortcuts")
    top = _fields(document, TOP, (*texts, "cluster", "settle", *lists))
    cluster, machines = _cluster(top.get("cluster", {}))
    settle_s = top.seconds("settle", DEFAULT_SETTLE_S, 0)
    if settle_s > MAX_SETTLE_S:
        raise UsageError(f"settle: must be at most {MAX_SETTLE_S:g}s")

    def items(name: str, read: Callable[[object, str], T], optional: bool = False) -> tuple[T, ...]:
        return () if optional and name not in top else _list(top.get(name, None), name, read)

    def step(value: object, where: str) -> Step:
        return _step(value, where, machines)

    return Lesson(
        title=" ".join(_required(top, "title").split()),
        scenario=_required(top, "scenario"),
        concept=_optional(top, "concept"),
        question=_required(top, "question"),
        look=_optional(top, "look"),
        cluster=cluster,
        setup=items("setup", step, optional=True),
        fault=items("fault", step),
        checks=items("checks", lambda value, where: _check(value, where, machines)),
        settle_s=settle_s,
        hints=items("hints", _text),
        solution=items("solution", step),
        shortcuts=items("shortcuts", lambda value, where: _list(value, where, step), optional=True),
        explanation=_required(top, "explanation"),
    )


def _fields(value: object, where: str, known: Sequence[str]) -> Fields:
    """A mapping; unknown fields are reported first, since a typo also makes a field missing."""
    fields = Fields(value, where)
    for name in known:
        fields.get(name, None)
    fields.refuse_unknown()
    return fields


def _text(value: object, where: str) -> str:
    if value is None or (isinstance(value, str) and not value.strip()):
        raise UsageError(f"{where}: missing or empty; add its text")
    if not isinstance(value, str):
        raise UsageError(
            f"{where}: expected text, found {type_name(value)}; put it in quotes, or in an "
            "indented block after '|'"
        )
    if found := _CONTROL_CHARACTER.search(value):
        raise UsageError(f"{where}: remove the control character {found[0]!r}")
    return value.strip()


def _required(fields: Fields, name: str) -> str:
    return _text(fields.get(name, None), fields.path(name))


def _optional(fields: Fields, name: str) -> str:
    return _required(fields, name) if name in fields else ""


def _list(value: object, where: str, read: Callable[[object, str], T]) -> tuple[T, ...]:
    if not isinstance(value, list) or not 1 <= len(value) <= MAX_ITEMS:
        raise UsageError(
            f"{where}: expected a list of 1 to {MAX_ITEMS} items; start each item with '- '"
        )
    return tuple(read(item, f"{where}[{index}]") for index, item in enumerate(value))


def _cluster(value: Any) -> tuple[str, list[str]]:
    """The text of the cluster file, and the names of its machines."""
    fields = _fields(value, "cluster", CLUSTER_FIELDS)
    # The long forms of these can open ports on the host or connect to it.
    fields.number("nodes", 3, 1, MAX_MACHINES)
    fields.text("network", "")
    fields.number("clients", 0, 0, MAX_MACHINES)
    text = json.dumps(value, default=str, skipkeys=True)
    try:
        spec = load_spec(text)
    except UsageError as error:
        raise UsageError(f"cluster: {error}") from None
    for kind, machines in (("nodes", spec.nodes), ("routers", spec.routers)):
        if len(machines) > MAX_MACHINES:
            raise UsageError(
                f"cluster: a lesson has at most {MAX_MACHINES} {kind}, but this one has "
                f"{len(machines)}; use fewer or smaller racks, or fewer routers"
            )
    return text, [machine.name for machine in spec.machines]


def _step(value: object, where: str, machines: Sequence[str]) -> Step:
    fields = _fields(value, where, ("apply", "kubectl", "node", "pod", "run"))
    if "apply" not in fields:
        return _command(fields, where, machines)
    if others := [name for name in fields.names() if name != "apply"]:
        raise UsageError(f"{where}: apply cannot be combined with {others[0]}; use two steps")
    text = _required(fields, "apply")
    try:
        objects = tuple(each for each in load_yaml(text) if each is not None)
    except UsageError as error:
        raise UsageError(f"{where}.apply: {error}") from None
    if not objects or not all(isinstance(each, dict) and "kind" in each for each in objects):
        raise UsageError(
            f"{where}.apply: expected Kubernetes objects, each with a kind; paste the manifest "
            "into an indented block after '|'"
        )
    return Apply(where, text, objects)


def _command(fields: Fields, where: str, machines: Sequence[str]) -> Command:
    given = {name for name in ("kubectl", "node", "pod", "run") if name in fields}
    if given == {"kubectl"}:
        arguments = _required(fields, "kubectl").removeprefix("kubectl ")
        return Command(where, f"kubectl {arguments}")
    if given == {"node", "run"}:
        node = fields.choice("node", "", tuple(machines))
        return Command(where, _required(fields, "run"), node=node)
    if given == {"pod", "run"}:
        if not _POD.fullmatch(name := _required(fields, "pod")):
            raise UsageError(f"{where}.pod: expected NAME or NAMESPACE/NAME, got {name!r}")
        namespace, _, pod = name.rpartition("/")
        return Command(where, _required(fields, "run"), pod=pod, namespace=namespace or "default")
    raise UsageError(
        f"{where}: expected 'node' with 'run', 'pod' with 'run', or 'kubectl' alone; commands run "
        "only in the cluster"
    )


def _check(value: object, where: str, machines: Sequence[str]) -> Check:
    fields = _fields(value, where, ("goal", "kubectl", "node", "pod", "run", "exitCode", "output"))
    return Check(
        " ".join(_required(fields, "goal").split()),
        _command(fields, where, machines),
        fields.number("exitCode", 0, 0, 255),
        _optional(fields, "output"),
    )
