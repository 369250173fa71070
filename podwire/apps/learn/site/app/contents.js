// The list of lessons, and the links to the playground.

import { h } from "./map/view/elements.js";

function card({ name, title, summary }, index, solved) {
  return h(
    "li",
    {},
    h(
      "a",
      { class: solved ? "card solved" : "card", href: `#${encodeURIComponent(name)}` },
      h("span", { class: "number", "aria-hidden": "true" }, solved ? "✓" : String(index + 1)),
      h("b", {}, title, solved && h("span", { class: "unseen" }, " (solved)")),
      h("span", { class: "why" }, summary),
    ),
  );
}

function group(title, lessons, adjective, isSolved) {
  const count = lessons.filter(({ name }) => isSolved(name)).length;
  const progress = h("span", { class: "soft" }, `${count} of ${lessons.length} ${adjective}`);
  if (lessons.length === 0) return [];
  const cards = lessons.map((each, index) => card(each, index, isSolved(each.name)));
  return [h("h2", {}, `${title} `, progress), h("ol", { class: "cards" }, cards)];
}

/** Returns the elements of the list; `unknown` is a name in the URL that is not a lesson. */
export function contentsView({ lessons, networks }, isSolved, unknown) {
  const walkthroughs = lessons.filter(({ steps }) => steps);
  const repairs = lessons.filter(({ steps }) => !steps);
  const playground = (network) =>
    h("a", { class: "button", href: `#playground/${network}` }, network);
  return [
    h("h1", {}, "Explore and repair a Kubernetes network"),
    h(
      "p",
      { class: "lead" },
      "Each lesson starts an emulated cluster in this tab. Examine it with " +
        "kubectl, ip, iptables and tcpdump while a live map shows the packets. " +
        "There is nothing to install, and nothing that you type leaves your browser.",
    ),
    unknown && h("p", { class: "notice bad", role: "alert" }, `There is no lesson “${unknown}”.`),
    ...group("Walk through a working cluster", walkthroughs, "completed", isSolved),
    ...group("Repair a broken cluster", repairs, "solved", isSolved),
    h(
      "h2",
      {},
      "Playground ",
      h("span", { class: "soft" }, "A healthy cluster to experiment with"),
    ),
    h("p", { class: "networks" }, networks.map(playground)),
  ].filter(Boolean);
}
