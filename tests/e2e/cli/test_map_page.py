"""The live map in a real browser, through ``podwire ui``."""

from __future__ import annotations

import html
import json
import re
import signal
from typing import TYPE_CHECKING, Any

import pytest
import pytest_asyncio

from podwire.diagnosis.core.diffs.layout import remedy_text
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.net.wire import pcapng
from tests.support.browser import CHROMIUM, browser
from tests.support.map_geometry import AREA
from tests.support.ui import running_ui
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterator
    from pathlib import Path

    from tests.support.browser import Page
    from tests.support.harness import Podwire
    from tests.support.ui import Ui

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(not CHROMIUM, reason="no Chromium on this machine"),
]

HOSTILE = "</text><img src=x onerror=alert(1)><script>alert(1)</script>"
ENDS = ("src", "dst")
LIVE = "document.querySelector('[data-connection=live]')"
HEALTHY = "document.querySelector('.healthy') && !document.querySelector('.picture [data-finding]')"
FOCUSED_KEY = "document.activeElement.dataset.key"
# Keeps the map's WebSockets, so that a test can see which are open.
RECORD_SOCKETS = """
window.sockets = [];
window.WebSocket = class extends WebSocket {
  constructor(...given) {
    super(...given);
    if (this.url.includes("podwire/map")) sockets.push(this);
  }
};"""
OPEN_SOCKETS = "sockets.filter((each) => each.readyState !== WebSocket.CLOSED).length"
# Collects the announcements for screen readers, each of which replaces the previous one.
RECORD_ANNOUNCEMENTS = """((announcer) => {
  window.announced = "";
  const observer = new MutationObserver(() => (announced += announcer.textContent));
  observer.observe(announcer, { childList: true, characterData: true, subtree: true });
})(document.querySelector("#announcer"))"""


def shown_remedy(document: dict[str, Any]) -> str:
    """Return the lines that the page shows for the remedy of a finding or a trace in JSON."""
    line = " && ".join(document["commands"])
    return remedy_text(Remedy(document["remedy"].removesuffix(f": {line}"), line))


@pytest.fixture(scope="module")
def ui(cluster: Podwire) -> Iterator[Ui]:
    """``podwire ui`` for a cluster with two pods and a Service."""
    cluster.kubectl("run", "client", "--image=nginx", '--overrides={"spec":{"nodeName":"node-0"}}')
    cluster.kubectl("create", "deployment", "web", "--image=nginx", "--replicas=2")
    cluster.kubectl("expose", "deployment", "web", "--port=80")
    cluster.kubectl("rollout", "status", "deployment/web")
    with running_ui(cluster) as started:
        yield started


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def tab(ui: Ui, tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Page]:
    async with browser(tmp_path_factory.mktemp("browser")) as page:
        await page.use_width(1280, 720)
        await page.begin_with(RECORD_SOCKETS)
        await page.go(ui.url)
        await page.until(LIVE)
        yield page


@pytest_asyncio.fixture(loop_scope="module")
async def page(tab: Page) -> AsyncIterator[Page]:
    """The default view of a healthy cluster.  No test may leave an error in the console."""
    await open_view(tab, "#/network")
    await tab.until(HEALTHY)
    yield tab
    errors, tab.errors = tab.errors, []
    assert errors == []


async def open_view(page: Page, view: str) -> None:
    await page.go_to_fragment(view)
    if view.startswith("#/network"):
        await page.until(LIVE)


def item(key: str) -> str:
    return f'.picture [data-key="{key}"][tabindex]'


def found(selector: str) -> str:
    return f"document.querySelector({json.dumps(selector)})"


async def delete_pod(page: Page, cluster: Podwire, name: str) -> None:
    """Also wait until the map has removed it, so that the next test's picture does not change."""
    cluster.kubectl("delete", "pod", name, "--now")
    await page.until(f"!{found(item(f'pod/default/{name}'))}")


async def choose(page: Page, menu: str, value: str) -> None:
    await page.evaluate(f"""((menu) => {{
      menu.value = {json.dumps(value)};
      menu.dispatchEvent(new Event("change"));
    }})({found(menu)})""")


async def query(page: Page) -> Any:
    return await page.evaluate('import("./view/links.js").then((it) => it.currentRoute().query)')


async def test_the_map_agrees_with_kubectl(page: Page, cluster: Podwire) -> None:
    boxes = await page.evaluate("""Object.fromEntries(
      [...document.querySelectorAll(".picture [data-key][tabindex]")].map((each) =>
        [each.dataset.key, each.getBoundingClientRect().toJSON()]))""")

    def shown(prefix: str) -> set[str]:
        return {key.removeprefix(prefix) for key in boxes if key.startswith(prefix)}

    def names(kind: str) -> set[str]:
        return {each["metadata"]["name"] for each in cluster.get(kind)["items"]}

    assert shown("machine/") - {"controlplane", "etcd", "gateway"} == names("nodes")
    assert shown("pod/default/") == names("pods")
    assert shown("service/default/") | {"kubernetes"} == names("services")
    for pod in cluster.get("pods")["items"]:
        inner = boxes[f"pod/default/{pod['metadata']['name']}"]
        outer = boxes[f"machine/{pod['spec']['nodeName']}"]
        assert outer["left"] <= inner["left"] < inner["right"] <= outer["right"]
        assert outer["top"] <= inner["top"] < inner["bottom"] <= outer["bottom"]
    assert "flannel" in await page.evaluate(f"{found('h1')}.textContent")


async def test_the_picture_has_the_area_that_the_geometry_checker_assumes(page: Page) -> None:
    width, height, hidden_width, hidden_height = await page.until(f"""{LIVE} && ((it) => [
      it.clientWidth, it.clientHeight, it.scrollWidth - it.clientWidth,
      it.scrollHeight - it.clientHeight])({found(".picture")})""")
    assert width >= AREA[0]
    assert height >= AREA[1]
    assert (hidden_width, hidden_height) == (0, 0)


async def test_a_phone_gets_the_narrowest_layout_of_the_whole_picture(page: Page) -> None:
    layout_width = f"{found('.picture > svg')}?.viewBox.baseVal.width"
    await page.use_width(390, 844)
    await page.until(f"{layout_width} === 640 && {found('.picture')}.scrollWidth <= 390")
    # flannel draws no line between two nodes, and a phone has no Shift.
    await page.click(f"{item('machine/node-1')} text", "node-1")
    await page.click("#select-link")
    await page.click(f"{item('machine/node-0')} text", "node-0")
    await page.shows("Link between node-0 and node-1")
    await page.use_width(1280, 720)
    await page.until(f"{layout_width} === 940")


async def test_the_packets_of_a_link_are_listed_opened_and_saved(
    page: Page, cluster: Podwire, tmp_path: Path
) -> None:
    nodes = {node["name"]: node for node in cluster.status()["nodes"]}
    web = next(pod for pod in cluster.get("pods")["items"] if pod["spec"]["nodeName"] != "node-0")
    far = web["spec"]["nodeName"]
    await open_view(page, f"#/network?selected=link/node-0/{far}&tab=packets")
    await page.until(found("#capture-state.good"))
    # The filter is set before the first such packet, and outlasts the updates.
    await page.type("#packet-filter", "http")
    # The capture continues behind another tab and another selection.
    await page.click("#tab-details")
    await page.click(item("machine/etcd"))
    dot = f"getComputedStyle({found('#tab-packets')}, '::after').content.includes('capturing')"
    assert await page.evaluate(dot)
    cluster.kubectl("exec", "client", "--", "curl", "-s", "-A", HOSTILE, web["status"]["podIP"])
    await page.click("#tab-packets")
    await page.until(f"{found('.packet-list')}.textContent.includes('200 OK')")
    assert await texts(page, ".packet-list b") == ["HTTP", "HTTP"]
    sources = await texts(page, ".packet-list [role=gridcell]:nth-child(2)")
    assert sources == ["client", web["metadata"]["name"]]
    await page.shows("-d udp.port==8472,vxlan")

    await page.click(".packet-list [role=rowgroup] > :first-child")
    outer = ["Real UDP", "Ethernet", "IPv4", "UDP", "VXLAN"]
    assert await texts(page, ".packet-layers b") == [*outer, "Ethernet", "IPv4", "TCP", "HTTP"]
    receiver = f"{nodes[far]['underlay']}:{nodes[far]['vxlan_port']}"
    await page.shows(f"{nodes['node-0']['underlay']} > {receiver}", HOSTILE)
    await page.click(".packet-layers b", "VXLAN")
    assert "".join(await texts(page, ".hex mark")) == "0800000000000100"

    saved = await page.download("#save-packets", tmp_path)
    _, _, request, _ = pcapng.parse_blocks(saved.read_bytes())
    assert pcapng.parse_packet(request.body).data.hex() == "".join(await texts(page, ".hex > *"))

    # Only the pane is narrowed, so that the picture does not move before the next clicks.
    left, right = await page.evaluate("""((pane) => {
      pane.style.width = "390px";
      const summary = pane.querySelector("[role=gridcell]:last-child").getBoundingClientRect();
      const origin = pane.getBoundingClientRect().left;
      pane.style.width = "";
      return [summary.left - origin, summary.right - origin];
    })(document.querySelector(".capture"))""")
    assert left + 200 < right <= 390

    await page.type("#packet-filter", "tcp.port==80")
    await page.shows("“==” is not supported")
    await page.type("#packet-filter", "dns or http port 80")
    await page.until(f"{found('.capture-status')}.textContent.includes('2 of ')")

    # Neither a selection, the menu of interfaces, Escape, a namespace nor a page loses anything.
    await page.press("Escape")
    cluster.kubectl("exec", "client", "--", "curl", "-s", web["status"]["podIP"])
    await page.until(f"{found('.capture-status')}.textContent.includes('4 of ')")
    await page.click("#stop-capture", "Stop")
    await page.click(item("pod/default/client"))
    await page.shows("Start a new capture at client eth0, and discard these packets")
    await choose(page, "#capture-point", f"{far} eth0")
    await page.shows(f"Start a new capture at {far} eth0 ↔ node-0, and discard these packets")
    await page.click("#stop-capture", "Resume")
    await page.until(found("#capture-state.good"))
    await choose(page, "#namespace", "kube-system")
    await page.until(f"!{found(item('service/default/web'))} && {found('#capture-state.good')}")
    await open_view(page, "#/pods")
    cluster.kubectl("exec", "client", "--", "curl", "-s", web["status"]["podIP"])
    await open_view(page, "#/network?tab=packets")
    await page.until(f"{found('.capture-status')}.textContent.includes('6 of ')")
    assert await page.evaluate(f"{found('#packet-filter')}.value") == "dns or http port 80"

    asked = page.confirmations
    await page.reload()
    assert page.confirmations == asked + 1
    assert await page.until(f"{found('#packet-filter')}.value") == "dns or http port 80"
    await open_view(page, "#/network?selected=machine/etcd&tab=packets")
    await page.until(found("#capture-state.good"))

    # A shared label selects the nearest node, so etcd comes between the nodes as a new selection.
    to_etcd = ".cable[data-ends=etcd]", "node-0 eth0 ↔ etcd"
    for line, point in (
        (".pill.tunnel", "eth0"),
        to_etcd,
        (".pill.control", "eth0"),
        to_etcd,
        (".cable[data-ends=node-0]", "node-0 eth0"),
    ):
        await page.click(f".picture {line}")
        await page.until(f"{found('#move-capture:not([hidden])')}.textContent.includes('{point}')")
        await page.click("#move-capture")
        await page.until(f"{found('#capture-point :checked')}.text.endsWith('{point}')")
        await page.shows("Capturing")

    def is_captured() -> bool:
        return "promiscuity 1" in cluster.node("node-0", "ip", "-d", "link", "show", "cni0").out

    await page.click(f"{item('machine/node-0')} [data-interface=cni0]")
    await page.click("#move-capture", "Start a new capture at node-0 cni0")
    await until(is_captured)
    await page.click("#stop-capture", "Stop")
    await until(lambda: not is_captured())
    assert not await page.evaluate(dot)
    await page.click("#stop-capture", "Resume")
    await until(is_captured)

    await page.reload()
    await until(lambda: not is_captured())
    await open_view(page, "#/network?selected=service/default/web&tab=packets")
    await page.shows("has no interface to capture at")


async def test_a_capture_follows_a_recreated_pod(page: Page, cluster: Podwire) -> None:
    def create(node: str) -> None:
        overrides = json.dumps({"spec": {"nodeName": node}})
        cluster.kubectl("run", "again", "--image=nginx", f"--overrides={overrides}")

    create("node-0")
    # Only the first capture of a tab begins without a question.
    await page.reload()
    await open_view(page, "#/network?selected=pod/default/again&tab=packets")
    await page.shows("Capturing at again eth0")
    await delete_pod(page, cluster, "again")
    await page.until(found("#capture-state.bad"))
    create("node-1")
    await page.shows("Capturing at again eth0")
    await delete_pod(page, cluster, "again")
    await page.reload()


async def test_the_protocol_view_has_no_detour_from_or_to_a_stopped_node(page: Page) -> None:
    counts = await page.evaluate("""(async () => {
      const { ProtocolState } = await import("./model/protocol/state.js");
      const { detoursOf } = await import("./model/protocol/summary.js");
      const state = new ProtocolState();
      for (const [node, peer, via] of ["acb", "bcc", "cab"])
        state.apply({ kind: "route", node, peer, via, at: 0 });
      return ["up", "down", "hung"].map((status) => {
        state.apply({ kind: "status", node: "c", state: status, at: 1 });
        return detoursOf(state, ["a", "c"]).length;
      });
    })()""")
    assert counts == [2, 0, 0]


@pytest.mark.thorough("route", "forwarding", "tunnel")
@pytest.mark.parametrize(
    ("fault", "repair"),
    [
        ("ip route del {subnet}", "ip route add {route}"),
        ("iptables -I INPUT -p udp --dport 8472 -j DROP", "iptables -D INPUT 1"),
        ("sysctl -w net.ipv4.ip_forward=0", "sysctl -w net.ipv4.ip_forward=1"),
        ("ip link del flannel.1", "systemctl restart flanneld"),
        ("ip link set eth0 down", "ip link set eth0 up; ip route replace {default}"),
    ],
    ids=["route", "firewall", "forwarding", "tunnel", "nic"],
)
async def test_a_manual_fault_appears_with_its_finding_until_it_is_repaired(
    page: Page, cluster: Podwire, fault: str, repair: str
) -> None:
    routes = cluster.node("node-1", "ip", "route").out.splitlines()
    route = next(each for each in routes if "flannel.1" in each)
    values = {"route": route, "subnet": route.split()[0], "default": routes[0]}
    await page.evaluate(RECORD_ANNOUNCEMENTS)
    cluster.node("node-1", "sh", "-c", fault.format(**values))
    try:
        await page.until(found(".picture [data-finding]"))
        diagnosis = json.loads(cluster.podwire("diagnose", "-o", "json", check=False).out)
        finding = diagnosis["findings"][0]
        assert "node-1" in finding["cause"]
        await page.shows(finding["cause"], *shown_remedy(finding).splitlines())
        await page.until(found(f'.picture [data-finding="{finding["kind"]}"]'))
        assert "New finding: " in await page.evaluate("announced")
        await page.click(f'.findings [data-kind="{finding["kind"]}"] button')
        assert "node-1" in (await query(page))["selected"]
    finally:
        cluster.node("node-1", "sh", "-c", repair.format(**values))
    await page.until(HEALTHY)
    assert "Resolved: " in await page.evaluate("announced")


async def test_a_stuck_pod_appears_with_its_note(page: Page, cluster: Podwire) -> None:
    unscheduled = json.dumps({"spec": {"schedulerName": "absent"}})
    # An old condition saves the wait until the pod counts as stuck.
    unready = {"type": "Ready", "status": "False", "lastTransitionTime": "2020-01-01T00:00:00Z"}
    status = json.dumps({"status": {"conditions": [unready]}})
    cluster.kubectl("run", "stuck", "--image=nginx", f"--overrides={unscheduled}")
    try:
        cluster.kubectl("patch", "pod", "stuck", "--subresource=status", "-p", status)
        (note,) = json.loads(cluster.podwire("diagnose", "-o", "json").out)["notes"]
        assert "the scheduler absent has not assigned it" in note["cause"]
        await page.shows("No problems found, but pods may be stuck.", note["cause"])
    finally:
        cluster.kubectl("delete", "pod", "stuck")
    await page.until(HEALTHY)


async def test_a_click_partitions_a_link_and_shows_the_command(
    page: Page, cluster: Podwire
) -> None:
    command = f"podwire cut --name {cluster.name} node-0 node-1"
    await page.click(f"{item('machine/node-1')} text", "node-1")
    await page.click(f"{item('machine/node-0')} text", "node-0", shift=True)
    await page.shows(command)
    await page.click(".action button", "Partition")
    assert await page.until(f"{found('[data-outcome=done] code')}.textContent") == command
    await page.until(found(".findings"))
    assert cluster.node("node-0", "ping", "-c1", "-W0.2", "172.17.4.202", check=False).code == 1
    await page.click(".faults button")
    await page.until(f"{found('[data-outcome=done] code')}.textContent.includes('podwire heal')")
    await page.until(HEALTHY)
    # The ARP request from before the repair can still fail, and takes a waiting ping with it.
    ping = ("node-0", "ping", "-c1", "172.17.4.202")
    await until(lambda: cluster.node(*ping, check=False).code == 0, "node-1 answers")


async def test_heal_ends_only_the_fault_above_it(page: Page, cluster: Podwire) -> None:
    cluster.podwire("cut", "node-0", "node-1")
    cluster.podwire("cut", "node-0")
    cluster.podwire("crash", "node-0/kube-proxy")
    faults = "[...document.querySelectorAll('.faults > li')].map((each) => each.dataset.key)"
    try:
        await page.until(f"{faults}.length === 3")
        await page.click('.faults [data-key="node-0 ↔ all others is cut"] button')
        await page.until(f"{found('[data-outcome=done]')} && {faults}.length < 3")
        assert await page.evaluate(faults) == [
            "node-0 ↔ node-1 is cut",
            "node-0/kube-proxy is down",
        ]
        rejected = cluster.podwire("heal", "--only", "node-0 is cut", check=False)
        assert rejected.code == 2
        assert "available: 'node-0 ↔ node-1 is cut', " in rejected.err
    finally:
        cluster.podwire("heal")
    await page.until(HEALTHY)


async def test_the_result_of_an_action_disappears_when_a_command_undoes_it(
    page: Page, cluster: Podwire
) -> None:
    await open_view(page, "#/network?selected=machine/node-2&tab=details")
    await page.click(".action button[aria-label*='podwire cut']")
    await page.until(f"{found('[data-outcome=done] code')} && {found('.faults button')}")
    cluster.podwire("heal")
    await page.until(f"!{found('.outcome code')}")
    await page.until(HEALTHY)


async def test_a_click_crashes_a_node(page: Page, cluster: Podwire) -> None:
    await page.click(f"{item('machine/node-2')} text", "node-2")
    await page.click(".action button[aria-label*='podwire crash']")
    await page.until(found('[data-key="machine/node-2"][data-state=crashed]'))
    await page.until(f"{found('.happenings')}.innerText.includes('node-2')")
    cluster.podwire("heal")
    await page.until(HEALTHY)


async def test_hostile_text_stays_text(page: Page, cluster: Podwire) -> None:
    rule = ("INPUT", "-p", "udp", "--dport", "8472", "-m", "comment", "--comment", HOSTILE)
    cluster.node("node-1", "iptables", "-I", *rule, "-j", "DROP")
    await page.shows(HOSTILE)
    assert await page.evaluate(found("main :is(img, script)")) is None
    cluster.node("node-1", "iptables", "-D", "INPUT", "1")
    await open_view(page, f"#/network?tab=details&selected=pod/default/{HOSTILE.replace('=', '')}")
    await page.shows("<script>alert(1)</script>")
    assert await page.evaluate(found("main :is(img, script)")) is None


async def test_a_call_that_keeps_failing_is_a_note(page: Page, cluster: Podwire) -> None:
    loop = "while true; do curl -s 127.0.0.1:81; sleep 0.3; done"
    cluster.kubectl("run", "caller", "--image=curlimages/curl", "--command", "--", "sh", "-c", loop)
    try:
        await page.shows("127.0.0.1:81 keeps failing in pod caller")
        (advice,) = await texts(page, ".notes .advice")
        assert advice.startswith("Start that server")
        await page.until(HEALTHY)
    finally:
        await delete_pod(page, cluster, "caller")


async def test_only_shapes_and_text_of_a_scene_are_drawn(page: Page) -> None:
    link = ["use", {"href": "other.svg#a", "onclick": "alert(1)", "style": "fill: red"}, []]
    others = [[tag, {}, ["x"]] for tag in ("script", "style", "foreignObject", "a", "image")]
    scene = ["svg", {}, [*others, link, ["text", {"data-key": "k"}, ["<b>"]]]]
    drawn = await page.evaluate(f"""(async () => {{
      const {{ safeSvg }} = await import("./model/svg.js");
      const {{ patch }} = await import("./view/patch.js");
      const parent = document.createElement("div");
      patch(parent, safeSvg({json.dumps(scene)}));
      return parent.innerHTML;
    }})()""")
    assert drawn == '<svg><use></use><text data-key="k">&lt;b&gt;</text></svg>'


async def test_the_keyboard_reaches_everything(page: Page) -> None:
    keys = "[...document.querySelectorAll('.picture [tabindex]')].map((each) => each.dataset.key)"
    await page.evaluate(f"{found('#theme')}.focus()")
    for key in await page.evaluate(keys):
        await page.press("Tab")
        assert await page.evaluate(FOCUSED_KEY) == key
    for view in ("cluster", "protocol"):
        await page.press("Tab")
        assert await page.evaluate("document.activeElement.dataset.view") == view
    for control in ("step-back", "pause", "step-forward", "speed", "position", "go-live", "save"):
        await page.press("Tab")
        assert await page.evaluate("document.activeElement.id") == control
    await page.press("Tab")
    await page.press("ArrowRight")
    await page.shows("Only flows with drops")

    client = found(item("pod/default/client"))
    await page.evaluate(f"{client}.focus()")
    await page.press("ArrowRight")
    assert await page.evaluate(FOCUSED_KEY) not in ("pod/default/client", None)
    await page.evaluate(f"{client}.focus()")
    await page.press("Enter")
    await page.shows("Probe from here")
    assert await page.evaluate(FOCUSED_KEY) == "pod/default/client"
    await page.press("Enter")
    await page.until("document.activeElement.querySelector('h2').innerText.includes('client')")
    await page.press("Escape")
    assert "selected" not in await query(page)

    # The focused element survives a new picture.
    count = "document.querySelectorAll('.picture *').length"
    before = await page.evaluate(f"window.focused = document.activeElement, {count}")
    await page.press("2")
    await page.press("3")
    await page.until(f"{count} < {before}")
    assert (await query(page))["layers"] == "wire,traffic"
    assert await page.evaluate(f"{found('[data-layer=tunnels]')}.ariaPressed") == "false"
    assert await page.evaluate(f"focused === document.activeElement && focused === {client}")


async def test_the_keyboard_selects_a_link_without_shift(page: Page) -> None:
    await page.evaluate(f"{found(item('machine/node-0'))}.focus()")
    await page.press("Enter")
    await page.until(found("#select-link"))
    for key in ("Enter", "Tab", "Enter"):
        await page.press(key)
    assert await page.evaluate(FOCUSED_KEY) == "machine/node-0"
    await page.evaluate(f"{found(item('machine/node-2'))}.focus()")
    await page.press("Enter")
    await page.shows("Link between node-0 and node-2")


async def test_flows_come_from_real_traffic(page: Page, cluster: Podwire) -> None:
    await open_view(page, "#/network?tab=flows")
    address = cluster.get("service", "web")["spec"]["clusterIP"]
    loop = f"while true; do curl -s -m 1 -o /dev/null {address}; sleep 0.2; done"
    cluster.kubectl("run", "caller", "--image=curlimages/curl", "--command", "--", "sh", "-c", loop)
    await page.shows("caller → web-", "80 via web")
    await page.click("#only-drops")
    await page.shows("No flow has drops")
    await delete_pod(page, cluster, "caller")


async def test_the_theme_can_differ_from_the_system_s(page: Page) -> None:
    async def background(theme: str, system: str) -> Any:
        await page.use_colours(system)
        await page.evaluate(f"{found('#theme')}.value = '{theme}'")
        await page.evaluate(f"{found('#theme')}.dispatchEvent(new Event('change'))")
        return await page.evaluate("getComputedStyle(document.body).backgroundColor")

    dark, light = await background("dark", "light"), await background("light", "dark")
    assert dark == await background("system", "dark")
    assert dark != light == await background("system", "light")
    assert await page.evaluate("document.documentElement.scrollHeight") == 720


async def test_the_stream_is_open_only_while_the_map_is_visible(page: Page) -> None:
    # One stream has the frames.  That of flannel's leases starts only with their view.
    assert not await page.evaluate("sockets.some(({ url }) => url.includes('protocol='))")
    await page.click("#views button", "Protocol")
    await page.shows("leases are in use", "min left")
    for is_hidden, count in (("true", 0), ("false", 2)):
        await page.evaluate(f"""
          Object.defineProperty(document, "hidden", {{ value: {is_hidden}, configurable: true }});
          document.dispatchEvent(new Event("visibilitychange"))""")
        await page.until(f"{OPEN_SOCKETS} === {count} && !!{LIVE} === !{is_hidden}")
    await open_view(page, "#/pods")
    await page.until(f"{OPEN_SOCKETS} === 0")


async def texts(page: Page, selector: str) -> Any:
    every = f"[...document.querySelectorAll({json.dumps(selector)})]"
    return await page.evaluate(f"{every}.map((each) => each.textContent)")


async def assert_follows(page: Page, trace: Any) -> None:
    """Step through the probe on the page, which must agree with the JSON of another such probe."""

    def without_ports(text: str) -> str:
        return re.sub(r":\d{5}\b|, [\d.]+ m?s\b", "", text)

    path = trace["path"]
    await page.until(f"document.querySelectorAll('.probe-badge').length === {len(path)}")
    summaries = await texts(page, ".stage-summary")
    assert [*map(without_ports, summaries)] == [without_ports(each["summary"]) for each in path]
    for index, stage in enumerate(path):
        await page.press("ArrowRight")
        badge = f'.probe-badge.current[data-step="{index}"][data-kind="{stage["kind"]}"]'
        await page.until(found(badge))
        shown = await page.evaluate(f"{found('.probe-stages > [aria-current]')}.innerText")
        expected = [stage[part][end] for part in ("after", "outer") if stage[part] for end in ENDS]
        expected += [stage["rule"]["chain"]] if stage["rule"] else []
        expected += [stage["route"]["device"]] if stage["route"] else []
        assert [each for each in expected if each not in shown] == []
        assert await page.evaluate(f"{found(badge)}.matches('.dropped')") == stage["dropped"]


async def test_a_probe_agrees_with_trace(page: Page, cluster: Podwire, tmp_path: Path) -> None:
    overrides = '--overrides={"spec":{"nodeName":"node-1"}}'
    cluster.kubectl("run", "far", "--image=nginx", overrides, "--port=80", "--expose")
    cluster.kubectl("wait", "--for=condition=Ready", "pod/far")
    await page.click(item("pod/default/client"))
    await page.click(".probe-ends button:first-child")
    await page.type("#probe-target", "far:80")
    await page.shows(f"podwire trace --name {cluster.name} client far:80")
    await until(lambda: traced(cluster, "far:80")["answer"]["ok"])
    await page.click("#probe-send")
    await page.shows("Delivered")
    assert "selected" not in await query(page)
    await assert_follows(page, traced(cluster, "far:80"))
    address = cluster.get("pod", "far")["status"]["podIP"]
    assert await texts(page, ".probe-stages [data-kind=service] mark") == [f"{address}:80"]
    await page.click('.probe-badge[data-step="0"]')
    await page.until(found('.probe-badge.current[data-step="0"]'))
    await page.click("#probe-play")
    await page.until(found('.probe-badge.current:not([data-step="0"])'))

    rule = ("FORWARD", "-d", address, "-j", "DROP")
    cluster.node("node-1", "iptables", "-I", *rule)
    try:
        await page.type("#probe-target", f"{address}:80")
        await page.click("#probe-send")
        trace = traced(cluster, f"{address}:80", "--html", str(tmp_path / "trace.html"))
        await page.shows("Failed", trace["cause"], shown_remedy(trace))
        await assert_follows(page, trace)
        assert " ".join(await texts(page, ".probe-drop text")) == f"Dropped: {trace['cause']}"
        assert html.escape(trace["cause"]) in (tmp_path / "trace.html").read_text("utf-8")
    finally:
        cluster.node("node-1", "iptables", "-D", *rule)
        cluster.kubectl("delete", "pod,service", "far", "--now")
    await page.click("#probe-clear")
    await page.until(f"!{found('.probe-way')}")


async def test_clicks_on_the_map_choose_the_ends_of_a_probe(page: Page, cluster: Podwire) -> None:
    await open_view(page, "#/network?tab=probe")
    await page.click(item("pod/default/client"))
    await page.click(f"{item('machine/node-1')} text", "node-1")
    await page.shows(f"podwire trace --name {cluster.name} client node-1")
    assert await query(page) == {"tab": "probe"}
    # This cluster has one IP family.
    assert await page.evaluate(f"{found('#probe-family')}.hidden")

    await page.type("#probe-target", "web:53")
    await page.click("#probe-udp")
    await open_view(page, "#/pods")
    await open_view(page, "#/network?tab=probe")
    await page.shows(f"podwire trace --name {cluster.name} client web:53 --udp")
    await page.reload()
    await page.shows(f"podwire trace --name {cluster.name} client web:53 --udp")
    await page.click("#probe-udp")


def traced(cluster: Podwire, *arguments: str) -> Any:
    return json.loads(cluster.podwire("trace", "client", *arguments, "-o", "json", check=False).out)


async def test_a_change_is_an_event_and_a_mark_on_the_timeline(page: Page, cluster: Podwire):
    cluster.kubectl("annotate", "service", "web", f"note={HOSTILE}")
    try:
        events = "[...document.querySelectorAll('.happenings [data-level=change]')]"
        await page.until(f"{events}.some(each => each.textContent.includes({json.dumps(HOSTILE)}))")
        await page.until("document.querySelector('.track path.change')")
        assert await page.evaluate("document.querySelector('.happenings img')") is None
    finally:
        cluster.kubectl("annotate", "service", "web", "note-")


# -- last, as it stops the server -----------------------------------------------------------------


async def test_a_lost_connection_is_shown(page: Page, ui: Ui) -> None:
    await open_view(page, "#/network?selected=machine/node-0&tab=details")
    await page.until(found(".action button:enabled"))
    ui.process.send_signal(signal.SIGSTOP)
    try:
        await page.shows("Not live", "The server is not responding.")
    finally:
        ui.process.send_signal(signal.SIGCONT)
    await page.until(LIVE)
    ui.process.terminate()
    await page.shows("Not live", "The map shows the state at")
    assert await page.evaluate(found(".action button:enabled")) is None
    await page.go("about:blank")
    # The browser itself logs each failed connection.
    assert all("net::ERR_" in error or "WebSocket" in error for error in page.errors)
    page.errors.clear()
