// Shows what the URL's fragment names: the list, a lesson (#NAME) or #playground/NETWORK, and after
// either of them possibly a shared session. The history's state has the ID of the tab's session.

import { contentsView } from "./contents.js";
import { fragmentOfTask, LINK_MARK, logOf, taskOf } from "./link.js";
import { h, setText } from "./map/view/elements.js";
import { restoreTheme, themeSwitch } from "./map/view/theme.js";
import { previewView } from "./preview.js";
import { fileOpener, sessionsView } from "./sessions.js";
import { lessonTask, playgroundTask } from "./task.js";
import { Session } from "./work/session.js";
import { Area, Store } from "./work/store.js";
import { importVersion1 } from "./work/version1.js";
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
  const [name, link] = location.hash.slice(1).split(LINK_MARK, 2);
  try {
    return { name: decodeURIComponent(name), link };
  } catch {
    return { name, link };
  }
}

/** Returns the task with this name, if there is one: its full name, title and constructor. */
function findTask({ lessons, networks }, name) {
  const index = lessons.findIndex((each) => each.name === name);
  if (index >= 0) {
    const create = (actions) => lessonTask(lessons[index], lessons, actions);
    return { name, title: lessons[index].title, create };
  }
  const network =
    name === "playground" ? networks[0] : networks.find((each) => name === `playground/${each}`);
  if (!network) return null;
  const create = (actions) => playgroundTask(network, networks, actions);
  return { name: `playground/${network}`, title: `Playground with ${network}`, create };
}

/** Returns the visitor's work on this site. */
function openStore({ lessons, networks }) {
  const store = new Store({
    lasting: new Area(() => localStorage),
    ofTab: new Area(() => sessionStorage),
    site: new URL(".", location.href).pathname,
    now: Date.now,
    // randomUUID() is missing on a site without TLS.
    newId: () => crypto.getRandomValues(new BigUint64Array(1))[0].toString(36),
  });
  const playgrounds = networks.map((each) => `playground/${each}`);
  importVersion1(store, [...lessons.map(({ name }) => name), ...playgrounds]);
  addEventListener("beforeunload", (event) => store.hasUnsaved && event.preventDefault());
  return store;
}

/** Writes the running session into the tab's history, where a reload or Back finds it. */
function remember(session) {
  // A link stands for its session only until the visitor changes that.
  const url = session.isUntouched ? location.href : fragmentOfTask(session.task);
  const isKnown = history.state?.id === session.id && location.href.endsWith(url);
  // Browsers limit how often the history may change.
  if (!isKnown) history.replaceState({ id: session.id }, "", url);
}

export async function main() {
  restoreTheme();
  const catalog = await readCatalog();
  const store = openStore(catalog);
  const workspace = new Workspace((session) => contents.hidden && remember(session));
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
  const openStored = ({ id, task }) => {
    history.pushState({ id }, "", fragmentOfTask(task));
    show();
  };
  const list = (unknown) => [
    ...contentsView(catalog, (name) => store.isSolved(name), unknown),
    ...sessionsView(store, (name) => findTask(catalog, name)?.title, openStored),
    ...fileOpener(),
  ];

  const show = async () => {
    const { hash } = location;
    const { name, link } = currentPlace();
    const task = findTask(catalog, name);
    if (!task) return display(list(name));
    const id = history.state?.id;
    const last = workspace.session;
    const running = last?.task === task.name && !last.isDeleted ? last : null;
    const run = (session) => {
      const replacesLast = last && session !== last && !last.isDeleted;
      if (replacesLast && !workspace.agreesToReplaceMap()) return openStored(last);
      display(null, task.title);
      if (session !== running) workspace.open(task.create, session);
      remember(session);
    };
    if (running && running.id === id) return run(running);
    if (link === undefined) {
      if (running && !running.isShared && !id) return run(running);
      const session = Session.resume(store, task.name, id);
      return run(session.id === running?.id ? running : session);
    }
    try {
      const log = await logOf(link);
      if (hash !== location.hash) return;
      if (taskOf(log) !== task.name) throw new Error("The link's session is of another lesson.");
      const runLink = () => run(Session.shared(store, task.name, log));
      // The visitor has already pressed Run at this place in the history.
      if (id) return runLink();
      display(previewView(task.title, log, fragmentOfTask(task.name), runLink));
    } catch (error) {
      display([h("p", { class: "notice bad", role: "alert" }, error.message), ...list("")]);
    }
  };
  // Unlike hashchange, this also reports a move between two sessions of one lesson.
  addEventListener("popstate", show);
  await show();
}
