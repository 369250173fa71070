"""The dashboard in a real browser, through ``kubectl proxy`` below a prefix."""

from __future__ import annotations

import json
import signal
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest
import pytest_asyncio
import yaml

from podwire.emulator.net import events
from podwire.emulator.net.faults import (
    LinkFault,
    Target,
)
from podwire.emulator.net.topology import ActiveFault, Machine, Topology
from tests.support.browser import CHROMIUM, browser
from tests.support.harness import wait_for
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterator

    from tests.support.browser import Page
    from tests.support.harness import Podwire

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(not CHROMIUM, reason="no Chromium on this machine"),
]

RELEASED = ROOT / "tests/released/inputs"
HOSTILE = "</td><img src=x onerror=alert(1)><script>alert(1)</script>\"'"
TALKER = f"""
i=0
while true; do i=$((i+1)); echo "line $i"; echo '{HOSTILE.replace("'", "")}'; sleep 0.2; done
"""


@pytest.fixture(scope="module")
def address(cluster: Podwire) -> Iterator[str]:
    """Where ``kubectl proxy`` has the dashboard."""
    proxy = subprocess.Popen(
        ["kubectl", "proxy", "--port=0", "--api-prefix=/lab/one/"],
        env=cluster.env,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        text=True,
    )
    assert proxy.stdout is not None
    host = proxy.stdout.readline().split()[-1]
    yield f"http://{host}/lab/one/ui"
    proxy.send_signal(signal.SIGTERM)
    proxy.wait()
    proxy.stdout.close()


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def page(address: str, tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Page]:
    """The open dashboard.  No test may contact another host, or leave an error in the console."""
    async with browser(tmp_path_factory.mktemp("browser")) as page:
        await page.go(address)
        await page.shows("Workloads", "No workloads found")
        yield page


@pytest.fixture(autouse=True)
def quiet(page: Page, address: str) -> Iterator[None]:
    page.errors.clear()
    page.requests.clear()
    yield
    assert page.errors == []
    root = address.removesuffix("ui")
    assert [
        each
        for each in page.requests
        if not each.startswith((root, root.replace("http", "ws"), "about:"))
    ] == []


async def test_workloads_are_created_scaled_and_deleted(
    page: Page, cluster: Podwire, tmp_path: Path
) -> None:
    manifest = """
# Two objects, of which only the first names its namespace.
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: default}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: nginx, image: nginx}]}
---
apiVersion: v1
kind: Service
metadata:
  name: web
spec:
  type: NodePort
  selector: {app: web}
  ports: [{port: 80}]
"""
    (tmp_path / "web.yaml").write_text(manifest)
    await page.click("button", "Create")
    await page.choose_file("#file", tmp_path / "web.yaml")
    await page.until("document.querySelector('#manifest').value.includes('kind: Service')")
    await page.click("dialog button", "Create")
    await page.until("!document.querySelector('dialog')")
    await page.until("document.querySelector('tbody tr').innerText.includes('1/1')")

    await page.click("tbody button", "Scale")
    await page.type("#replicas", "99999999999")
    await page.click("dialog button", "Scale")
    await page.shows("number 99999999999", "of type int32")
    (logged,) = page.errors
    assert "422" in logged
    page.errors.clear()
    await page.type("#replicas", "3")
    await page.click("dialog button", "Scale")
    await page.until("document.querySelector('tbody tr').innerText.includes('3/3')")

    await page.go_to_fragment("#/services/default/web")
    await page.until("document.querySelectorAll('tbody .good').length === 3")
    port = cluster.get("service", "web")["spec"]["ports"][0]["nodePort"]
    link = await page.until(f"document.querySelector('a[href$=\":{port}/\"]')?.href")
    curl = ["curl", "-s", link]
    wait_for("the link works", lambda: "Welcome to nginx" in cluster.run(curl, check=False).out)

    await page.go_to_fragment("#/workloads")
    await page.click("tbody button", "Delete")
    await page.shows("Delete Deployment web?")
    await page.click("dialog button", "Cancel")
    assert cluster.get("deployment", "web")["metadata"].get("deletionTimestamp") is None
    await page.click("tbody button", "Delete")
    await page.click("dialog button.bad", "Delete")
    await page.shows("No workloads found")


async def test_api_errors_are_shown_next_to_the_action_that_failed(page: Page) -> None:
    await page.go_to_fragment("#/workloads")
    await page.click("button", "Create")
    deployment = "apiVersion: apps/v1, kind: Deployment, metadata: {name: a}"
    service = "{apiVersion: v1, kind: Service, metadata: {name: a}, spec: {ports: [{%s}]}}"
    for manifest, words in (
        ("just text", "An object has no kind"),
        ("kind: Pod\napiVersion: v9\n", 'no matches for kind "Pod" in version "v9"'),
        ("kind: Pod\napiVersion: v1\nmetadata: {name: X}", 'Pod "X" is invalid: '),
        ("kind: Namespace\napiVersion: v1\nmetadata: {name: default}", "already exists"),
        (f"{{{deployment}, spec: {{replica: 3}}}}", 'unknown field "spec.replica"'),
        (service % "targetport: 80", 'unknown field "spec.ports[0].targetport"'),
        (service % "targetPort: 4294967376", "of type int32"),
        ('{"kind": "Pod", "apiVersion": "v1", "spec": {}, "spec": {}}', 'duplicate field "spec"'),
        ("{kind: Pod, apiVersion: v1", "A closing bracket is missing"),
        ("{kind: List, items: []} {kind: Pod}", 'Expected a line "---"'),
    ):
        await page.type("#manifest", manifest)
        await page.click("dialog button", "Create")
        refusal = "document.querySelector('dialog .bad.notice')?.textContent"
        await page.until(f"{refusal}.includes({json.dumps(words)})")
    await page.type("#manifest", " ")
    await page.click("dialog button", "Cancel")
    # The browser itself logs each 4xx response.
    assert all("Failed to load resource" in error for error in page.errors)
    page.errors.clear()


# Whether the browser would ask before it closes the tab.
ASKS = "!dispatchEvent(new Event('beforeunload', { cancelable: true }))"


async def test_a_manifest_is_kept_until_its_objects_exist(page: Page, cluster: Podwire) -> None:
    secret = "{apiVersion: v1, kind: Secret, metadata: {name: kept}, stringData: {a: hunter2}}"
    alias = (
        "{apiVersion: v1, kind: Service, metadata: {name: alias},"
        " spec: {type: ExternalName, externalName: 192.0.2.1}}"
    )
    manifest = f"{{apiVersion: v1, kind: Unknown}}\n---\n{secret}"
    await page.go_to_fragment("#/workloads")
    await page.click("button", "Create")
    await page.type("#manifest", manifest)
    await page.press("Escape")
    await page.until("!document.querySelector('dialog')")
    await page.go_to_fragment("#/pods")
    asked = page.confirmations
    await page.reload()
    assert page.confirmations == asked + 1
    await page.click("button", "Create")
    assert await page.evaluate("document.querySelector('#manifest').value") == manifest
    assert "hunter2" not in await page.evaluate("JSON.stringify(localStorage)")

    # An object that fails does not stop the next, which a second attempt does not create again.
    await page.click("dialog button", "Create")
    await page.shows("Secret kept created", 'no matches for kind "Unknown"')
    assert await page.evaluate(ASKS)
    await page.type("#manifest", f"{alias}\n---\n{secret}")
    await page.click("dialog button", "Create")
    await page.shows("Warning: Service alias: spec.externalName: 192.0.2.1 is an IP address")
    await page.click("dialog button", "Close")
    assert not await page.evaluate(ASKS)
    assert "hunter2" not in await page.evaluate("JSON.stringify(sessionStorage)")
    cluster.kubectl("delete", "secret/kept", "service/alias")


async def test_pages_show_what_diagnosis_finds(page: Page, cluster: Podwire) -> None:
    def explains(text: str) -> str:
        return f"document.querySelector('.explanations').innerText.includes({json.dumps(text)})"

    nowhere = '--overrides={"spec": {"nodeSelector": {"disk": "none"}}}'
    cluster.kubectl("run", "waiting", "--image=nginx", "--port=80", "--expose", nowhere)
    await page.go_to_fragment("#/services/default/waiting")
    await page.until(explains("Pod waiting cannot be scheduled: 0/3 nodes"))
    await page.shows("No endpoints.")
    cluster.kubectl("set", "selector", "service/waiting", "run=other")
    await page.until(explains("run=other"))
    await page.until(f"!{explains('cannot be scheduled')}")

    alias = {"type": "ExternalName", "externalName": "kubernetes.default.svc.cluster.local"}
    cluster.kubectl("patch", "service/waiting", "--type=merge", "-p", json.dumps({"spec": alias}))
    await page.shows("DNS alias of", alias["externalName"])
    await page.until("!/Cluster IP|Selector|Endpoints/.test(document.body.innerText)")
    await page.go_to_fragment("#/pods/default/waiting")
    await page.until(explains("cannot be scheduled"))
    await page.click("a", "Show on the map")
    await page.until("location.hash.includes('selected=pod%2Fdefault%2Fwaiting')")
    cluster.kubectl("delete", "service/waiting", "pod/waiting")

    # This finding is about the Deployment itself, which the map does not draw.
    cluster.kubectl("create", "deployment", "barred", "--image=nginx", "--replicas=0")
    cluster.kubectl("set", "serviceaccount", "deployment/barred", "gone")
    cluster.kubectl("scale", "deployment/barred", "--replicas=1")
    cluster.kubectl("expose", "deployment", "barred", "--port=80")
    await page.go_to_fragment("#/workloads/deployments/default/barred")
    await page.until(explains("Deployment barred cannot create pods"))
    assert not await page.evaluate(explains("Show on the map"))
    cluster.kubectl("delete", "service/barred", "deployment/barred")


async def test_new_pods_appear_and_their_logs_are_followed(page: Page, cluster: Podwire) -> None:
    await page.go_to_fragment("#/pods")
    container = {"name": "c", "image": "busybox", "command": ["sh", "-c", TALKER]}
    pod = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "talker", "annotations": {"text": HOSTILE}},
        "spec": {"containers": [container, {"name": "broken", "image": HOSTILE}]},
    }
    cluster.kubectl("create", "-f", "-", stdin=json.dumps(pod))
    await page.shows("talker", "InvalidImageName")
    assert HOSTILE in await page.evaluate("document.querySelector('.why').textContent")
    await page.click("a", "Logs")
    await page.shows("line 1\n", "<script>alert(1)</script>", "line 8")
    assert await page.evaluate("document.querySelectorAll('.log img, .log script').length") == 0
    await page.evaluate("document.querySelector('#container').value = 'broken'")
    await page.evaluate("document.querySelector('#container').dispatchEvent(new Event('change'))")
    await page.shows("is waiting to start")
    assert "container=broken" in await page.evaluate("location.hash")
    await page.go_to_fragment("#/pods/default/talker")
    await page.shows("Containers", "Events", "InspectFailed")
    # The log's view repeated its rejected request for as long as it was open.
    page.errors.clear()
    cluster.kubectl("delete", "pod", "talker", "--now", "--wait=false")
    await page.shows("Pod talker no longer exists.")


async def test_hostile_events_and_labels_stay_text(page: Page, cluster: Podwire) -> None:
    event = {
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": {"name": "bad"},
        "involvedObject": {"kind": "Pod", "name": HOSTILE, "namespace": "default"},
        "reason": HOSTILE,
        "message": HOSTILE,
        "type": HOSTILE,
    }
    cluster.kubectl("create", "-f", "-", stdin=json.dumps(event))
    await page.go_to_fragment("#/events?search=onerror")
    await page.shows(HOSTILE)
    assert await page.evaluate("document.querySelectorAll('main img, main script').length") == 0
    await page.go_to_fragment("#/" + HOSTILE)
    await page.shows("Page not found")
    blocked = await page.evaluate(
        "(() => { try { document.body.innerHTML = 'x'; } catch (e) { return e.name; } })()"
    )
    assert blocked == "TypeError"
    page.errors.clear()


async def test_views_recover_after_an_api_server_outage(page: Page, cluster: Podwire) -> None:
    await page.go_to_fragment("#/nodes?namespace=kube-system")
    await page.shows("3 nodes")
    assert await page.evaluate("document.querySelector('#namespace').value") == "kube-system"
    cluster.podwire("crash", "controlplane")
    await page.shows("No connection to the API server since")
    cluster.podwire("heal")
    await page.until("document.querySelector('.away').hidden")
    cluster.kubectl("cordon", "node-1")
    await page.shows("Ready, cordoned")
    cluster.kubectl("uncordon", "node-1")
    await page.until("!document.body.innerText.includes('cordoned')")
    page.errors.clear()


# Text with less contrast than WCAG level AA requires, and elements with no name for screen readers.
UNREADABLE = r"""(() => {
  const light = (colour) => {
    const parts = colour.match(/[\d.]+/g).slice(0, 3).map((each) => each / 255);
    const [r, g, b] = parts.map((v) => (v <= 0.04045 ? v / 12.92 : ((v + 0.055) / 1.055) ** 2.4));
    return 0.2126 * r + 0.7152 * g + 0.0722 * b + 0.05;
  };
  const behind = (element) => {
    const colour = getComputedStyle(element).backgroundColor;
    return colour.endsWith(", 0)") ? behind(element.parentElement) : colour;
  };
  const found = [...document.querySelectorAll("body *")].filter((each) => each.checkVisibility());
  const texts = found.filter((each) => [...each.childNodes].some(({ data }) => data?.trim()));
  const fields = found.filter((each) => each.matches("a, button, input, select, textarea"));
  return [
    ...texts.filter((each) => {
      const [one, two] = [light(getComputedStyle(each).color), light(behind(each))];
      return Math.max(one, two) / Math.min(one, two) < 4.5;
    }),
    ...fields.filter(({ textContent, ariaLabel, ariaHidden, labels }) =>
      !(textContent.trim() || ariaLabel || ariaHidden || labels?.length)),
  ].map((each) => each.outerHTML);
})()"""


async def test_everything_can_be_read_in_all_colours_and_widths(page: Page) -> None:
    for view in ("#/nodes", "#/events?namespace=*", "#/network", "#/nodes/node-0"):
        await page.go_to_fragment(view)
        await page.shows("node-0")
        for scheme in ("light", "dark"):
            await page.use_colours(scheme)
            assert await page.evaluate(UNREADABLE) == []
        for width in (360, 1280):
            await page.use_width(width)
            await page.until(f"document.documentElement.scrollWidth <= {width}")


async def test_the_map_shows_a_cut_link_and_offers_no_actions(page: Page, cluster: Podwire) -> None:
    # An earlier test leaves it without pods, which is a finding.
    cluster.kubectl("delete", "service", "web", "--ignore-not-found")
    await page.go_to_fragment("#/network")
    await page.shows("No problems found", "node-2", "podwire ui")
    cluster.podwire("cut", "node-0", "node-1")
    await page.until("document.querySelector('.findings')?.innerText.includes('node-1')")
    await page.until("document.querySelector('.faults code').innerText.startsWith('podwire heal')")
    await page.shows("It has matched none of your packets yet")
    assert await page.evaluate("document.querySelectorAll('.action button').length") == 0
    cluster.podwire("heal")
    await page.shows("No problems found")


async def test_machines_that_are_down_are_not_shown_as_healthy(
    page: Page, cluster: Podwire
) -> None:
    await page.go_to_fragment("#/network")
    cluster.podwire("hang", "node-2")
    await page.until("document.querySelector('[data-state=hung]')")
    await page.shows("node-2 hangs")
    await page.go_to_fragment("#/nodes")
    await page.shows("3 nodes, 1 not ready", "Hung")
    await page.go_to_fragment("#/nodes/node-2")
    await page.shows("Machine state: Hung", "node-2 hangs")
    cluster.podwire("heal")
    cluster.podwire("exec", "laptop", "--", "true")
    await page.go_to_fragment("#/network")
    await page.until("document.querySelector('[data-key=\"machine/laptop\"]')")


async def test_only_changed_elements_are_redrawn(page: Page) -> None:
    changed = await page.evaluate("""(async () => {
      const { Table } = await import("./view/table.js");
      const table = new Table("Numbers", [
        { title: "Name", value: (row) => row.key, order: (row) => row.key },
        { title: "Number", value: (row) => row.number },
      ], { sort: "Name" });
      const rows = Array.from({ length: 1000 }, (_, index) => ({ key: `row-${index}`, number: 0 }));
      table.update(rows);
      const seen = [];
      const observer = new MutationObserver((found) => seen.push(...found));
      observer.observe(table.element, { childList: true, characterData: true, subtree: true });
      table.update(rows.map((row, index) => (index === 500 ? { ...row, number: 1 } : row)));
      table.update(rows.filter((_, index) => index !== 7));
      return [...seen, ...observer.takeRecords()].map(({ target }) => target.nodeName);
    })()""")
    assert sorted(changed) == ["TBODY", "TD", "TD"]


# -- the functions that decide what is shown ------------------------------------------------------


async def call(page: Page, module: str, name: str, *arguments: object) -> Any:
    """The result of a function of the application."""
    return await page.evaluate(
        f'import("./{module}").then(({{ {name} }}) => {name}(...{json.dumps(arguments)}))'
    )


def objects_of(text: str) -> list[list[str]]:
    """Return the objects that a full YAML parser finds."""
    found: list[list[str]] = []
    for document in filter(None, yaml.safe_load_all(text)):
        for each in document["items"] if document["kind"] == "List" else [document]:
            of = each.get("metadata", {})
            place = [of.get("namespace") or "", of.get("name", "")]
            found.append([each["apiVersion"], each["kind"], *place])
    return found


async def test_manifests_are_split_as_a_yaml_parser_does(page: Page) -> None:
    cases = Path(__file__).with_name("dashboard_manifests.txt").read_text().split("=====\n")
    others = [(RELEASED / name).read_text() for name in ("kinds.yaml", "shop.yaml", "custom.yaml")]
    for text in (*cases, *others, cases[0].replace("\n", "\r\n")):
        found = await call(page, "api/manifests.js", "objectsOf", text)
        assert [
            [each["apiVersion"], each["kind"], each["namespace"], each["name"]] for each in found
        ] == objects_of(text)
        for each in found:
            assert objects_of(each["text"]) == [
                [each["apiVersion"], each["kind"], each["namespace"], each["name"]]
            ]


async def test_pod_status_shows_why_the_pod_is_not_ready(page: Page) -> None:
    async def status(**status: Any) -> list[str]:
        pod = {"metadata": {}, "spec": {"containers": []}, "status": status}
        found = await call(page, "model/pods.js", "podStatus", pod)
        return [found["level"], found["text"], found["why"]]

    def container(**state: Any) -> list[Any]:
        ended = {"terminated": {"exitCode": 3, "reason": "Error"}}
        return [{"name": "c", "state": state, "lastState": ended}]

    unscheduled = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}
    assert await status(phase="Pending", conditions=[{**unscheduled, "message": "0/3 nodes"}]) == [
        *("bad", "Unschedulable", "0/3 nodes")
    ]
    back_off = {"reason": "CrashLoopBackOff", "message": "back-off 10s"}
    assert await status(phase="Running", containerStatuses=container(waiting=back_off)) == [
        *("bad", "CrashLoopBackOff", "c: last terminated with Error, exit code 3; back-off 10s")
    ]
    killed = {"exitCode": 137, "signal": 9, "reason": "OOMKilled"}
    assert await status(phase="Running", initContainerStatuses=container(terminated=killed)) == [
        *("bad", "Init:OOMKilled, signal 9", "")
    ]
    unready = {"type": "Ready", "status": "False", "message": "containers with unready status: [c]"}
    running = container(running={})
    assert await status(phase="Running", conditions=[unready], containerStatuses=running) == [
        *("busy", "Not ready", "containers with unready status: [c]")
    ]
    ready = {"type": "Ready", "status": "True"}
    assert await status(phase="Running", conditions=[ready], containerStatuses=running) == [
        *("good", "Running", "")
    ]


async def test_events_of_a_workload_are_one_row(page: Page) -> None:
    def event(name: str, second: int, message: str, count: int = 1) -> dict[str, Any]:
        return {
            "metadata": {},
            "involvedObject": {"kind": "Pod", "name": name, "namespace": "default"},
            "reason": "Pulled",
            "type": "Normal",
            "message": message,
            "count": count,
            "lastTimestamp": f"2030-01-01T00:00:{second:02}Z",
        }

    events = [
        event("web-7995b8d97d-bgl25", 5, "Pulled in 3ms", 4),
        event("web-7995b8d97d-f7bx7", 9, "Pulled in 5ms"),
        event("web-456680569-fsgp5", 1, "Pulled in 1ms"),
        event("other", 7, "Pulled in 1ms"),
    ]
    rows = await call(page, "model/events.js", "eventRows", events)
    assert [(row["family"], row["objects"], row["count"], row["message"]) for row in rows] == [
        ("web", 3, 6, "Pulled in 5ms"),
        ("other", 1, 1, "Pulled in 1ms"),
    ]


async def test_view_urls_preserve_their_parameters(page: Page) -> None:
    path, query = ["pods", "a/b", "%", "ü"], {"namespace": "*", "search": "a&b=c #?"}
    text = await call(page, "model/route.js", "formatRoute", path, query)
    assert await call(page, "model/route.js", "parseRoute", text) == {"path": path, "query": query}
    assert (await call(page, "model/route.js", "parseRoute", "#/%zz"))["path"] == ["%zz"]


async def test_an_invalid_time_has_no_age(page: Page) -> None:
    assert await call(page, "model/ages.js", "age", "not a time", 0) == ""


async def test_ages_have_one_unit(page: Page) -> None:
    for seconds, text in ((0, "0s"), (179, "179s"), (180, "3m"), (10_800, "3h"), (172_800, "2d")):
        assert (
            await call(page, "model/ages.js", "age", "1970-01-01T00:00:00Z", seconds * 1000) == text
        )


async def test_events_are_applied_as_in_python(page: Page) -> None:
    cut = LinkFault((Target("deployment", "web", "default"),))
    old, new = (ActiveFault(cut, ((f"default/web-{n}", f"10.2.0.{n}"),)) for n in (2, 3))
    node = Machine("a", "node", ())
    topology = Topology()
    for event in (
        events.MachineAdded(node),
        events.MachineChanged(Machine("a", "node", (), zone="west")),
        events.StateChanged("a", "hung"),
        *[events.FaultAdded(old)] * 2,
        events.FaultRetargeted(new),
        events.FaultRemoved(new),
        events.MachineRemoved("a"),
    ):
        arguments = topology.to_json(), events.to_json(event)
        topology = events.apply(topology, event)
        assert await call(page, "model/topology.js", "applyEvent", *arguments) == topology.to_json()


# -- last, as they change the page for good -------------------------------------------------------


async def test_views_update_without_websockets(page: Page, address: str, cluster: Podwire) -> None:
    await page.begin_with("window.WebSocket = class { constructor() { throw new Error(); } };")
    await page.go("about:blank")
    await page.go(f"{address}/#/services")
    await page.shows("10.3.0.1")
    cluster.kubectl("create", "service", "clusterip", "late", "--tcp=80")
    await page.shows("late")


async def test_pages_state_only_facts_without_diagnosis(page: Page, cluster: Podwire) -> None:
    cluster.kubectl("create", "service", "clusterip", "empty", "--tcp=80")
    await page.evaluate("""{
      window.WebSocket = class { constructor() { throw new Error(); } };
      const original = fetch;
      window.fetch = (url, options) => {
        if (!String(url).includes("podwire/map")) return original(url, options);
        window.wasRefused = true;
        return Promise.resolve(new Response('{"message": "forbidden"}', { status: 403 }));
      };
    }""")
    await page.go_to_fragment("#/services/default/empty")
    await page.until("window.wasRefused")
    await page.shows("app=empty", "No endpoints.")
    assert await page.evaluate("document.querySelectorAll('.explanations *, .bad').length") == 0
