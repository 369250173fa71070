// Starts the dashboard: shows the view that the address names.

import { isAdmitted, watchToken } from "./api/client.js";
import { h, isShortcut } from "./view/elements.js";
import { makeFrame } from "./view/frame.js";
import { currentRoute } from "./view/links.js";
import { notice } from "./view/marks.js";
import { restoreTheme } from "./view/theme.js";
import { runAges } from "./view/times.js";
import { PAGES } from "./pages/table.js";

const frame = makeFrame(PAGES);
let closing = new AbortController();
/** @type {object | null | undefined} */
let shown = null;

function show() {
  const { path } = currentRoute();
  const page = path.length ? PAGES.find((each) => each.path === path[0]) : PAGES[0];
  closing.abort();
  closing = new AbortController();
  frame.update(page);
  const view = page?.open(path.slice(1), closing.signal);
  frame.main.replaceChildren(
    view ?? h("section", {}, h("h1", {}, "Page not found"), notice("Choose a page from the menu.")),
  );
  const name = path.slice(1).at(-1);
  document.title = [name, page?.title, "Podwire"].filter(Boolean).join(" · ");
  // Whoever followed a link reads on in the new view.
  if (shown !== null) frame.main.focus({ preventScroll: true });
  if (shown !== null) scrollTo(0, 0);
  shown = page;
}

function explainToken() {
  const text =
    "This page needs a token, and each new cluster has a new one. Open the URL that “podwire ui” " +
    "prints. Under Docker Compose, run “docker compose exec ui podwire ui”.";
  frame.main.replaceChildren(h("section", {}, h("h1", {}, "Token required"), notice(text)));
}

addEventListener("keydown", (event) => {
  if (event.key !== "/" || !isShortcut(event)) return;
  const search = document.getElementById("search");
  if (!search) return;
  event.preventDefault();
  search.focus();
});
restoreTheme();
runAges();
if (await isAdmitted()) {
  // The new page uses the token that another tab has stored since, or explains how to get one.
  watchToken(() => location.reload());
  addEventListener("hashchange", show);
  show();
} else {
  explainToken();
}
