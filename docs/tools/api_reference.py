"""Generates the pages docs/*-api.md from the public API's docstrings."""

from __future__ import annotations

import ast
import inspect
import itertools
import re
import textwrap
from typing import TYPE_CHECKING, Any, Final, NamedTuple, get_args

import podwire
from docs.tools import markdown_text as md
from podwire import images, networks, pytest_plugin
from podwire.apps.reach import run as reach_run
from podwire.apps.reach.core import report as reach_report
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.kube.apimachinery import objects as api_objects
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.net import addr, events, faults, topology
from podwire.testing import objects, observed, schedule, sync
from podwire.testing.serving import programs

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence
    from types import ModuleType

MAIN_PAGE: Final = "python-api.md"
INTRODUCTION: Final = """\
Most tests need only these methods of [`Cluster`](#podwirecluster), which the fixture
[`podwire_cluster`](#podwire_cluster) provides. [Integration tests](testing.md) has examples."""
CONVENTIONS: Final = """\
Names are looked up in `namespace`. An invalid argument raises `UsageError`, and a request that the
API server rejects raises `ApiError`."""
OTHER_NAMES: Final = """\
The rest of this page has `Cluster`'s arguments and other methods, the
[result types](#result-types) and the [pytest plugin](#pytest-fixtures).
[Nodes and captures](node-api.md), [the topology and its events](topology-api.md) and
[`podwire.reach`](reach-api.md) have separate pages."""
PUBLIC_API: Final = """\
Podwire's public API is the module `podwire` with the pytest plugin, and two modules for extensions:
[`podwire.networks` and `podwire.images`](extension-api.md). Every type on this page can be imported
from `podwire`. If a later release changes one of these names, its [changelog](../CHANGELOG.md) has
the upgrade step. All other modules are internal and may change."""
# The methods of Cluster that the test suite of a typical application needs, by section.
COMMON_METHODS: Final = {
    "Running your code": ("serve", "run"),
    "Sending requests": ("session", "call", "network"),
    "Managing objects": ("apply", "get", "delete"),
    "Waiting and checking": ("wait", "until", "history"),
    "Injecting faults": (
        *("cut", "impair", "reset", "crash", "poweroff", "hang", "slow"),
        *("rollout_restart", "drain"),
    ),
    "Combining faults": ("schedule", "chaos"),
}
# Where the rules are that the docstrings of a section only summarize.
DETAILS: Final = {
    "Running your code": "See also [Serving Python code](serving.md), "
    "[your own manifests](own-manifests.md) and [replicated servers](replicated-servers.md).",
    "Injecting faults": "The [fault reference](fault-reference.md) has the exact rules.",
    "Combining faults": "See also the [rules of schedules](fault-reference.md#rules-of-schedules) "
    "and of [random faults](search-reference.md#random-faults).",
}
EXTENSIONS: Final = """\
These modules are for authors of [pod networks](networks.md) and
[images](workloads.md#writing-a-custom-image). A type that
appears in a signature but has no section here is internal: use the values that you receive, but do
not import it. For tests, see the [Python API](python-api.md)."""
RESULTS: Final = (
    observed.Completed,
    podwire.InjectedFault,
    podwire.AsyncioNetwork,
    podwire.Chaos,
    podwire.Replica,
    podwire.History,
    podwire.Operation,
    observed.Trace,
    observed.Hop,
    podwire.Matrix,
    podwire.Finding,
    podwire.Change,
    podwire.FindingKind,
    podwire.Depth,
    podwire.Subject,
    sync.Response,
    podwire.SyncProcess,
)
ERRORS: Final = (
    PodwireError,
    UsageError,
    ApiError,
    podwire.NotSimulatedError,
    podwire.PodwireWarning,
)
# The type aliases that appear in signatures, by module.
ALIASES: Final = {
    api_objects: ("Object",),
    objects: ("Manifest",),
    programs: ("Program", "AsgiApp", "WsgiApp", "Message", "StreamHandler"),
    schedule: ("Timetable",),
}


class Topic(NamedTuple):
    """A part of the API that few tests need, and that therefore has a separate page."""

    title: str
    introduction: str
    # The methods of Cluster that belong to the topic.
    methods: tuple[str, ...]
    # Its functions and classes in the module podwire, except for the result types.
    names: tuple[str, ...]
    results: tuple[type, ...]
    aliases: Mapping[ModuleType, tuple[str, ...]]


TOPICS: Final = {
    "node-api.md": Topic(
        title="Node API",
        introduction="This part of the [Python API](python-api.md) reads a node's subnets, routes "
        "and sessions, and captures packets. [The guide](network-state.md) has examples.",
        methods=("node", "capture"),
        names=("Node",),
        results=(
            podwire.Subnet,
            podwire.Route,
            podwire.Session,
            podwire.NodeEvent,
            podwire.CapturedPacket,
            podwire.ProtocolMessage,
            podwire.SyncNode,
        ),
        aliases={},
    ),
    "topology-api.md": Topic(
        title="Topology API",
        introduction="This part of the [Python API](python-api.md) lists a cluster's machines, "
        "links and active faults, and follows their changes.",
        methods=("topology", "events"),
        names=(),
        results=(
            topology.Topology,
            topology.Machine,
            topology.Interface,
            topology.Address,
            topology.Segment,
            podwire.Prefix,
            topology.Link,
            topology.ActiveFault,
            faults.LinkFault,
            faults.ProcessFault,
            faults.Incident,
            faults.Target,
            faults.Impairment,
            podwire.DropOrigin,
            *get_args(events.Event),
        ),
        aliases={
            addr: ("Addr",),
            events: ("Event",),
            faults: ("Fault",),
            topology: ("Kind", "Role", "State"),
        },
    ),
    "reach-api.md": Topic(
        title="Reach API",
        introduction="This part of the [Python API](python-api.md) finds the connections that "
        "manifests allow. [The guide](reach.md) has examples.",
        methods=(),
        names=("reach",),
        results=(
            podwire.Reachability,
            podwire.Connection,
            podwire.FlowResult,
            podwire.ReachFinding,
            podwire.PolicyChange,
        ),
        aliases={reach_run: ("ReachInput",), reach_report: ("Verdict",)},
    ),
}
# Members that only Podwire itself calls, although their names have no underscore.
INTERNAL: Final = frozenset(
    (
        *("Connection.numbers", "Connection.addresses"),
        *("Cluster.begin", "Cluster.begin_to_stop", "Cluster.give_up", "Trace.of"),
        *("Topology.latency", "LinkFault.affects", "ProcessFault.as_link_fault"),
        *("ProcessFault.with_remedy", "Topology.graph", "Node.__init__"),
    )
) | {
    f"{cls}.{name}"
    for cls in ("Machine", "Interface", "ActiveFault", "Segment", "Link")
    for name in ("to_json", "from_json")
}
# The members for authors, of classes whose other members serve Podwire itself.
SELECTED: Final = {
    "Kernel": r"netns.*",
    "LinkQuality": r"latency_s|jitter_s|loss|duplicate|reorder",
    "NodeConfig": r"name|topology|root|pod_network|nodes|machines|families|ip|ip6|kubernetes_name",
    "RoleEnv": r"clock|rng|log|ready",
    "Route": r"(?!paths|_)\w+",
    "StackNetwork": r"loop|getaddrinfo|create_\w+|open_connection|start_server|ping",
    "World": r"add_host|rng|until",
    "NetNs": r"(link|addr|route|neigh|fdb)(s?|_(add|del|set|replace|change))",
    "ShellContext": r"std(in|out|err)|env|cwd|files|network|interrupt|clock|print.*",
}
# Instance attributes, which have no docstring.
ATTRIBUTES: Final = {"Cluster": {"name: str": "The cluster's name, for `podwire --name`."}}
# Type aliases, which have no docstring either.
SUMMARIES: Final = {"DaemonEnv": "A function that returns the `RoleEnv` of a daemon, by its name."}
# Classes of the modules for extensions that another page describes.
IN_PYTHON_API: Final = {"Prefix": "topology-api.md", "ProtocolMessage": "node-api.md"}
SIGNATURE_WIDTH: Final = 80


def generate() -> dict[str, str]:
    """Return the pages of the module ``podwire``, by their names in docs/."""
    pages = {MAIN_PAGE: md.page(_main_page())}
    pages |= {name: md.page(_topic_page(topic)) for name, topic in TOPICS.items()}
    return {name: _link_across(name, pages) for name in pages}


def _main_page() -> Iterator[str]:
    yield from ("# Python API", md.notice("docstrings"), md.paragraph(INTRODUCTION))
    rows = [
        (task, ", ".join(f"[`{name}`](#cluster{name})" for name in names))
        for task, names in COMMON_METHODS.items()
    ]
    yield md.table(("Task", "Methods"), rows)
    yield md.paragraph(CONVENTIONS)
    for task, names in COMMON_METHODS.items():
        yield from (f"## {task}", md.paragraph(DETAILS.get(task, "")))
        yield from _methods(podwire.Cluster, names)
    yield from ("## The rest of the API", *map(md.paragraph, (OTHER_NAMES, PUBLIC_API)))
    for name in podwire.__all__:
        if not _is_described_elsewhere(name):
            yield from _public_name(name)
    yield from _types(RESULTS, ALIASES)
    yield "## Errors"
    for error in ERRORS:
        yield from (f"### {error.__name__}", _docstring(error.__doc__))
        yield f"Base: {', '.join(md.code(each.__name__) for each in _public_bases(error))}."
    yield from _pytest_plugin()


def _topic_page(topic: Topic) -> Iterator[str]:
    yield from (f"# {topic.title}", md.notice("docstrings"))
    yield md.paragraph(f"{topic.introduction} Every type here can be imported from `podwire`.")
    if topic.methods:
        yield "## Methods of Cluster"
        yield from _methods(podwire.Cluster, topic.methods)
    for name in topic.names:
        yield from _public_name(name)
    yield from _types(topic.results, topic.aliases)


def _is_described_elsewhere(name: str) -> bool:
    """Report whether a public name is a result type, an error, an alias or part of a topic."""
    types = [*RESULTS, *ERRORS]
    names = [*itertools.chain(*ALIASES.values())]
    for topic in TOPICS.values():
        types += topic.results
        names += itertools.chain(topic.names, *topic.aliases.values())
    return name in names or getattr(podwire, name) in types


def _public_name(name: str) -> Iterator[str]:
    found = getattr(podwire, name)
    yield f"## podwire.{name}"
    yield from _class(found) if isinstance(found, type) else _function(found, name)


def _types(results: Sequence[type], aliases: Mapping[ModuleType, Sequence[str]]) -> Iterator[str]:
    yield "## Result types"
    for result in results:
        yield from _result(result)
    if aliases:
        yield from ("## Type aliases", md.fenced("\n".join(_aliases(aliases)), "python"))


def _link_across(name: str, pages: Mapping[str, str]) -> str:
    """Return a page whose links to ``#anchor`` name the other page that has that heading."""
    text = pages[name]
    for other in pages:
        for anchor in _anchors(pages[other]) - _anchors(pages[name]):
            text = text.replace(f"](#{anchor})", f"]({other}#{anchor})")
    return text


def _anchors(page: str) -> set[str]:
    headings = re.findall(r"^#+ (.*)", page, re.MULTILINE)
    return {each.lower().replace(".", "").replace(" ", "-") for each in headings}


def generate_extensions() -> str:
    """Return the page of the modules for extensions."""
    head = ["# Extension API", md.notice("docstrings"), md.paragraph(EXTENSIONS)]
    return md.page([*head, *_extension(networks), *_extension(images)])


def _extension(module: ModuleType) -> Iterator[str]:
    """Describe each name of a module for extensions."""
    yield f"## {module.__name__}"
    yield _docstring(module.__doc__)
    for name in module.__all__:
        found = getattr(module, name)
        yield f"### {name}"
        if module is images and name in networks.__all__:
            yield f"The same class as [`podwire.networks.{name}`](#{name.lower()})."
        elif name in IN_PYTHON_API:
            link = f"{IN_PYTHON_API[name]}#{name.lower()}"
            yield f"The same class as [`podwire.{name}`]({link})."
        elif name in SUMMARIES:
            yield SUMMARIES[name]
        elif isinstance(found, type):
            yield from _extension_class(found)
        else:
            yield from _function(found, name)


def _is_selected(cls: type, name: str) -> bool:
    return bool(re.fullmatch(SELECTED.get(cls.__name__, r"[^_].*"), name))


def _fields(cls: type) -> Iterator[tuple[str, str]]:
    """Yield the declaration of each public field, and the comment above it."""
    source = inspect.getsource(cls)
    (definition,) = ast.parse(source).body
    for node in ast.iter_child_nodes(definition):
        if isinstance(node, ast.AnnAssign | ast.Assign):
            text = ast.unparse(node).replace("'", '"')
            above = map(str.strip, reversed(source.splitlines()[: node.lineno - 1]))
            comment = [*itertools.takewhile(lambda line: line.startswith("#"), above)]
            if _is_selected(cls, re.split(r"\W", text)[0]):
                yield text, " ".join(line[1:] for line in reversed(comment))


def _extension_class(cls: type) -> Iterator[str]:
    """Describe a class that authors subclass or receive: its fields, properties and methods.

    Attributes without a description are declared in a code block, and the others in a table.
    """
    members = {name: each for name, each in _members(cls).items() if _is_selected(cls, name)}
    properties = [(_typed(n, m), m.__doc__) for n, m in members.items() if isinstance(m, property)]
    declarations, rows = [], []
    for text, about in (*_fields(cls), *properties):
        if about or not re.match(r"\w+:", text):
            rows.append((md.code(text), _cell(about)))
        else:
            declarations.append(f"    {text}")
    if declarations:
        rest = ["    ..."] if rows else []
        yield md.fenced("\n".join([f"class {cls.__name__}:", *declarations, *rest]), "python")
    yield _docstring(cls.__doc__)
    yield md.table(("Attribute", "Description"), rows)
    for name, member in members.items():
        if not isinstance(member, property):
            yield f"#### {cls.__name__}.{name}"
            signature = format_signature(getattr(cls, name), name)
            decorator = "@classmethod\n" if isinstance(member, classmethod) else ""
            yield from (md.fenced(decorator + signature, "python"), _docstring(member.__doc__))


def _public_bases(error: type) -> Iterator[type]:
    for base in error.__bases__:
        if base in ERRORS or base.__module__ == "builtins":
            yield base
        else:
            yield from _public_bases(base)


def _docstring(text: str | None) -> str:
    """Convert a docstring: ``literals`` become code spans, indented paragraphs code blocks."""
    blocks = []
    paragraphs = inspect.cleandoc(text or "").split("\n\n")
    for is_code, group in itertools.groupby(paragraphs, lambda each: each.startswith("    ")):
        if is_code:
            blocks.append(md.fenced(textwrap.dedent("\n\n".join(group)), "python"))
        else:
            blocks += [_prose(each) for each in group]
    return "\n\n".join(blocks)


def _prose(text: str) -> str:
    # Each list item starts a new line.
    items = re.split(r"\n(?=- )", text.replace("``", "`"))
    return "\n".join(md.paragraph(" ".join(each.split())) for each in items)


def format_signature(function: Callable[..., Any], name: str) -> str:
    """Format a signature from its annotations, which are source text in this project."""
    signature = inspect.signature(function)
    parts: list[str] = []
    for parameter in signature.parameters.values():
        if parameter.kind is parameter.KEYWORD_ONLY and not any(p[0] == "*" for p in parts):
            parts.append("*")
        stars = {"VAR_POSITIONAL": "*", "VAR_KEYWORD": "**"}.get(parameter.kind.name, "")
        default = "" if parameter.default is parameter.empty else f" = {parameter.default!r}"
        if default and isinstance(parameter.default, type):
            default = f" = {parameter.default.__name__}"
        # An address differs between runs, and a quote would end the string below.
        if " at 0x" in default or '"' in default:
            default = " = ..."
        if parameter.name != "self":
            parts.append(f"{stars}{parameter.name}: {parameter.annotation}{default}")
    result = f" -> {signature.return_annotation}"
    if inspect.isasyncgenfunction(inspect.unwrap(function)):
        # The caller gets the context manager that a decorator makes of the generator.
        result = result.replace("AsyncGenerator", "AbstractAsyncContextManager")
    is_async = any(map(inspect.iscoroutinefunction, (function, inspect.unwrap(function))))
    head = f"{'async def' if is_async else 'def'} {name}"
    if function.__type_params__:
        head += f"[{', '.join(each.__name__ for each in function.__type_params__)}]"
    if function.__name__ == "__init__":
        head, result = f"class {name}", ""
    line = f"{head}({', '.join(parts)}){result}"
    if len(line) > SIGNATURE_WIDTH:
        line = f"{head}(\n" + "".join(f"    {part},\n" for part in parts) + f"){result}"
    return line.replace("'", '"')


def _function(function: Callable[..., Any], name: str) -> list[str]:
    text = _docstring(function.__doc__)
    # SyncCluster's methods refer to Cluster's.
    text = re.sub(r"`Cluster\.(\w+)`", lambda m: f"[{m[0]}](#cluster{m[1]})", text)
    return [md.fenced(format_signature(function, name), "python"), text]


def _members(cls: type) -> dict[str, Any]:
    """Return the public methods and properties, those of base classes first."""
    members = {
        name: member
        for base in reversed(cls.__mro__)
        if base.__module__.startswith("podwire")
        for name, member in vars(base).items()
        if inspect.isfunction(member) or isinstance(member, (property, classmethod))
    }
    return {
        name: member
        for name, member in members.items()
        if not name.startswith("_") and f"{cls.__name__}.{name}" not in INTERNAL
    }


def _typed(name: str, member: property) -> str:
    assert member.fget is not None
    return f"{name}: {inspect.signature(member.fget).return_annotation}"


def _class(cls: type) -> Iterator[str]:
    if f"{cls.__name__}.__init__" not in INTERNAL:
        constructor = inspect.getattr_static(cls, "__init__")
        yield md.fenced(format_signature(constructor, cls.__name__), "python")
    yield _docstring(cls.__doc__)
    members = _members(cls)
    if cls is podwire.SyncCluster:
        yield _derived_from_cluster()
        members = {name: each for name, each in members.items() if name not in sync.DERIVED}
    attributes = ATTRIBUTES.get(cls.__name__, {}) | {
        _typed(name, member): _cell(member.__doc__)
        for name, member in members.items()
        if isinstance(member, property)
    }
    yield md.table(("Attribute", "Description"), [(md.code(a), b) for a, b in attributes.items()])
    methods = [name for name, member in members.items() if not isinstance(member, property)]
    if cls is podwire.Cluster:
        described = set[str]().union(
            *COMMON_METHODS.values(), *(topic.methods for topic in TOPICS.values())
        )
        methods = [name for name in methods if name not in described]
    yield from _methods(cls, methods)


def _methods(cls: type, names: Sequence[str]) -> Iterator[str]:
    for name in names:
        yield f"### {cls.__name__}.{name}"
        yield from _function(getattr(cls, name), name)


def _derived_from_cluster() -> str:
    """Link to the members that ``SyncCluster`` derives, instead of repeating their signatures."""
    links = []
    for name, member in sorted(_members(podwire.SyncCluster).items()):
        if name in sync.DERIVED:
            anchor = "podwirecluster" if isinstance(member, property) else f"cluster{name}"
            links.append(f"[`{name}`](#{anchor})")
    return md.paragraph(f"These members are described under `Cluster`: {', '.join(links)}.")


def _cell(text: str | None) -> str:
    return " ".join((text or "").replace("``", "`").split())


def _result(cls: type) -> Iterator[str]:
    """Describe a record: its fields, its docstring and its methods."""
    # A named tuple that has other attributes inherits its fields.
    record = next((base for base in cls.__mro__ if "_fields" in vars(base)), cls)
    (definition,) = ast.parse(inspect.getsource(record)).body
    fields = [
        f"    {ast.unparse(node.target)}: {ast.unparse(node.annotation)}"
        for node in ast.iter_child_nodes(definition)
        if isinstance(node, ast.AnnAssign)
        and not (name := ast.unparse(node.target)).startswith("_")
        and f"{cls.__name__}.{name}" not in INTERNAL
    ]
    yield f"### {cls.__name__}"
    if fields:
        yield md.fenced("\n".join([f"class {cls.__name__}:", *fields]), "python")
    yield _docstring(cls.__doc__)
    rows = []
    for name, member in _members(cls).items():
        if isinstance(member, property):
            typed = _typed(name, member)
        else:
            typed = format_signature(getattr(cls, name), name).removeprefix("def ")
            typed = re.sub(r",?\n(?=\))|(?<=\()\n +", "", typed).replace("\n    ", " ")
        rows.append((md.code(typed), _cell(member.__doc__)))
    if rows:
        yield md.table(("Attribute", "Description"), rows)


def _aliases(aliases: Mapping[ModuleType, Sequence[str]]) -> Iterator[str]:
    for module, names in aliases.items():
        nodes = ast.walk(ast.parse(inspect.getsource(module)))
        found = {ast.unparse(n.targets[0]): n for n in nodes if isinstance(n, ast.Assign)}
        yield from (ast.unparse(found[name]) for name in names)


class _Options:
    """Stands in for pytest's parser, and collects the plugin's options as table rows."""

    def __init__(self) -> None:
        self.rows: list[tuple[str, str]] = []

    def getgroup(self, *_: str) -> _Options:
        return self

    def addini(self, *_: str, **__: object) -> None:
        """The help of the corresponding option names the setting."""

    def addoption(self, name: str, *, help: str, metavar: str = "", **_: object) -> None:
        self.rows.append((md.code(f"{name} {metavar}".strip()), md.sentence(md.from_plain(help))))


def _pytest_plugin() -> Iterator[str]:
    yield "## pytest fixtures"
    yield "Installing Podwire registers its pytest plugin."
    for node in ast.parse(inspect.getsource(pytest_plugin)).body:
        if isinstance(node, ast.FunctionDef) and not node.name.startswith("_"):
            decorators = " ".join(map(ast.unparse, node.decorator_list))
            if "pytest.fixture" in decorators and node.returns is not None:
                scope = re.search(r"scope='(\w+)'", decorators)
                value = re.sub(r"^Generator\[(.*)\]$", r"\1", ast.unparse(node.returns))
                yield f"### {node.name}"
                yield _docstring(ast.get_docstring(node))
                yield f"Type: `{value}`. Scope: {scope[1] if scope else 'function'}."
    marker, _, text = pytest_plugin.MARKER.partition(": ")
    yield from ("## pytest marker", md.fenced(f"@pytest.mark.{marker}", "python"))
    yield md.paragraph(md.sentence(md.from_plain(text)))
    options: Any = _Options()
    pytest_plugin.pytest_addoption(options)
    yield from ("## pytest options", md.table(("Option", "Description"), options.rows))
