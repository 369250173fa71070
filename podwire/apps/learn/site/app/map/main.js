// Replaces the dashboard's start: shows only its Network page, in a frame of the lesson's page.

import { MapPage } from "./pages/network.js";
import { collapsePanel } from "./panel.js";
import { restWithoutInput } from "./resting.js";
import { h } from "./view/elements.js";
import { capturing } from "./work.js";

if (frameElement) {
  const page = parent.document.documentElement;
  const copyTheme = () => (document.documentElement.dataset.theme = page.dataset.theme);
  const themes = new MutationObserver(copyTheme);
  themes.observe(page, { attributeFilter: ["data-theme"] });
  // An observer or a listener on the page would keep this frame and its history in memory.
  const removal = new AbortController();
  removal.signal.addEventListener("abort", () => themes.disconnect());
  addEventListener("pagehide", ({ persisted }) => persisted || removal.abort());
  copyTheme();
  Object.assign(frameElement, { hasUnsavedPackets: () => capturing.capture.isUnsaved });
  const hidesCauses = Boolean(/** @type {any} */ (frameElement).hidesCauses);
  const map = new MapPage(new AbortController().signal, { fitsPane: true, hidesCauses }).element;
  collapsePanel(map);
  restWithoutInput(map, removal.signal);
  document.body.replaceChildren(h("main", {}, map));
} else location.replace("../index.html");
