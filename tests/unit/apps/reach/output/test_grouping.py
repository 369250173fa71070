"""A grouped report is short, and a reader can restore every connection from its text."""

from __future__ import annotations

import itertools
import random
import re
from dataclasses import replace
from typing import TYPE_CHECKING, Any
from xml.etree import ElementTree

import pytest

from podwire import Connection, FlowResult, Reachability, ReachFinding
from podwire.apps.reach.core.ranges import ALL_PORTS, one_port, ports_text
from podwire.apps.reach.output.causes import shared_causes
from podwire.apps.reach.output.connections import Lister
from podwire.apps.reach.output.groups import Side
from podwire.apps.reach.output.names import Namer, is_service

if TYPE_CHECKING:
    from collections.abc import Iterable

WEB, DB = one_port("tcp", 80), one_port("tcp", 5432)
ANYONE = "*/stand-in/*"
LINE = re.compile(r"  (?:([-+?]) )?(.+) -> (.+?): ([^(]+?)(?: \((.*)\))?")
PHRASE = re.compile(r"all (\d+) (workloads|Services|stand-ins)(?: in (\S+))?(?: \(except (.*)\))?")


def workloads(count: int, namespace: str = "shop") -> list[str]:
    return [f"{namespace}/pod/app-{number:02}" for number in range(count)]


def service_of(workload: str) -> str:
    return workload.replace("/pod/", "/service/")


def cluster(pods: list[str], stand_ins: tuple[str, ...] = ()) -> Reachability:
    """Return a report without connections, in which each pod has a Service with its own port."""
    services = list(map(service_of, pods))
    own = [*zip(pods, services, strict=True), *((pod, pod) for pod in (*pods, *stand_ins))]
    return Reachability(
        names=tuple(sorted(pods + services)),
        stand_ins=stand_ins,
        _unprobed=frozenset(own),
        _service_ports=tuple((name, one_port("tcp", 80 + at)) for at, name in enumerate(services)),
    )


def between(
    report: Reachability, sources: Iterable[str], targets: Iterable[str]
) -> tuple[Connection, ...]:
    """Return open connections on all ports, for the pairs that are probed."""
    ports = dict(report._service_ports)
    rows = []
    for pair in itertools.product(sources, targets):
        if pair not in report._unprobed and pair != ("outside", "outside"):
            has_stand_in = not set(pair).isdisjoint(report.stand_ins)
            numbers = ports.get(pair[1], ALL_PORTS)
            rows.append(Connection(*pair, "open", numbers, has_stand_in=has_stand_in))
    return tuple(rows)


def unrestricted(pods: list[str]) -> Reachability:
    report = cluster(pods)
    direct = between(report, [*pods, "outside"], [*pods, "outside"])
    return replace(report, connections=direct + between(report, pods, map(service_of, pods)))


def entries(report: Reachability) -> list[str]:
    return [line.strip() for line in str(report).splitlines() if line.startswith(" ")]


def read_ends(text: str, report: Reachability) -> set[str]:
    """Return the ends that a name stands for, as the manual defines it."""
    phrases, depth = [""], 0
    for piece in re.split(r"(, |[()])", text):
        depth += (piece == "(") - (piece == ")")
        if piece == ", " and not depth:
            phrases.append("")
        else:
            phrases[-1] += piece
    ends: set[str] = set()
    for phrase in phrases:
        if match := PHRASE.fullmatch(phrase):
            count, kind, namespaces, exceptions = match.groups()
            whole = {name for name in report.names if ("/service/" in name) == (kind == "Services")}
            if kind == "stand-ins":
                whole = set(report.stand_ins)
            if namespaces:
                whole = {e for e in whole if e.split("/")[0] in namespaces.strip("{}").split(",")}
            assert len(whole) == int(count)
            ends |= whole - (read_ends(exceptions, report) if exceptions else set())
        elif phrase.endswith("}"):
            prefix, names = phrase[:-1].split("{")
            ends.update(prefix + name for name in names.split(","))
        else:
            ends.add(phrase)
    return ends


def read_back(report: Reachability) -> list[tuple[str, ...]]:
    """Expand the lines of a report's text into single connections."""
    ports_of = dict(report._service_ports)
    rows = []
    for match in filter(None, map(LINE.fullmatch, str(report).splitlines())):
        mark, sources, targets, ports, remarks = match.groups("")
        for pair in itertools.product(read_ends(sources, report), read_ends(targets, report)):
            if pair not in report._unprobed and pair != ("outside", "outside"):
                text = ports_text(ports_of[pair[1]]) if ports.startswith("every") else ports
                rows.append((mark, *pair, text, remarks))
    return sorted(rows)


def random_report(rng: random.Random) -> Reachability:
    """Return overlapping blocks of connections with holes; some workloads reach themselves."""
    spaces = [workloads(rng.randint(1, 7), namespace) for namespace in ("a", "b", "c")]
    pods = list(itertools.chain(*spaces))
    stand_ins = ("a/stand-in/*", "a/stand-in/app=x,tier=y", "b/stand-in/*")[: rng.randint(0, 3)]
    report = cluster(pods, stand_ins)
    replicated = {(pod, pod) for pod in pods if rng.random() < 0.3}
    report = replace(report, _unprobed=report._unprobed - replicated)
    clients = [*pods, *stand_ins, "outside", "outside 10.0.0.0/8", "gone/pod/a"]

    def some() -> list[str]:
        ends = rng.choice([clients, pods, *spaces, rng.sample(clients, 4)])
        share = rng.choice((1, 1, 0.9, 0.5))
        return [end for end in ends if rng.random() < share]

    rows = {}
    for _ in range(rng.randint(1, 6)):
        targets = some()
        if rng.random() < 0.4:
            targets = [service_of(end) for end in targets if end in pods]
        verdict = rng.choice(("open", "open", "partial", "by-address", "unknown"))
        ports, is_undefined = rng.choice((None, None, WEB, DB)), rng.random() < 0.2
        for row in between(report, some(), targets):
            changed = replace(row, verdict=verdict, depends_on_plugin=is_undefined)
            rows[row.source, row.target, verdict] = replace(changed, numbers=ports or row.numbers)
    # No port of a pair has two verdicts.
    unique = {(row.source, row.target, row.numbers): row for row in rows.values()}
    by_pair: dict[tuple[str, str], list[Connection]] = {}
    for row in unique.values():
        kept = by_pair.setdefault((row.source, row.target), [])
        if not any(row.numbers & other.numbers for other in kept):
            kept.append(row)
    connections = tuple(itertools.chain(*by_pair.values()))
    if rng.random() < 0.3:
        return replace(report, is_diff=True, opened=connections[::7], closed=connections)
    return replace(report, connections=connections)


@pytest.mark.parametrize(
    "seeds", [range(40), pytest.param(range(40, 600), marks=pytest.mark.thorough)]
)
def test_the_groups_expand_to_exactly_the_connections(seeds: range) -> None:
    for seed in seeds:
        rng = random.Random(seed)
        report = random_report(rng)
        rows = read_back(report)

        assert rows == read_back(report.ungrouped()), seed
        assert len(rows) == len(report.connections + report.opened + report.closed), seed
        shuffled = tuple(rng.sample(report.connections, len(report.connections)))
        assert Lister(report).groups(shuffled) == Lister(report).groups(report.connections), seed


def test_workloads_without_policies_are_one_sentence() -> None:
    report = unrestricted(workloads(21))
    [sentence] = entries(report)

    assert sentence.startswith("Nothing is blocked: all 21 workloads and the outside")
    assert len(entries(report.ungrouped())) == 22 * 21 + 21 * 20
    for index in (0, 470, -1):
        rows = list(report.connections)
        del rows[index]
        assert "Nothing is blocked" not in str(replace(report, connections=tuple(rows)))


def test_everyone_includes_the_workload_behind_a_service() -> None:
    pods = workloads(21)
    report = cluster(pods)
    one = replace(report, connections=between(report, pods, ["shop/service/app-00"]))
    every = replace(report, connections=between(report, pods, map(service_of, pods)))

    assert entries(one) == ["all 21 workloads -> shop/service/app-00: TCP 80"]
    assert entries(every) == ["all 21 workloads -> all 21 Services: every port of each Service"]


def test_a_small_report_stays_plain_and_its_stand_ins_share_a_line() -> None:
    pods, stand_ins = workloads(3), (ANYONE, "shop/stand-in/*", "shop/stand-in/app=a")
    report = cluster(pods, stand_ins)
    lines = entries(replace(report, connections=between(report, [*pods, *stand_ins], pods[:1])))

    assert lines[:3] == [
        "shop/pod/app-01 -> shop/pod/app-00: all ports",
        "shop/pod/app-02 -> shop/pod/app-00: all ports",
        "all 3 stand-ins -> shop/pod/app-00: all ports",
    ]
    assert "pods that are not in the input" in lines[3]


def test_a_target_that_opens_to_the_cluster_has_its_own_section() -> None:
    pods = workloads(4)
    report = cluster(pods, (ANYONE,))
    rows = between(report, [ANYONE, *pods[:3]], pods[:1])
    report = replace(report, is_diff=True, connections=rows, opened=rows[:1])

    assert str(report).startswith(
        "Now open to every pod of the cluster:\n"
        "  ! every pod (except shop/pod/app-03) -> shop/pod/app-00: all ports\n"
    )
    assert "every pod" not in str(replace(report, opened=rows[1:]))
    added = str(replace(report, _added=frozenset(pods[:1])))
    assert added.startswith("Added or renamed, and open to every pod of the cluster:\n  ! every")


def test_forty_closed_clients_share_a_line_and_a_cause() -> None:
    pods = workloads(41)
    report = cluster(pods)
    policy = "NetworkPolicy db allows ingress to shop/pod/app-00 only from app=api"
    closed = tuple(
        replace(row, verdict="blocked", cause=f"{policy}; {row.source} has app={row.source[-2:]}")
        for row in between(report, pods, pods[:1])
    )

    assert entries(replace(report, is_diff=True, closed=closed)) == [
        "- all 41 workloads -> shop/pod/app-00: all ports",
        f"Cause: {policy}",
    ]


def test_different_causes_stay_apart_with_the_most_frequent_first() -> None:
    causes = {
        "a": "NetworkPolicy one isolates a and allows no egress, so TCP 80 from a to db is dropped",
        "b": "NetworkPolicy all isolates b and allows no egress, so TCP 80 from b to db is dropped",
        "c": "NetworkPolicy all isolates c and allows no egress, so TCP 80 from c to db is dropped",
    }
    rows = [Connection(name, "db", "blocked", WEB, cause=cause) for name, cause in causes.items()]
    many = [Connection("a", "db", "blocked", WEB, cause=f"cause {number}") for number in range(5)]

    assert shared_causes(rows) == (
        "NetworkPolicy all isolates the client and allows no egress",
        "NetworkPolicy one isolates a and allows no egress",
    )
    assert shared_causes(many)[2:] == ("cause 2", "2 more, which --ungrouped shows")


SHOP, OPS = workloads(8), workloads(12, "ops")


@pytest.mark.parametrize(
    ("members", "name"),
    [
        (SHOP[:2], "shop/pod/app-00, shop/pod/app-01"),
        (SHOP[:3], "shop/pod/{app-00,app-01,app-02}"),
        (SHOP[:4], "shop/pod/{app-00,app-01,app-02,app-03}"),
        (SHOP, "all 8 workloads in shop"),
        (SHOP[1:], "all 8 workloads in shop (except shop/pod/app-00)"),
        ([*SHOP[1:], *OPS, "outside"], "all 20 workloads (except shop/pod/app-00), outside"),
    ],
)
def test_names_of_groups(members: list[str], name: str) -> None:
    assert Namer(SHOP + OPS, ()).name(Side(tuple(members))) == name


def test_faults_come_first_and_survive_the_shortening_of_markdown() -> None:
    report = unrestricted(workloads(30)).ungrouped()
    met = FlowResult("shop", "a", "b:80", "tcp", "open", "open", "")
    findings = [ReachFinding("a", "dns", f"fault {number}.", "x" * 150) for number in range(200)]
    report = replace(
        report,
        is_diff=True,
        opened=report.connections,
        flows=(*[met] * 500, replace(met, verdict="blocked")),
        findings=tuple(findings),
        warnings=("a chart is missing",),
    )
    page = report.markdown()

    assert len(page) < 65_536
    for text in (str(report), page, report.html().replace("<svg", "Opened")):
        marks = ("a chart is missing", "FAILED", "fault 0.", "fault 199.", "Opened")
        assert sorted(marks, key=text.index) == list(marks)


def test_a_large_picture_is_a_matrix_of_groups_whose_names_stay_text() -> None:
    hostile = "shop/pod/<script>&"
    report = cluster([*SHOP, *OPS, hostile])
    rows = between(report, OPS, [*SHOP, *OPS]) + between(report, [hostile], SHOP)
    picture = ElementTree.fromstring(replace(report, connections=rows).svg())
    cells = [each for each in picture.iter() if each.get("class") == "cell all-ports"]

    assert [cell[0].text for cell in cells] == [
        "all 12 workloads in ops -> all 12 workloads in ops\nall ports (open on all ports)",
        f"all 12 workloads in ops -> all 9 workloads in shop (except {hostile})\n"
        "all ports (open on all ports)",
        f"{hostile} -> all 9 workloads in shop (except {hostile})\nall ports (open on all ports)",
    ]
    assert 'class="arrow open"' in unrestricted(workloads(5)).svg()


def test_a_service_in_the_matrix_also_shows_its_unchanged_clients() -> None:
    report = cluster([*SHOP, *OPS])
    service = [service_of(SHOP[0])]
    kept, closed = between(report, SHOP, service), between(report, OPS, service)
    picture = replace(report, is_diff=True, connections=kept, closed=closed).svg()

    assert re.findall(r'class="cell (.*?)"', picture) == ["closed", "some-ports"]


@pytest.mark.parametrize(
    "change", [{"verdict": "unknown"}, {"verdict": "partial"}, {"depends_on_plugin": True}]
)
def test_only_certain_connections_mean_that_nothing_is_blocked(change: dict[str, Any]) -> None:
    report = unrestricted(SHOP)
    rows = tuple(replace(row, **change) for row in report.connections)

    assert len(entries(replace(report, connections=rows))) == 2


def test_a_blocked_port_of_one_service_is_not_hidden() -> None:
    report = unrestricted(SHOP)
    rows = [
        replace(row, numbers=WEB) if is_service(row.target) else row for row in report.connections
    ]

    assert "Nothing is blocked" not in str(replace(report, connections=tuple(rows)))


def test_up_to_twelve_connections_get_a_line_each() -> None:
    report = cluster(SHOP + OPS)
    rows = between(report, SHOP + OPS, ["outside"])

    assert len(entries(replace(report, connections=rows[:12]))) == 12
    assert len(entries(replace(report, connections=rows[:13]))) == 1


def test_alike_ends_share_a_group_however_far_apart_their_names_are() -> None:
    clients, targets = workloads(40, "a"), workloads(80, "b")
    report = cluster(clients + targets)
    rows: list[Connection] = []
    for index, target in enumerate(targets):
        rows += between(report, [clients[index % 40], f"c/pod/{index % 40}"], [target])

    assert len(Lister(report).groups(rows)) == 40


def test_a_long_stand_in_is_shown_by_a_label_that_only_it_has() -> None:
    common = "shop/stand-in/app.kubernetes.io/instance=release,app.kubernetes.io/name=kafka"
    stand_ins = (f"{common},role=broker", f"{common},role=controller")
    report = cluster(SHOP, stand_ins)
    lines = entries(replace(report, connections=between(report, stand_ins[:1], SHOP[:1])))

    assert lines[0] == "shop/stand-in/role=broker,... -> shop/pod/app-00: all ports"
    assert lines[2:] == [f"shop/stand-in/role=broker,... is short for {stand_ins[0]}."]
