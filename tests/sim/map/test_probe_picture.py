"""The overlay of a probe and the files of ``trace --svg`` and ``--html``, from real traces."""

from __future__ import annotations

import dataclasses
import html.parser
import itertools
import math
import re
from typing import TYPE_CHECKING, NamedTuple
from xml.etree import ElementTree as ET

import pytest

import podwire
from podwire.diagnosis.core.causes import diagnose
from podwire.diagnosis.core.diffs.layout import remedy_text
from podwire.diagnosis.gather import gather
from podwire.map import trace_files
from podwire.map.core.probe.document import as_html, as_svg
from podwire.map.core.probe.legs import Leg, ProbePath, Stop, path_of
from podwire.map.core.probe.overlay import overlay_of
from podwire.map.core.probe.report import report_of
from podwire.map.core.scene import draw, layout
from podwire.map.core.scene.markup import markup
from podwire.map.core.snapshot import Snapshot, View
from tests.support.builders import pod, service
from tests.support.cluster.diagnosis import set_scene, sh

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.diagnosis.trace_result import Traced
    from podwire.map.core.scene import Box, Layout

HOSTILE = "</text></style><script>alert(1)</script><img src=x onerror=alert(1)>]]>&amp;\"'"
NAMES = ("delivered", "ping", "no endpoints", "refused", "unsent", "no route", "firewall")


class Case(NamedTuple):
    traced: Traced
    snapshot: Snapshot

    @property
    def layout(self) -> Layout:
        return layout(self.snapshot, View(pinned=path_of(self.traced).pinned))

    def overlay(self, step: int | None = None) -> ET.Element:
        return ET.fromstring(markup(overlay_of(path_of(self.traced), step)(self.layout)))


@pytest.fixture(scope="module")
def cases() -> dict[str, Case]:
    found = {}

    async def main():
        async with podwire.Cluster(nodes=2, time="virtual") as cluster:
            api, machines = cluster._api.client, cluster._machines

            async def add(name: str, source: str, target: str) -> None:
                traced = await machines.trace(api, "default", source, target, False, False)
                evidence = await gather(api, await machines.status(), machines.transport)
                found[name] = Case(traced, Snapshot(evidence))

            await cluster.apply(service("empty"))
            await cluster.apply(pod("nowhere", "node-9"))
            await set_scene(cluster)
            await add("unsent", "nowhere", "w1")
            await add("delivered", "client", "web:80")
            await add("ping", "node-0", "node-1")
            await add("no endpoints", "client", "empty:80")
            await add("refused", "client", "w1:81")
            await sh(cluster, "node-0", "ip route add unreachable 203.0.113.0/24")
            await add("no route", "client", "203.0.113.1")
            await sh(cluster, "node-1", "iptables -I INPUT -p udp --dport 8472 -j DROP")
            await add("firewall", "client", "w1:80")

    podwire.run(main, time="virtual")
    return found


def of_class(root: ET.Element, name: str) -> list[ET.Element]:
    return [each for each in root.iter() if name in each.get("class", "").split()]


def words(root: ET.Element) -> str:
    texts = ("".join(each.itertext()) for each in root.iter() if each.tag.endswith("text"))
    return " ".join(texts)


def centre(badge: ET.Element) -> tuple[float, float]:
    x, y, size = (float(badge.find("rect").get(name)) for name in ("x", "y", "width"))
    return x + size / 2, y + size / 2


def is_near(point: tuple[float, float], box: Box) -> bool:
    return box.x - 45 <= point[0] <= box.right + 45 and box.y - 45 <= point[1] <= box.bottom + 45


@pytest.mark.parametrize("name", NAMES)
def test_each_stage_has_a_number_that_covers_no_other(cases, name):
    case = cases[name]
    badges, path = of_class(case.overlay(), "probe-badge"), case.traced.path
    assert [(each.findtext("text"), each.get("data-kind")) for each in badges] == [
        (str(number), stage["kind"]) for number, stage in enumerate(path, 1)
    ]
    assert all(math.dist(*pair) >= 20 for pair in itertools.combinations(map(centre, badges), 2))
    assert len(of_class(case.overlay(), "probe-drop")) == sum(each["dropped"] for each in path)


def test_step_numbers_are_placed_at_the_pods_the_service_and_the_devices(cases):
    case = cases["delivered"]
    at = {each.get("data-kind"): centre(each) for each in of_class(case.overlay(), "probe-badge")}
    assert is_near(at["send"], case.layout.boxes["pod/default/client"])
    assert is_near(at["service"], case.layout.boxes["service/default/web"])
    assert is_near(at["tunnel"], case.layout.device("node-0", "flannel.1"))
    assert is_near(at["delivery"], case.layout.boxes["pod/default/w1"])
    assert len(of_class(case.overlay(), "probe-back")) == 1
    assert path_of(case.traced).pinned == {
        *("pod/default/client", "pod/default/w1", "service/default/web"),
        *("machine/node-0", "machine/node-1"),
    }


def test_only_the_current_stage_is_emphasized(cases):
    case = cases["delivered"]
    for step, stage in enumerate(case.traced.path):
        drawn = case.overlay(step)
        assert [each.get("data-step") for each in of_class(drawn, "current")] == [None, str(step)]
        assert stage["summary"] in words(drawn)
    for step in (None, -1, 99):
        assert of_class(case.overlay(step), "current") == []


def test_a_drop_is_marked_with_its_cause_where_it_happens(cases):
    case = cases["firewall"]
    (drop,), (badge,) = (of_class(case.overlay(), name) for name in ("probe-drop", "dropped"))
    assert words(drop) == f"Dropped: {case.traced.cause}"
    assert is_near(centre(badge), case.layout.boxes["machine/node-1"])
    assert len(of_class(case.overlay(), "missed")) == 1
    assert "service/default/empty" in path_of(cases["no endpoints"].traced).pinned


def test_the_stages_on_a_removed_machine_are_omitted(cases):
    stops = (Stop("node-0", "pod/default/deleted"),), (Stop("removed", device="eth0"),)
    path = ProbePath((Leg("send", "", stops[0]), Leg("wire", "", stops[1], dropped=True)))
    drawn = ET.fromstring(markup(overlay_of(path, 1)(cases["ping"].layout)))
    assert [each.get("data-kind") for each in of_class(drawn, "probe-badge")] == ["send"]


def test_the_report_marks_what_each_stage_changes(cases):
    stages = {each["kind"]: each for each in report_of(cases["delivered"].traced)["stages"]}

    def changed(kind: str) -> list[str]:
        fields = stages[kind]["packets"][-1]["inner"]["fields"]
        return [each["label"] for each in fields if each["changed"]]

    def tunnels(kind: str) -> list[str | None]:
        return [each["outer"] and each["outer"]["title"] for each in stages[kind]["packets"]]

    assert (changed("send"), changed("service"), changed("wire")) == ([], ["To"], [])
    assert "From" in changed("reply")
    assert tunnels("tunnel") == [None, "VXLAN, VNI 1"]
    assert tunnels("wire") == ["VXLAN, VNI 1"]
    assert tunnels("delivery") == ["VXLAN, VNI 1", None]
    assert "DNAT" in dict(stages["service"]["facts"])["Rule"]
    assert dict(stages["route"]["facts"])["Route"].endswith("dev flannel.1")


class Parsed(html.parser.HTMLParser):
    """The tags, attributes and text of a page, whose tags must be balanced."""

    def __init__(self, text: str) -> None:
        super().__init__()
        self.open, self.tags, self.attributes, self.text = [], [], set(), ""
        self.feed(text)
        assert self.open == []

    def handle_starttag(self, tag, attrs):
        self.tags.append(tag)
        self.attributes |= {name for name, _ in attrs}
        self.open += [] if tag in ("meta", "input") else [tag]

    def handle_endtag(self, tag):
        assert self.open.pop() == tag

    def handle_data(self, data):
        self.text += data


def written(case: Case, directory: Path) -> tuple[str, str]:
    paths = {"--svg": directory / "trace.svg", "--html": directory / "trace.html"}
    trace_files.write({option: str(path) for option, path in paths.items()}, *case)
    svg, page = (path.read_text(encoding="utf-8") for path in paths.values())
    for text in (svg, page):
        parsed = Parsed(text)
        assert not {"script", "link", "img", "image", "iframe"} & set(parsed.tags)
        assert not [name for name in parsed.attributes if re.match(r"on|src$|.*href$", name)]
        assert not re.search(r"@import|url\((?!#)", text)
        assert set(re.findall(r"var\((--[\w-]+)\)", text)) <= set(re.findall(r"(--[\w-]+):", text))
        assert "color-scheme: light dark" in text
    return svg, page


@pytest.mark.parametrize("name", NAMES)
def test_the_files_are_self_contained_and_have_the_stages_and_the_result(cases, name, tmp_path):
    traced = cases[name].traced
    svg, page = written(cases[name], tmp_path)
    (rows,) = of_class(ET.fromstring(svg), "rows")
    parsed = Parsed(page)
    remedy = remedy_text(traced.remedy).splitlines()
    for text in (*(e["summary"] for e in traced.path), traced.outcome, traced.cause, *remedy):
        assert text in words(rows)
        assert text in parsed.text
    assert parsed.tags.count("input") == len(traced.path) + 1
    assert all(step["detail"] in parsed.text for each in traced.path for step in each["steps"])


def test_hostile_text_stays_text(cases, tmp_path):
    traced, snapshot = cases["firewall"]
    attempt = traced.attempt
    exchanges = [
        dataclasses.replace(each, steps=tuple({**step, "detail": HOSTILE} for step in each.steps))
        for each in attempt.exchanges
    ]
    target = attempt.destination._replace(label=HOSTILE)
    traced = dataclasses.replace(
        traced,
        attempt=dataclasses.replace(attempt, destination=target, exchanges=tuple(exchanges)),
        finding=dataclasses.replace(traced.finding, cause=HOSTILE, remedy="\x00\x1b\udc80"),
    )
    svg, page = written(Case(traced, snapshot), tmp_path)
    assert HOSTILE in words(ET.fromstring(svg))
    assert HOSTILE in Parsed(page).text


def test_the_report_has_the_remedy_of_the_trace(cases):
    traced = cases["firewall"].traced
    assert "podwire exec node-1" in traced.remedy
    advice, _, command = traced.remedy.partition(": ")
    assert dict(report_of(traced)["ending"])["Remedy"] == f"{command}\n{advice}."


def test_labels_are_drawn_above_the_line_and_below_the_numbers(cases):
    case = cases["delivered"]
    path = path_of(case.traced)
    scene = ET.fromstring(markup(draw(case.snapshot, View(pinned=path.pinned), overlay_of(path))))
    (labels,), order = of_class(scene, "labels"), [*scene.iter()].index
    assert "VXLAN tunnel" in words(labels)
    assert "Ethernet" in words(labels)
    assert max(map(order, of_class(scene, "probe-line"))) < order(labels)
    assert min(map(order, of_class(scene, "probe-badge"))) > order(labels)


@pytest.mark.parametrize("write", [as_svg, as_html])
def test_the_files_explain_the_numbers_of_findings(cases, write):
    traced, snapshot = cases["firewall"]
    findings = tuple(diagnose(snapshot.evidence))
    text = write(traced, Snapshot(snapshot.evidence, findings), "")
    assert f">Finding {len(findings)}<" in text


def test_drops_at_a_pod_stay_in_its_row(cases):
    case = cases["firewall"]
    stops = (Stop("node-0", "pod/default/client"),)
    kinds = (("lookup", True), ("send", False), ("drop", True))
    path = ProbePath(tuple(Leg(kind, "", stops, dropped=dropped) for kind, dropped in kinds))
    drawn = ET.fromstring(markup(overlay_of(path)(case.layout)))
    box, drops = case.layout.boxes["pod/default/client"], of_class(drawn, "probe-drop")
    assert len(drops) == 2
    for drop in drops:
        corners = drop.find("g/polygon").get("points").split()
        assert box.y <= sum(float(each.split(",")[1]) for each in corners) / 8 <= box.bottom
