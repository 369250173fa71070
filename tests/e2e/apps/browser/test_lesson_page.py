"""The site of ``podwire learn export`` in a real browser, below a path of a static server."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING

import pytest
import pytest_asyncio

from podwire.cli.main import main
from tests.support.browser import CHROMIUM, browser
from tests.support.browser_session import replayed_by_command
from tests.support.lesson_page import (
    ELAPSED,
    MAP,
    SCREEN,
    WAIT_S,
    check,
    enter,
    on_map,
    open_task,
    run,
    serving,
    until_prompt,
    until_replayed,
    usage,
)
from tests.support.lessons import example_with
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator
    from pathlib import Path

    from tests.support.browser import Page
    from tests.support.lesson_page import Server

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(not CHROMIUM, reason="no Chromium on this machine"),
    pytest.mark.timeout(900),
]

MARKUP = "<img src=x onerror=alert(1)> <b>bold</b> &amp; </script>"
FAULT = ".picture .hidden-findings"
HEALTHY = "[data-connection=live]:has(.healthy):not(:has(.picture :is(.mark, .hidden-findings)))"
PICTURE = f"{MAP}.querySelector('.picture')"
FITS_PANE = f"{PICTURE}.scrollHeight === {PICTURE}.clientHeight"
SMALLEST_TEXT_PX = f"""Math.min(...[...{PICTURE}.querySelectorAll("text")].map(
  (text) => parseFloat(getComputedStyle(text).fontSize) * text.getScreenCTM().a))"""
SOLVED = "[...document.querySelectorAll('.card.solved')].map((each) => each.hash)"
# Reports a lesson as solved, for the tests that need no cluster.
SOLVING_WORKER = """onmessage = ({ data }) => {
  if (data.type === "start") postMessage({ type: "ready" });
  if (data.type === "check") postMessage({ type: "checked", solved: true, text: %s });
  if (data.type === "reveal") postMessage({ type: "revealed", what: data.what });
};"""
# Replays a failed check after a difference, and lets each new check fail too.
DIVERGING_WORKER = """onmessage = ({ data }) => {
  const failed = { type: "checked", solved: false, text: "FAIL  a goal" };
  if (data.type === "start") postMessage({ type: "ready" });
  if (data.type === "start") postMessage({ ...failed, hasDiverged: true });
  if (data.type === "check") postMessage(failed);
};"""
# Keeps a log as the real worker does.  Each typed key is a command, "r" is the repair, and "e"
# opens the editor.
RECORDING_WORKER = """let log;
const apply = ({ type, text }, index) => {
  const solved = log.inputs.slice(0, index).some((each) => each.text === "r");
  if (type === "check") postMessage({ type: "checked", solved, text: "" });
  if (type === "hint") postMessage({ type: "revealed", what: type });
  if (type === "cancel") postMessage({ type: "edited" });
  if (text === "e") postMessage({ type: "edit", name: "web.yaml", text: "a" });
  if (text) postMessage({ type: "output", terminal: 0, data: text });
};
const record = (input) => {
  postMessage({ type: "recorded", input: { at: 0, ...input }, canUndo: Boolean(input.text) });
  apply(input, log.inputs.push(input));
};
onmessage = ({ data }) => {
  if (data.type === "input") record({ type: "command", text: data.data });
  if (data.type === "check" || data.type === "reveal") record({ type: data.what ?? "check" });
  if (data.type === "edited") record({ type: "cancel" });
  if (data.type !== "start") return;
  const empty = { format: "podwire-session", version: 1, inputs: [], end: { at: 0 } };
  log = data.log ?? { ...empty, lesson: data.name };
  postMessage({ type: "ready" });
  postMessage({ type: "log", log, canUndo: log.inputs.some((each) => each.text) });
  postMessage({ type: "output", terminal: 0, data: "$" });
  log.inputs.forEach(apply);
};"""
# Prints numbered lines and a prompt, and then the code of each key.
PRINTING_WORKER = r"""onmessage = ({ data }) => {
  const print = (text) => postMessage({ type: "output", terminal: 0, data: text });
  if (data.type === "input") print(` key-${data.data.charCodeAt(0)}`);
  if (data.type !== "start") return;
  postMessage({ type: "ready" });
  print(Array.from({ length: 200 }, (_, number) => `line-${number}\r\n`).join("") + "$");
};"""
# Collects the text of each terminal from the worker's messages, without the drawing of edits.
KEEP_OUTPUTS = r"""window.Worker = class extends Worker {
  constructor(...options) {
    super(...options);
    window.worker = this;
    this.addEventListener("message", ({ data: { type, terminal, data } }) => {
      if (type === "ready") window.outputs = [];
      const text = type === "output" && data.replace(/\x1b\[\d*[AGJ]| \r(?!\n)/g, "");
      if (text) outputs[terminal] = (outputs[terminal] ?? "") + text;
    });
  }
};"""


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("export")
    texts = dict.fromkeys(("title", "scenario", "concept", "question", "look"), MARKUP)
    lesson = example_with(**texts, explanation=MARKUP, hints=[f"{MARKUP}\n  {MARKUP}"])
    (folder / "Übung 1.yaml").write_text(lesson)
    assert main(["learn", "export", str(folder / "site"), str(folder / "Übung 1.yaml")]) == 0
    return folder / "site"


@pytest_asyncio.fixture(loop_scope="module")
async def server(site: Path) -> AsyncIterator[Server]:
    async with serving(site) as started:
        yield started


@pytest_asyncio.fixture(loop_scope="module")
async def page(tmp_path: Path) -> AsyncIterator[Page]:
    async with browser(tmp_path) as tab:
        await tab.use_width(1280, 720)
        yield tab


async def press_on_map(page: Page, selector: str) -> None:
    click = ".dispatchEvent(new MouseEvent('click', { bubbles: true }))"
    await on_map(page, f"{selector}:not(:disabled)", click)


async def begin_overlay(page: Page) -> None:
    await on_map(page, FAULT)
    await press_on_map(page, '.picture [data-key="machine/node-1"][tabindex]')
    assert await on_map(page, "#panel-details .selection", ".checkVisibility()") == [True]
    # The open panel leaves the picture less room, but its text keeps its size.
    await page.until(f"{FITS_PANE} && {SMALLEST_TEXT_PX} >= 12")
    assert "HARDENING" not in await page.evaluate(f"{MAP}.body.textContent")
    await press_on_map(page, "#tab-packets")
    await on_map(page, "#capture-state.good")
    await run(page, "ping -c 1 -W 1 node-1")
    await press_on_map(page, ".packet-list [role=rowgroup] > :first-child")
    # In a browser, no real datagram carries the frame.
    assert await on_map(page, ".packet-layers b", ".textContent") == ["Ethernet"]
    await press_on_map(page, "#tab-status")
    await press_on_map(page, "#panel-status .cover button")
    await on_map(page, ".picture [data-finding]")
    await page.until(f"{MAP}.body.innerText.includes('HARDENING')")
    await page.click(".commands button", "kubectl exec client -- curl -sS -m 2 http://10.3.0.80")
    assert (await run(page, ""))[0] == 28
    assert await check(page) == "failed"
    await page.click("#hint")
    await page.shows("Next hint")
    await run(page, "kubectl create deployment more --image=nginx --replicas=2")
    await page.click("#new-terminal")
    await page.until("document.querySelector('#terminal-2[aria-pressed=true]')")
    await until_prompt(page)
    assert "more-" in (await run(page, "k get pods -o wide"))[1]
    await page.click("#terminal-1")


async def decline_to_discard_packets(page: Page) -> None:
    """Cancel each action that would replace the map, whose capture also outlasts a failure."""
    await page.evaluate(f"void (window.keptMap = {MAP}, window.questions = [])")
    await page.evaluate("void (window.confirm = (text) => !questions.push(text))")
    await page.click("#undo")
    await page.click("#restart")
    await page.evaluate("location.hash = 'dns'")
    await page.until("questions.length === 3 && location.hash === '#overlay'")
    assert await page.evaluate("questions.every((text) => text.includes('captured packets'))")
    assert await page.evaluate(f"keptMap === {MAP}")
    await on_map(page, "#capture-state.good")
    await page.evaluate("void worker.dispatchEvent(new ErrorEvent('error', { message: 'full' }))")
    await page.shows("The cluster is not running")
    assert await page.evaluate(f"keptMap === {MAP}")


async def finish_overlay(page: Page) -> None:
    await run(page, "podwire exec node-1 -- iptables -I HARDENING -p udp --dport 8472 -j ACCEPT")
    await on_map(page, HEALTHY)
    assert await check(page) == "solved"
    await page.shows("so the node looked healthy")


async def state_of(page: Page) -> list[str]:
    """Return all output of each terminal, and the task's text with its hints and results."""
    assert await page.evaluate("document.querySelector('#session-notice.bad')") is None
    task = await page.evaluate("document.querySelector('.task-text').innerText")
    return [*await page.evaluate("window.outputs"), task]


async def open_elsewhere(page: Page, profile: Path) -> None:
    """Open the link to the page's session in a new profile, and undo the last command there."""
    await page.click("#copy-link")
    link = await page.until("document.querySelector('#link').value")
    async with browser(profile) as other:
        await other.use_width(1280, 720)
        await other.begin_with(KEEP_OUTPUTS)
        await other.go(link)
        await other.shows("$ kubectl create deployment more", "-j ACCEPT", "New terminal")
        assert not [url for url in other.requests if url.startswith("blob:")]
        await other.click("#run-session")
        await until_replayed(other)
        assert await state_of(other) == await state_of(page)
        assert await other.evaluate("localStorage.length") == 0
        await other.click(".console:not(.behind) .xterm-screen")
        await other.call("Input.insertText", text="not entered #")
        await other.until("Object.values(localStorage).join().includes('not entered #')", WAIT_S)
        await other.click("#undo")
        await until_replayed(other)
        await other.until(f"{SCREEN}.trim().endsWith('not entered #')", WAIT_S)
        assert await other.evaluate("document.querySelector('#result').dataset.state") == "failed"
        assert other.errors == []


async def hand_in(page: Page, directory: Path) -> str:
    """Save the session as a file, and return what ``podwire learn replay`` prints."""
    file = await page.download("#save-file", directory)
    assert file.name == "podwire-overlay.json"
    return await asyncio.to_thread(replayed_by_command, file.read_bytes())


async def use_editor(page: Page) -> None:
    assert (await run(page, "kubectl create configmap note --from-literal=state=draft"))[0] == 0
    await enter(page, "kubectl edit configmap note")
    text = await page.until("document.querySelector('.editor textarea').value", WAIT_S)
    await page.type(".editor textarea", text.replace("draft", "final"))
    await page.press("Tab")
    assert (await page.evaluate("document.activeElement.value")).endswith("\n  ")
    for key in ("Escape", "Tab", "Escape"):  # leaves the text, and keeps the changes
        await page.press(key)
    assert await page.evaluate("document.activeElement.textContent") == "Save"
    await page.click(".editor button", "Save")
    await page.until(f"{SCREEN}.includes('edited')", WAIT_S)
    await until_prompt(page)
    assert "state: final" in (await run(page, "kubectl get cm note -o yaml | grep state"))[1]


async def watch_without_input(page: Page) -> None:
    """The dashes of the dropped probes move smoothly only while somebody uses the page."""
    await page.use_animations()
    # Flows come and go, so each animation is compared with its own first position.
    has_stepped = """(each) => each.playState === "paused" && !each.pending
      && each.currentTime > (each.firstTime ??= each.currentTime) + 1"""
    await page.until(f"{MAP}.getAnimations().some({has_stepped})", WAIT_S)
    is_running = f"{MAP}.getAnimations()[0]?.playState === 'running'"
    await page.until(f"dispatchEvent(new Event('pointermove')) && {is_running}", WAIT_S)
    await page.call("Emulation.setEmulatedMedia", features=[])


async def solve_gossip(page: Page) -> None:
    await on_map(page, FAULT)
    # The dropped probes are a cause, and nothing else moves.
    await press_on_map(page, "#tab-status")
    await press_on_map(page, "#panel-status .cover button")
    await watch_without_input(page)
    assert "failed" in (await run(page, "podwire exec node-0 -- serf members"))[1]
    assert await check(page) == "failed"
    await press_on_map(page, "#views [data-view=protocol]")
    await page.until(f"{MAP}.querySelector('.ring-area').textContent.includes('node-2')", WAIT_S)
    for protocol in ("udp", "tcp"):
        rule = f"LEGACY-APP -p {protocol} --dport 7946 -j ACCEPT"
        assert (await run(page, f"podwire exec node-1 -- iptables -I {rule}"))[0] == 0
    await press_on_map(page, "#views [data-view=cluster]")
    assert await check(page) == "solved"
    await on_map(page, HEALTHY)


async def begin_walkthrough(page: Page) -> None:
    current = "document.querySelector('[aria-current=step]').innerText"
    await page.shows("Click a command to type it")
    await page.click("#check", "Next step")
    await page.until(f"{current}.startsWith('Step 2 of')", WAIT_S)
    assert await check(page) == "failed"
    # The heredoc is one button, and the shell waits for Enter after its last line.
    await page.click("[aria-current=step] .commands button")
    await page.until(f"{SCREEN}.trim().endsWith('EOF')", WAIT_S)
    assert "created" not in await page.evaluate(SCREEN)
    await page.press("Enter")
    await page.until(f"{SCREEN}.includes('pod/web created')", WAIT_S)
    await page.click("#check")
    await page.until(f"{current}.startsWith('Step 3 of')", WAIT_S)
    await page.click("#hint")
    await page.shows("look for the line that begins with")
    await page.click("summary")
    await page.shows("The node records that claim")


async def click_two_commands(page: Page) -> None:
    await page.click(".commands button", "podwire heal")
    await page.click(".commands button", "podwire exec node-1 -- ip route")
    await page.shows("1 clicked command waits")
    await page.until(f"{SCREEN}.trim().endsWith('podwire heal')", WAIT_S)
    await page.press("Enter")
    await page.until(f"{SCREEN}.trim().endsWith('ip route')", WAIT_S)
    assert "default via" in (await run(page, ""))[1]
    assert await page.evaluate("document.querySelector('#waiting-commands').textContent") == ""


async def use_playground(page: Page) -> None:
    await click_two_commands(page)
    code, screen = await run(page, "curl -k https://10.3.0.1/")
    assert code == 35
    assert "TLS is not available in the browser" in screen
    await press_on_map(page, '.picture [data-key="machine/node-1"][tabindex]')
    await press_on_map(page, '#panel-details button[aria-label*="podwire crash"]')
    await on_map(page, ".outcome[data-outcome=done]")
    await on_map(page, ".faults li")
    assert (await run(page, "podwire heal"))[0] == 0
    await on_map(page, HEALTHY)
    seconds = await page.evaluate(ELAPSED)
    await page.click("#skip")
    await page.until("!document.querySelector('#skip').disabled", WAIT_S)
    # The worker reports the time before the end of the skip.
    assert await page.evaluate(ELAPSED) >= seconds + 60


def assert_is_self_contained(page: Page, server: Server) -> None:
    assert [url for url in page.requests if not url.startswith((server.url, "blob:"))] == []
    # The policy reports a blocked request here, also one of the worker.
    assert page.errors == []


async def test_a_learner_solves_reloads_shares_and_hands_in_lessons(
    page: Page, server: Server, tmp_path_factory: pytest.TempPathFactory
) -> None:
    await page.begin_with(KEEP_OUTPUTS)
    await page.go(server.url)
    await page.click(".card[href='#overlay']")
    await until_prompt(page)
    await begin_overlay(page)
    before = await state_of(page)
    await decline_to_discard_packets(page)
    await page.reload()
    assert page.confirmations == 1
    await until_replayed(page)
    assert await state_of(page) == before
    await page.click("#terminal-1")
    await finish_overlay(page)
    await open_elsewhere(page, tmp_path_factory.mktemp("profile"))
    transcript = await hand_in(page, tmp_path_factory.mktemp("downloads"))
    assert "The output is the same as in the recording." in transcript
    assert "Hints: 1." in transcript
    assert transcript.endswith("Verdict: solved\n")

    assert_is_self_contained(page, server)
    await page.click("#result a")
    await page.until("document.title.includes('Service')")


async def test_one_tab_runs_a_lesson_a_walkthrough_and_the_playground(
    page: Page, server: Server
) -> None:
    await page.go(f"{server.url}#gossip")
    await until_prompt(page)
    await solve_gossip(page)
    await open_task(page, "flannel-tour")
    await begin_walkthrough(page)
    await open_task(page, "playground")
    await use_editor(page)
    await use_playground(page)
    assert 50 < (await usage(page))[1] < 400
    assert 5e6 < sum(server.sizes.values()) <= 20e6

    await page.click(".brand")
    await page.reload()
    await page.until("document.querySelector('.card')")
    assert await page.evaluate(SOLVED) == ["#gossip"]
    assert_is_self_contained(page, server)


async def test_the_worker_cannot_reach_another_server(
    page: Page, server: Server, site: Path
) -> None:
    async with serving(site) as other:
        server.replaced["worker.js"] = f"""fetch("{other.url}", {{ mode: "no-cors" }})
          .then(() => "reached", () => "blocked")
          .then((text) => postMessage({{ type: "failed", text }}));"""
        await page.go(f"{server.url}#overlay")
        assert await page.until("document.querySelector('.loading .bad').textContent") == "blocked"
        assert other.sizes == {}
    await until(lambda: "Content Security Policy" in "".join(page.errors), "the policy is named")


async def test_markup_stays_text_and_storage_is_optional(page: Page, server: Server) -> None:
    server.replaced["worker.js"] = SOLVING_WORKER % json.dumps(f"ok    {MARKUP}")
    await page.begin_with("Object.defineProperty(window, 'localStorage', { get() { throw 1; } })")
    await page.go(server.url)
    await page.click(".card[href$='bung-1']")
    await page.click("#hint")
    await page.shows("No more hints")
    await page.click("#solution")
    assert await check(page) == "solved"
    await page.shows("podwire exec node-1 -- sysctl -w net.ipv4.ip_forward=1")
    assert (await page.evaluate("document.body.innerText")).count(MARKUP) == 9
    await page.click(".brand")
    await page.shows("1 of 13 solved")
    assert await page.evaluate(SOLVED) == ["#%C3%BCbung-1"]
    assert await page.evaluate("document.querySelectorAll('main img, main b b').length") == 0
    assert page.errors == []


async def test_a_check_that_fails_in_a_differing_replay_shows_no_verdict(
    page: Page, server: Server
) -> None:
    server.replaced["worker.js"] = DIVERGING_WORKER
    await page.go(f"{server.url}#overlay")
    assert await page.until("document.querySelector('#result h2').textContent") == "No verdict"
    assert await check(page) == "failed"
    assert page.errors == []


async def until_typed(page: Page, keys: str) -> None:
    """Wait until the session of ``RECORDING_WORKER`` has exactly these commands."""
    is_shown = "!document.querySelector('.workspace[data-state=running]').hidden"
    await page.until(f"{is_shown} && {SCREEN}.trim() === '${keys}'")


async def type_key(page: Page, key: str, *, after: str = "") -> None:
    await until_typed(page, after)
    await page.click(".console .xterm-screen")
    await page.press(key)
    await until_typed(page, after + key)


async def return_in_new_tab(page: Page, url: str) -> None:
    """Open a URL without anything that only the tab has kept."""
    await page.evaluate("sessionStorage.clear()")
    await page.go("about:blank")
    await page.go(url)


async def run_file(page: Page, file: Path) -> None:
    await page.click(".brand")
    await page.until("document.querySelector('#open-file')")
    await page.choose_file("#open-file", file)
    await page.click("#run-session")


async def solved_lessons(page: Page) -> list[str]:
    await page.click(".brand")
    await page.until("document.querySelector('.card')")
    return list(await page.evaluate(SOLVED))


async def test_work_outlasts_files_restarts_and_closed_tabs(
    page: Page, server: Server, tmp_path_factory: pytest.TempPathFactory
) -> None:
    server.replaced["worker.js"] = RECORDING_WORKER
    lesson = f"{server.url}#overlay"
    await page.go(lesson)
    await type_key(page, "a")
    unsolved = await page.download("#save-file", tmp_path_factory.mktemp("unsolved"))
    await type_key(page, "r", after="a")
    assert await check(page) == "solved"
    solved = await page.download("#save-file", tmp_path_factory.mktemp("solved"))
    await page.evaluate("localStorage.clear()")
    await return_in_new_tab(page, server.url)

    # Somebody's solved file is not the visitor's progress, also after another check.
    await run_file(page, solved)
    await page.shows("Next lesson")
    assert await check(page) == "solved"
    assert await solved_lessons(page) == []
    await return_in_new_tab(page, lesson)
    await until_typed(page, "")

    await run_file(page, unsolved)
    await type_key(page, "b", after="a")
    await type_key(page, "r", after="ab")
    assert await check(page) == "solved"
    await return_in_new_tab(page, lesson)
    await until_typed(page, "abr")
    assert await solved_lessons(page) == ["#overlay"]
    await run_file(page, unsolved)
    await until_typed(page, "a")
    await page.reload()
    await until_typed(page, "a")

    await page.click(".brand")
    await page.click(".sessions button[aria-label^=Open][aria-label*='3 commands']")
    await until_typed(page, "abr")
    await page.click("#restart")
    await until_typed(page, "")
    await page.click("#hint")
    await page.shows("Next hint")
    await page.click("#restart")
    await page.click("[data-state=running] .task-text")
    await page.click("#undo")
    await until_typed(page, "abr")

    await page.click(".brand")
    await page.evaluate("void (window.confirm = () => true)")
    await page.click(".sessions button[aria-label^=Delete][aria-label*='3 commands']")
    await page.click(".card[href='#overlay']")
    await until_typed(page, "")
    assert page.errors == []


async def test_typed_text_outlasts_the_page_or_leaving_needs_a_confirmation(
    page: Page, server: Server
) -> None:
    server.replaced["worker.js"] = RECORDING_WORKER
    text = "document.querySelector('.editor[open] textarea').value"
    may_leave = "dispatchEvent(new Event('beforeunload', { cancelable: true }))"
    await page.go(f"{server.url}#overlay")
    await type_key(page, "e")
    await page.type(".editor textarea", "changed")
    # A dialog that closed for a moment would pass the next key to the terminal.
    await page.evaluate("document.querySelector('.editor').onbeforetoggle = () => closes++")
    await page.evaluate("window.closes = 0")
    for key in ("Escape", "Tab", "Escape", "Escape", "Escape"):
        await page.press(key)
    assert await page.evaluate(f"[closes, {text}]") == [0, "changed"]
    assert await page.evaluate(may_leave)
    await return_in_new_tab(page, f"{server.url}#overlay")
    assert await page.until(text) == "changed"
    await page.click(".editor button", "Cancel")
    await page.until("!document.querySelector('.editor')")

    await page.evaluate("void (Storage.prototype.setItem = () => { throw new Error('full'); })")
    await type_key(page, "a", after="e")
    await page.shows("This browser cannot store the session")
    await page.go_to_fragment("dns")
    await until_typed(page, "")
    assert not await page.evaluate(may_leave)
    await page.go_to_fragment("overlay")
    await until_typed(page, "ea")


async def test_a_closing_text_links_to_the_lessons_that_it_names(
    page: Page, server: Server
) -> None:
    server.replaced["worker.js"] = SOLVING_WORKER % "''"
    await page.go(f"{server.url}#flannel-tour")
    await page.click("#check:enabled")
    await page.shows("Next lesson")
    links = "[...document.querySelectorAll('#result a:has(code)')].map((each) => each.hash)"
    assert await page.evaluate(links) == ["#overlay", "#services", "#dns"]


async def touch(page: Page, x: float, *heights: float) -> None:
    """Put a finger down at the first height, move it over the others, and lift it."""
    for index, y in enumerate(heights):
        kind = "touchMove" if index else "touchStart"
        await page.call("Input.dispatchTouchEvent", type=kind, touchPoints=[{"x": x, "y": y}])
    await page.call("Input.dispatchTouchEvent", type="touchEnd", touchPoints=[])


async def test_a_phone_shows_the_prompt_and_scrolls_the_terminal_by_touch(
    page: Page, server: Server
) -> None:
    server.replaced["worker.js"] = PRINTING_WORKER
    await page.use_width(390, 720)
    await page.call("Emulation.setTouchEmulationEnabled", enabled=True)
    await page.go(f"{server.url}#overlay")
    await until_prompt(page)
    box = "document.querySelector('%s').getBoundingClientRect().toJSON()"
    screen = await page.evaluate(box % ".xterm-screen")
    key = await page.evaluate(box % ".touch-keys :nth-child(5)")
    root = "document.documentElement"
    assert 150 < screen["height"] < screen["bottom"] <= key["top"]
    assert key["bottom"] <= await page.evaluate(f"{root}.clientHeight")
    assert await page.evaluate(f"scrollY === 0 && {root}.scrollWidth === {root}.clientWidth")

    await page.use_width(390, 340)  # with an on-screen keyboard
    is_fitted = f"{box % '.xterm-screen'}.bottom <= {box % '.touch-keys'}.top"
    await page.until(f"{is_fitted} && {box % '.touch-keys'}.bottom <= 340")
    await page.use_width(390, 720)
    await page.until(f"{box % '.xterm-screen'}.height === {screen['height']}")

    top = screen["top"] + 10
    await touch(page, 200, top, top + 50, top + 100)
    await page.until(f"{SCREEN}.includes('line-190') && !{SCREEN}.includes('line-199')")
    await touch(page, key["x"] + 20, key["y"] + 10)
    await page.until(f"{SCREEN}.includes('key-3')")
    # Past the last line, the finger moves on to the map.
    await touch(page, 200, top + 100, top + 50, top)
    await page.until("scrollY > 50")
    assert page.errors == []


async def test_the_keyboard_can_leave_the_terminal(page: Page, server: Server) -> None:
    server.replaced["worker.js"] = SOLVING_WORKER % "''"
    await page.go(f"{server.url}#overlay")
    is_in_terminal = "document.activeElement.matches('.xterm textarea')"
    # The terminal takes the focus again when the cluster is ready.
    await page.until(f"document.querySelector('[data-state=running]') && {is_in_terminal}")
    await page.press("Tab")
    assert await page.evaluate(is_in_terminal)
    for key in ("Escape", "Tab", "ArrowLeft"):
        await page.press(key)
    assert await page.evaluate("document.activeElement.ariaValueNow") == "42"


async def test_a_page_that_cannot_run_explains_why(page: Page, server: Server, site: Path) -> None:
    await page.go((site / "index.html").as_uri())
    await page.shows("This page needs a web server")
    for name, text in {
        "lessons.json": "Cannot load lessons.json (HTTP 404)",
        "xterm/xterm.js": "A script of this site is missing",
        "worker.js": "Cannot load worker.js",
        "runtime/manifest.json": "runtime/manifest.json: HTTP status 404",
    }.items():
        server.replaced = {name: None}
        await page.go(f"{server.url}?{name}#overlay")
        await page.shows(text)
    await page.go(f"{server.url}#%nothing")
    await page.shows("There is no lesson “%nothing”.")
    await page.begin_with("delete window.WebAssembly")
    await page.go(f"{server.url}?again")
    await page.shows("This page needs WebAssembly")
