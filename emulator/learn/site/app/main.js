// Shows what the URL's fragment names: the list, a lesson (#NAME) or #playground/NETWORK.

import { contentsView } from "./contents.js";
import { h, setText } from "./map/view/elements.js";
import { restoreTheme, themeSwitch } from "./map/view/theme.js";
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

function currentName() {
  try {
    return decodeURIComponent(location.hash.slice(1));
  } catch {
    return location.hash.slice(1);
  }
}

/** Returns a function that creates the task with this name, if there is one. */
function findTask({ lessons, networks }, name) {
  const index = lessons.findIndex((each) => each.name === name);
  if (index >= 0) return (actions) => lessonTask(lessons[index], lessons[index + 1], actions);
  const network =
    name === "playground" ? networks[0] : networks.find((each) => name === `playground/${each}`);
  return network && ((actions) => playgroundTask(network, networks, actions));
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
  const show = () => {
    const name = currentName();
    const createTask = findTask(catalog, name);
    contents.hidden = Boolean(createTask);
    title.hidden = workspace.element.hidden = workspace.controls.hidden = !createTask;
    if (createTask) setText(title, workspace.open(name, createTask));
    else contents.replaceChildren(...contentsView(catalog, name));
    document.title = createTask ? `${title.textContent} · Podwire` : "Podwire lessons";
    if (!createTask) contents.focus({ preventScroll: true });
    scrollTo(0, 0);
  };
  addEventListener("hashchange", show);
  show();
}
