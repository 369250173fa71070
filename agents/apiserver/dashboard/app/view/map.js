// The map: a card for each machine, with its pods, and lines between them.

import { placeNodes } from "../model/network.js";
import { counted } from "../model/text.js";
import { h } from "./elements.js";
import { addressOfView, chosenNamespace } from "./links.js";
import { ALL } from "../api/kinds.js";

const CARD = { width: 158, height: 90 };
// There is room for so many dots; where a node has more pods, two rows of dots and their number.
const MOST_DOTS = 33;
const DOTS_BESIDE_NUMBER = 22;
// With more nodes the lines of healthy links would hide the others.
const MOST_LINES = 16;

/** Makes an element of SVG. */
function svg(name, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", name);
  for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, value);
  element.append(...children);
  return element;
}

export class NetworkMap {
  #cards = new Map();
  #lines = svg("svg", { "aria-hidden": "true" });
  #drawn = "";
  #nodes = [];
  #links = [];
  element = h("div", { class: "map" }, this.#lines);

  /** Follows its own width until `signal` aborts. */
  constructor(signal) {
    const observer = new ResizeObserver(() => this.#place());
    observer.observe(this.element);
    signal.addEventListener("abort", () => observer.disconnect());
  }

  /** Shows the cards of `cardsOf` and the degraded links. */
  update(nodes, links) {
    [this.#nodes, this.#links] = [nodes, links];
    const names = new Set(nodes.map(({ name }) => name));
    for (const [name, { element }] of this.#cards) {
      if (names.has(name)) continue;
      element.remove();
      this.#cards.delete(name);
    }
    for (const node of nodes) this.#draw(node);
    this.#place();
  }

  #draw(node) {
    const value = JSON.stringify([node.status, node.subnets, node.pods, node.zone]);
    const known = this.#cards.get(node.name);
    if (known?.value === value) return;
    const element = known?.element ?? h("div", { class: "card" });
    element.classList.toggle("bad", node.status.level === "bad");
    element.replaceChildren(...cardOf(node));
    if (!known) this.element.append(element);
    this.#cards.set(node.name, { element, value });
  }

  #place() {
    const width = this.element.clientWidth;
    const names = this.#nodes.map(({ name }) => name);
    const drawn = JSON.stringify([width, names, this.#links]);
    if (!width || drawn === this.#drawn) return;
    this.#drawn = drawn;
    const { height, points } = placeNodes(names.length, width, CARD);
    this.element.style.height = `${height}px`;
    const places = new Map(names.map((name, index) => [name, points[index]]));
    for (const [name, { x, y }] of places) {
      const { style } = this.#cards.get(name).element;
      style.left = `${x - CARD.width / 2}px`;
      style.top = `${y - CARD.height / 2}px`;
    }
    this.#lines.replaceChildren(...linesOf(places, this.#links));
  }
}

function cardOf({ name, status, subnets, pods, zone, address }) {
  const isBad = status.level === "bad";
  const facts = [(!isBad && subnets.join(" ")) || status.text, zone].filter(Boolean).join(" · ");
  const line = h("span", { class: "soft", title: facts }, facts);
  if (!pods) {
    const title = h("span", { class: `state ${status.level}` }, name);
    return [title, line, h("span", { class: "soft" }, address)];
  }
  const chosen = chosenNamespace();
  const hasNumber = pods.length > MOST_DOTS;
  const dots = pods.slice(0, hasNumber ? DOTS_BESIDE_NUMBER : MOST_DOTS).map((pod) =>
    h("a", {
      href: addressOfView(["pods", pod.namespace, pod.name]),
      class: `dot ${pod.level} ${[ALL, pod.namespace].includes(chosen) ? "" : "other"}`,
      title: `${pod.namespace}/${pod.name}: ${pod.text}`,
      tabindex: -1,
      "aria-hidden": "true",
    }),
  );
  return [
    h(
      "a",
      { class: `state ${status.level}`, href: addressOfView(["nodes", name]), title: status.text },
      name,
    ),
    line,
    h(
      "span",
      { class: "dots" },
      dots,
      h("span", { class: hasNumber ? "soft" : "unseen" }, counted(pods.length, "pod")),
    ),
  ];
}

function linesOf(places, links) {
  const lines = [];
  const path = (kind, names, title) => {
    const way = names
      .map((name) => places.get(name))
      .map(({ x, y }) => `${x} ${y}`)
      .join(" L ");
    lines.push(svg("path", { class: kind, d: `M ${way}` }, svg("title", {}, title)));
  };
  const bad = new Set(links.map(({ key }) => key));
  const names = [...places.keys()].sort();
  if (names.length <= MOST_LINES) {
    names.forEach((one, index) =>
      names.slice(index + 1).forEach((two) => {
        if (!bad.has(`${one} ${two}`)) path("whole", [one, two], `${one} – ${two}`);
      }),
    );
  }
  for (const { ends, isCut, fault, via } of links) {
    if (places.has(via))
      path("detour", [ends[0], via, ends[1]], `${ends.join(" – ")} through ${via}`);
    path(isCut ? "cut" : "poor", ends, fault || `${ends.join(" – ")} is unused`);
  }
  return lines;
}
