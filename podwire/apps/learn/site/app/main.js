// Shows what the URL's fragment names: the list, a lesson (#NAME) or #playground/NETWORK, and after
// either of them possibly a shared session.

import { contentsView } from "./contents.js";
import { fragmentOf, LINK_MARK, logOf, MAX_LOG_BYTES, parseLog, taskOf } from "./link.js";
import { h, setText } from "./map/view/elements.js";
import { restoreTheme, themeSwitch } from "./map/view/theme.js";
import { previewView } from "./preview.js";
import { Recording } from "./recording.js";
import { lessonTask, playgroundTask } from "./task.js";
import { Workspace } from "./workspace.js";

async function readCatalog() {
  try {
    const response = await fetch("lessons.json", { cache: "no-cache" });
    if (!response.ok) throw new Error(`HTTP ${response.status}`);
    return await response.json();
  } catch (error) {
    throw new Error(`Cannot load lessons.json (${error.message}). Publish all exported files.`);
  }
}

/** Returns the name in the URL's fragment, and the encoded session after it, if there is one. */
function currentPlace() {
  const [name, session] = location.hash.slice(1).split(LINK_MARK, 2);
  try {
    return { name: decodeURIComponent(name), session };
  } catch {
    return { name, session };
  }
}

/** Returns the task with this name, if there is one: its full name, title and constructor. */
function findTask({ lessons, networks }, name) {
  const index = lessons.findIndex((each) => each.name === name);
  if (index >= 0) {
    const create = (actions) => lessonTask(lessons[index], lessons[index + 1], actions);
    return { name, title: lessons[index].title, create };
  }
  const network =
    name === "playground" ? networks[0] : networks.find((each) => name === `playground/${each}`);
  if (!network) return null;
  const create = (actions) => playgroundTask(network, networks, actions);
  return { name: `playground/${network}`, title: `Playground with ${network}`, create };
}

/** Returns the section that opens a saved file, which is previewed like a link. */
function fileOpener() {
  const problem = h("p", { class: "notice bad", role: "alert", hidden: true });
  const onchange = async ({ target }) => {
    const [file] = target.files;
    try {
      if (file.size > MAX_LOG_BYTES) throw new Error("This is too large for a saved session.");
      location.hash = await fragmentOf(parseLog(await file.text()));
    } catch (error) {
      setText(problem, `${file?.name}: ${error.message}`);
      problem.hidden = !file;
    }
    target.value = "";
  };
  const field = { type: "file", id: "open-file", accept: ".json", onchange };
  return [
    h("h2", {}, "Saved session ", h("span", { class: "soft" }, "Continue from a file")),
    h("input", { ...field, "aria-label": "Saved session" }),
    problem,
  ];
}

export async function main() {
  restoreTheme();
  const catalog = await readCatalog();
  const workspace = new Workspace();
  const contents = h("main", { class: "contents", tabindex: -1 });
  const title = h("h1");
  const icon = h("img", { src: "map/icon.svg", alt: "" });
  const home = h("a", { class: "brand", href: "#" }, icon, "Podwire lessons");
  document.body.replaceChildren(
    h("header", { class: "bar" }, home, title, workspace.controls, themeSwitch()),
    contents,
    workspace.element,
  );

  /** Shows these elements, or else the workspace with this title. */
  const display = (elements, taskTitle = "") => {
    contents.hidden = !elements;
    title.hidden = workspace.element.hidden = workspace.controls.hidden = Boolean(elements);
    contents.replaceChildren(...(elements ?? []));
    setText(title, taskTitle);
    document.title = elements ? "Podwire lessons" : `${taskTitle} · Podwire`;
    if (elements) contents.focus({ preventScroll: true });
    scrollTo(0, 0);
  };
  const list = (unknown) => [...contentsView(catalog, unknown), ...fileOpener()];

  const show = async () => {
    const { hash } = location;
    const { name, session } = currentPlace();
    const task = findTask(catalog, name);
    if (!task) return display(list(name));
    const key = `${task.name}${LINK_MARK}${session}`;
    const run = (recording) => {
      display(null, task.title);
      workspace.open(key, task.create, recording);
    };
    if (workspace.key === key) return display(null, task.title);
    if (session === undefined) return run(new Recording(task.name));
    try {
      const log = await logOf(session);
      if (hash !== location.hash) return;
      if (taskOf(log) !== task.name) throw new Error("The link's session is of another lesson.");
      // The whole text, so that no other link can pass for one that the visitor has agreed to.
      const recording = new Recording(task.name, { id: session, log });
      if (recording.isKnown) return run(recording);
      display(previewView(task.title, log, hash.split(LINK_MARK)[0], () => run(recording)));
    } catch (error) {
      display([h("p", { class: "notice bad", role: "alert" }, error.message), ...list("")]);
    }
  };
  addEventListener("hashchange", show);
  await show();
}
