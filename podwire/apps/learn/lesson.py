"""A lesson, and the reader of its file; docs/lesson-reference.md describes the format."""

from __future__ import annotations

import json
import re
import sys
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

from podwire.agents import networks
from podwire.agents.pod_network import added_policies
from podwire.cluster.spec.cluster_file import ClusterSpec, load_spec
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.fault_kinds import SUBCOMMANDS
from podwire.emulator.base.files.yamltext import load_yaml
from podwire.emulator.kube.manifests.collector import Collector
from podwire.emulator.spec.fields import TOP, Fields, type_name
from podwire.testing.schedule import Entry, read_timetable

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

PodName = tuple[str, str]  # with the namespace first

# The fields of the cluster file that a lesson may set: none of them reaches the host.
CLUSTER_FIELDS: Final = (
    *("nodes", "clients", "network", "era", "rbac", "systemPods", "kubeProxy", "ipFamily"),
    *("racks", "spines", "zones", "routers", "links", "installNetwork"),
)
# Of each kind: nodes, clients and routers.
MAX_MACHINES: Final = 10
MAX_ITEMS: Final = 50
DEFAULT_SETTLE_S: Final = 5.0
MAX_SETTLE_S: Final = 300.0
FRESH_NAMESPACE: Final = "$FRESH"
# ``tricks.py`` implements them.
TRICK_NAMES: Final = ("restart", "recreate", "reboot", "open", "flush", "accept")
_CONTROL_CHARACTER: Final = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\ud800-\udfff]")
_POD: Final = re.compile(r"([a-z0-9-]+/)?[a-z0-9][a-z0-9.-]*")
_COMMAND_FIELDS: Final = ("kubectl", "node", "pod", "run")
# The fields that a walk-through lacks, and what it has instead.
_REPAIR_FIELDS: Final = {
    "question": "put the task into a step's text",
    "look": "put the commands into a step's text",
    "fault": "move its items to setup, or let a step break the cluster",
    "checks": "move them into a step",
    "hints": "move them into a step",
    "solution": "move it into a step",
    "shortcuts": "remove the field",
    "validTricks": "remove the field",
    "faultRemains": "remove the field",
}


@dataclass(frozen=True)
class Command:
    """A script for the emulated shell of a machine or a pod."""

    # The place in the file, such as ``setup[0]``.
    where: str
    script: str
    # Where it runs.  Without a node, a pod or a check's probe, the script starts with kubectl and
    # runs on the first node.
    node: str = ""
    pod: str = ""
    namespace: str = "default"


@dataclass(frozen=True)
class Apply:
    """Objects to create or update."""

    where: str
    text: str
    objects: tuple[dict[str, Any], ...]


@dataclass(frozen=True)
class FaultStep:
    """Injects a fault or, without an entry, heals faults; ``arguments`` are the subcommand's."""

    where: str
    arguments: tuple[str, ...]
    entry: Entry | None = None


Step = Command | Apply | FaultStep


@dataclass(frozen=True)
class FreshPod:
    """A pod that exists only during the checks: a probe, or a backend with its Service."""

    where: str
    is_backend: bool
    node: str
    namespace: str
    # None removes a label.
    labels: dict[str, str | None]
    # The pod whose labels it gets; a backend also gets the containers and volumes.
    like: str


@dataclass(frozen=True)
class Check:
    """A goal, and the command whose result shows whether it is met."""

    goal: str
    command: Command
    exit_code: int
    # Text that the standard output must contain.
    output: str
    probe: FreshPod | None  # runs the command
    # Its log must have the request's token if ``exit_code`` is 0, and otherwise must not.
    backend: FreshPod | PodName | None


@dataclass(frozen=True)
class GuidedStep:
    """One step of a walk-through."""

    where: str
    title: str
    text: str
    # A step that only observes has none.
    checks: tuple[Check, ...]
    hints: tuple[str, ...]
    # Commands for the learner's shell that do what the text leaves to the learner, if anything.
    solution: str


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
    # Where its manifests lose a value; each begins with the step.
    warnings: tuple[str, ...] = ()
    # The tricks that count as repairs.
    valid_tricks: tuple[str, ...] = ()
    # Only a walk-through has steps; its question, look, fault, checks, hints, solution and
    # shortcuts are empty.
    steps: tuple[GuidedStep, ...] = ()
    # Why a repair need not have a step of the solution, by the step's place.
    optional_steps: Mapping[str, str] = field(default_factory=dict)
    # Why ``diagnose`` may still find the fault after a repair, if it may.
    fault_remains: str = ""


def parse(text: str, file: str) -> Lesson:
    """Read a lesson; raises UsageError with the file, the place and the remedy."""
    try:
        documents = [each for each in load_yaml(text) if each is not None]
        if len(documents) != 1 or not isinstance(documents[0], dict):
            raise UsageError("expected one YAML mapping with title, scenario and the other fields")
        return _lesson(documents[0])
    except UsageError as error:
        raise UsageError(f"{file}: {error}") from None


def parse_and_warn(text: str, file: str) -> Lesson:
    """Read a lesson as ``parse`` does, and print its warnings."""
    lesson = parse(text, file)
    for warning in lesson.warnings:
        print(f"podwire: {file}: {warning}", file=sys.stderr)
    return lesson


def _lesson(document: dict[Any, Any]) -> Lesson:
    texts = ("title", "scenario", "concept", "question", "look", "explanation")
    lists = ("setup", "fault", "checks", "hints", "solution", "shortcuts", "validTricks")
    top = _fields(document, TOP, (*texts, "cluster", "settle", "faultRemains", *lists, "steps"))
    is_guided = "steps" in top
    for name, advice in _REPAIR_FIELDS.items():
        if is_guided and name in top:
            raise UsageError(f"{name}: a walk-through, which has steps, has no {name}; {advice}")
    cluster, spec = _cluster(top.get("cluster", {}))
    settle_s = top.seconds("settle", DEFAULT_SETTLE_S, 0)
    if settle_s > MAX_SETTLE_S:
        raise UsageError(f"settle: must be at most {MAX_SETTLE_S:g}s")

    warnings: list[str] = []
    manifests = Collector(warnings.append)

    def items[T](
        name: str, read: Callable[[object, str], T], optional: bool = False
    ) -> tuple[T, ...]:
        if name not in top and (optional or (is_guided and name in _REPAIR_FIELDS)):
            return ()
        return _list(top.get(name, None), name, read)

    def step(value: object, where: str) -> Step:
        return _step(value, where, spec, manifests)

    optional_steps: dict[str, str] = {}

    def solution_step(value: object, where: str) -> Step:
        if isinstance(value, dict) and "optional" in value:
            optional_steps[where] = _text(value["optional"], f"{where}.optional")
            value = {name: each for name, each in value.items() if name != "optional"}
        return step(value, where)

    return Lesson(
        title=" ".join(_required(top, "title").split()),
        scenario=_required(top, "scenario"),
        concept=_optional(top, "concept"),
        question="" if is_guided else _required(top, "question"),
        look=_optional(top, "look"),
        cluster=cluster,
        setup=items("setup", step, optional=True),
        fault=items("fault", step),
        checks=items("checks", lambda value, where: _check(value, where, spec)),
        settle_s=settle_s,
        hints=items("hints", _text),
        solution=items("solution", solution_step),
        shortcuts=items("shortcuts", lambda value, where: _list(value, where, step), optional=True),
        explanation=_required(top, "explanation"),
        steps=items("steps", lambda value, where: _guided(value, where, spec), optional=True),
        warnings=tuple(warnings),
        valid_tricks=items("validTricks", _trick, optional=True),
        optional_steps=optional_steps,
        fault_remains=_optional(top, "faultRemains"),
    )


def _guided(value: object, where: str, spec: ClusterSpec) -> GuidedStep:
    fields = _fields(value, where, ("title", "text", "checks", "hints", "solution"))
    if isinstance(fields.get("solution", None), list):
        raise UsageError(
            f"{where}.solution: expected the commands that the learner types, not a list; put "
            "them in an indented block after '|'"
        )

    def items[T](name: str, read: Callable[[object, str], T]) -> tuple[T, ...]:
        return _list(fields.get(name, None), fields.path(name), read) if name in fields else ()

    return GuidedStep(
        where,
        " ".join(_required(fields, "title").split()),
        _required(fields, "text"),
        items("checks", lambda value, where: _check(value, where, spec)),
        items("hints", _text),
        _optional(fields, "solution"),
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


def _trick(value: object, where: str) -> str:
    if (name := _text(value, where)) not in TRICK_NAMES:
        raise UsageError(f"{where}: unknown trick {name!r} (available: {', '.join(TRICK_NAMES)})")
    return name


def _required(fields: Fields, name: str) -> str:
    return _text(fields.get(name, None), fields.path(name))


def _optional(fields: Fields, name: str) -> str:
    return _required(fields, name) if name in fields else ""


def _list[T](value: object, where: str, read: Callable[[object, str], T]) -> tuple[T, ...]:
    if not isinstance(value, list) or not 1 <= len(value) <= MAX_ITEMS:
        raise UsageError(
            f"{where}: expected a list of 1 to {MAX_ITEMS} items; start each item with '- '"
        )
    return tuple(read(item, f"{where}[{index}]") for index, item in enumerate(value))


def _cluster(value: Any) -> tuple[str, ClusterSpec]:
    """The text of the cluster file, and its contents."""
    fields = _fields(value, "cluster", CLUSTER_FIELDS)
    # The long forms of these can open ports on the host or connect to it.
    fields.number("nodes", 3, 1, MAX_MACHINES)
    network = _network(fields)
    fields.number("clients", 0, 0, MAX_MACHINES)
    # A lesson's file has no version, so these defaults cannot follow those of the cluster file.
    document = {"rbac": False, **value}
    try:
        spec = load_spec(_json(document), policies_by_default=False)
    except UsageError as error:
        raise UsageError(f"cluster: {error}") from None
    for kind, machines in (("nodes", spec.nodes), ("routers", spec.routers)):
        if len(machines) > MAX_MACHINES:
            raise UsageError(
                f"cluster: a lesson has at most {MAX_MACHINES} {kind}, but this one has "
                f"{len(machines)}; use fewer or smaller racks, or fewer routers"
            )
    if isinstance(spec.network, added_policies.NetworkWithAddedPolicies):
        document["network"] = {**network, added_policies.FIELD: spec.network.network_policies}
    return _json(document), spec


def _network(cluster: Fields) -> dict[str, Any]:
    """Return the mapping ``network``, with only the fields that a lesson may set."""
    value = cluster.get("network", None)
    if not isinstance(value, dict):
        return {"type": cluster.text("network", networks.DEFAULT)}
    _fields(value, cluster.path("network"), ("type", added_policies.FIELD))
    return value


def _json(document: dict[Any, Any]) -> str:
    return json.dumps(document, default=str, skipkeys=True)


def _step(value: object, where: str, spec: ClusterSpec, manifests: Collector) -> Step:
    if isinstance(value, dict) and not SUBCOMMANDS.keys().isdisjoint(value):
        return _inject(value, where)
    fields = _fields(value, where, ("apply", *_COMMAND_FIELDS, *SUBCOMMANDS, "heal"))
    key = next((name for name in ("apply", "heal") if name in fields), "")
    if not key:
        return _command(fields, where, spec)
    if others := [name for name in fields.names() if name != key]:
        raise UsageError(f"{where}: {key} cannot be combined with {others[0]}; use two steps")
    if key == "heal":
        names = fields.get("heal", None)
        places = _list(names if isinstance(names, list) else [names], f"{where}.heal", _text)
        if len(places) > 2:
            raise UsageError(f"{where}.heal: expected 'all', one name, or the two sides of a link")
        return FaultStep(where, () if places == ("all",) else places)
    text = _required(fields, "apply")
    # Text without a colon has no mapping; most likely it is the name of a file.
    objects = tuple(manifests.read(text, f"{where}.apply")) if ":" in text else ()
    if not objects or not all("kind" in each for each in objects):
        raise UsageError(
            f"{where}.apply: expected Kubernetes objects, each with a kind; paste the manifest "
            "into an indented block after '|'"
        )
    return Apply(where, text, objects)


def _inject(value: dict[Any, Any], where: str) -> FaultStep:
    if "at" in value or "for" in value:
        raise UsageError(f"{where}: remove 'at' and 'for'; a step's fault lasts until a heal step")
    try:
        (entry,) = read_timetable([value])
    except UsageError as error:
        message = str(error).removeprefix("schedule[0]")
        raise UsageError(where + re.sub(r"(?<=available: )at(, for)?(, )?", "", message)) from None
    given = {name.replace("_", "-"): value[name] for name in entry.options if value[name]}
    nodes = [given.pop("nodes")] if "nodes" in given else []
    flags = (f"--{name}" if each is True else f"--{name}={each}" for name, each in given.items())
    return FaultStep(where, (*entry.places, *nodes, *flags), entry)


def _pod_name(fields: Fields, key: str) -> PodName:
    if not _POD.fullmatch(name := _required(fields, key)):
        raise UsageError(f"{fields.path(key)}: expected NAME or NAMESPACE/NAME, got {name!r}")
    namespace, _, pod = name.rpartition("/")
    return namespace or "default", pod


def _command(fields: Fields, where: str, spec: ClusterSpec) -> Command:
    given = {name for name in (*_COMMAND_FIELDS, "probe") if name in fields}
    if given == {"probe", "run"}:
        return Command(where, _required(fields, "run"))
    if given == {"kubectl"}:
        arguments = _required(fields, "kubectl").removeprefix("kubectl ")
        return Command(where, f"kubectl {arguments}")
    if given == {"node", "run"}:
        node = fields.choice("node", "", tuple(each.name for each in spec.machines))
        return Command(where, _required(fields, "run"), node=node)
    if given == {"pod", "run"}:
        namespace, pod = _pod_name(fields, "pod")
        return Command(where, _required(fields, "run"), pod=pod, namespace=namespace)
    raise UsageError(
        f"{where}: expected 'node' with 'run', 'pod' with 'run', or 'kubectl' alone (in a check, "
        "also 'probe' with 'run'); commands run only in the cluster"
    )


def _fresh_pod(check: Fields, role: str, spec: ClusterSpec) -> FreshPod:
    where = check.path(role)
    fields = _fields(check.get(role, None), where, ("node", "namespace", "labels", "like"))
    nodes = tuple(each.name for each in spec.nodes)
    node, namespace = fields.choice("node", nodes[0], nodes), fields.text("namespace", "default")
    for name in ("like",) if namespace == FRESH_NAMESPACE else ("namespace", "like"):
        if not re.fullmatch(r"[a-z0-9][a-z0-9.-]*", value := fields.text(name, "default")):
            raise UsageError(f"{fields.path(name)}: expected a name, got {value!r}")
    given = Fields(fields.get("labels", None), fields.path("labels"))
    labels = {name: given.text(name, "") or None for name in given.names()}
    return FreshPod(where, role == "backend", node, namespace, labels, _optional(fields, "like"))


def _check(value: object, where: str, spec: ClusterSpec) -> Check:
    known = ("goal", *_COMMAND_FIELDS, "probe", "backend", "exitCode", "output")
    fields = _fields(value, where, known)
    command = _command(fields, where, spec)
    backend: FreshPod | PodName | None = None
    if "backend" in fields:
        is_name = isinstance(fields.get("backend", None), str)
        backend = _pod_name(fields, "backend") if is_name else _fresh_pod(fields, "backend", spec)
        if not re.search(r"\$\{?TOKEN\b", command.script):
            raise UsageError(f"{where}: the backend must log $TOKEN; request http://web/?$TOKEN")
    return Check(
        " ".join(_required(fields, "goal").split()),
        command,
        fields.number("exitCode", 0, 0, 255),
        _optional(fields, "output"),
        _fresh_pod(fields, "probe", spec) if "probe" in fields else None,
        backend,
    )
