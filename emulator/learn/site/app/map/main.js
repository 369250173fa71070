// Replaces the dashboard's start: shows only its Network page, in a frame of the lesson's page.

import { network } from "./pages/network.js";
import { collapsePanel, coverStatus } from "./panel.js";
import { h } from "./view/elements.js";

if (frameElement) {
  const page = parent.document.documentElement;
  const copyTheme = () => (document.documentElement.dataset.theme = page.dataset.theme);
  const themes = new MutationObserver(copyTheme);
  themes.observe(page, { attributeFilter: ["data-theme"] });
  // The observer would keep this frame and its history in memory.
  addEventListener("pagehide", ({ persisted }) => persisted || themes.disconnect());
  copyTheme();
  const map = network([], new AbortController().signal);
  collapsePanel(map);
  if (/** @type {any} */ (frameElement).isLesson) coverStatus(map);
  document.body.replaceChildren(h("main", {}, map));
} else location.replace("../index.html");
