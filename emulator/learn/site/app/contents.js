// The list of lessons, and the links to the playground.

import { h } from "./map/view/elements.js";
import { isSolved } from "./solved.js";

function card({ name, title, scenario }, index) {
  const solved = isSolved(name);
  return h(
    "li",
    {},
    h(
      "a",
      { class: solved ? "card solved" : "card", href: `#${encodeURIComponent(name)}` },
      h("span", { class: "number", "aria-hidden": "true" }, solved ? "✓" : String(index + 1)),
      h("b", {}, title, solved && h("span", { class: "unseen" }, " (solved)")),
      h("span", { class: "why" }, scenario),
    ),
  );
}

/** Returns the elements of the list; `unknown` is a name in the URL that is not a lesson. */
export function contentsView({ lessons, networks }, unknown) {
  const count = lessons.filter(({ name }) => isSolved(name)).length;
  const playground = (network) =>
    h("a", { class: "button", href: `#playground/${network}` }, network);
  return [
    h("h1", {}, "Repair a broken Kubernetes network"),
    h(
      "p",
      { class: "lead" },
      "Each lesson starts an emulated cluster in this tab and breaks it. Find the cause with " +
        "kubectl, ip, iptables and tcpdump while a live map shows the packets. " +
        "There is nothing to install, and nothing that you type leaves your browser.",
    ),
    unknown && h("p", { class: "notice bad", role: "alert" }, `There is no lesson “${unknown}”.`),
    h("h2", {}, "Lessons ", h("span", { class: "soft" }, `${count} of ${lessons.length} solved`)),
    h("ol", { class: "cards" }, lessons.map(card)),
    h(
      "h2",
      {},
      "Playground ",
      h("span", { class: "soft" }, "A healthy cluster to experiment with"),
    ),
    h("p", { class: "networks" }, networks.map(playground)),
  ].filter(Boolean);
}
