// Adapts the map's side panel to a small pane, and to a learner who wants to find the cause.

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

/** Hides the findings, which name the cause and the remedy, until the learner asks for them. */
export function coverStatus(map) {
  const panel = map.querySelector("#panel-status");
  const onclick = () => {
    cover.remove();
    panel.focus();
  };
  const cover = h(
    "div",
    { class: "cover" },
    h("p", { class: "soft" }, "Podwire's findings give away the cause. Try the terminal first."),
    h("button", { type: "button", onclick }, "Show findings"),
  );
  panel.prepend(cover);
}
