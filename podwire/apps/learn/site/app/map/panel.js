// Adapts the map's side panel to a small pane.

import { h } from "./view/elements.js";
import { currentRoute } from "./view/links.js";

/** Collapses the panel to its tabs, until one of them or something on the map is chosen. */
export function collapsePanel(map) {
  const toggle = h("button", {
    type: "button",
    class: "collapse",
    "aria-label": "Show the panel",
    "aria-expanded": "false",
    onclick: () => (toggle.ariaExpanded = String(toggle.ariaExpanded !== "true")),
  });
  const expand = () => (toggle.ariaExpanded = "true");
  const tabs = map.querySelector("[role=tablist]");
  tabs.addEventListener("click", expand);
  tabs.after(toggle);
  for (const type of ["click", "keydown"])
    map
      .querySelector(".picture")
      .addEventListener(type, () => currentRoute().query.selected && expand());
}
