// The map of the network between machines, and the active faults.

import { follow } from "../api/collections.js";
import { NODES, PODS, pathOf } from "../api/kinds.js";
import { TOPOLOGY } from "../api/topology.js";
import { byName } from "../model/labels.js";
import { badLinks, cardsOf, summary } from "../model/network.js";
import { h, setText } from "../view/elements.js";
import { objectLink } from "../view/links.js";
import { soon } from "../view/listing.js";
import { NetworkMap } from "../view/map.js";
import { linesOf, notice } from "../view/marks.js";
import { Table } from "../view/table.js";

// Clients have no Node, and so no view to link to.
const node = (name, row) => (row().nodes.has(name) ? objectLink({ kind: "Node", name }) : name);

const faultColumns = [
  { title: "Fault", value: (row) => row.description },
  { title: "Pods", value: (row) => row.pods.map((pod) => pod.join(" ")), draw: linesOf },
];

const columns = [
  {
    title: "Link",
    value: (row) => row.ends,
    draw: ([one, two], row) => [node(one, row), " – ", node(two, row)],
  },
  {
    title: "State",
    value: (row) => [row.isCut, row.fault],
    draw: ([isCut, fault]) =>
      h("span", { class: `state ${isCut ? "bad" : "busy"}` }, fault || "unused"),
  },
  {
    title: "Detour",
    value: (row) => row.via,
    draw: (name, row) => name && ["through ", node(name, row)],
  },
];

export function network(path, signal) {
  if (path.length) return undefined;
  const map = new NetworkMap(signal);
  const table = new Table("Degraded links", columns);
  const count = h("p", { class: "soft count", role: "status" });
  const message = h("div", { "aria-live": "polite" }, notice("Loading…"));
  const below = h("div", { hidden: true }, h("h2", {}, "Degraded links"), table.element);
  const faults = new Table("Active faults", faultColumns);
  const active = h("div", { hidden: true }, h("h2", {}, "Active faults"), faults.element);
  const latency = h("p", { class: "soft" });
  const draw = () => {
    const failure =
      [nodes, pods].find(({ error, isLoaded }) => error && !isLoaded)?.error ?? topology.error;
    if (failure) message.replaceChildren(notice(failure.message, "bad"));
    if (![nodes, pods, topology].every(({ isLoaded }) => isLoaded)) return;
    if (!failure) message.replaceChildren();
    const { value } = topology;
    const found = [...nodes.objects.values()];
    const cards = cardsOf(found, [...pods.objects.values()], value).sort(byName);
    const links = badLinks(cards, found, value);
    const names = new Set(found.map(({ metadata }) => metadata.name));
    map.update(cards, links);
    table.update(links.map((link) => ({ ...link, nodes: names })));
    faults.update(value.faults.map((fault, key) => ({ ...fault, key })));
    [below.hidden, active.hidden] = [!links.length, !value.faults.length];
    setText(latency, value.links.map(describeLink).join(" "));
    setText(count, failure ? "The map may be out of date." : summary(cards, links, value));
  };
  const change = soon(draw, signal);
  const topology = follow(TOPOLOGY, change, signal);
  const nodes = follow(pathOf(NODES), change, signal);
  const pods = follow(pathOf(PODS), change, signal);
  draw();
  return h(
    "section",
    {},
    h(
      "header",
      { class: "page" },
      h("h1", {}, "Network"),
      count,
      h(
        "ul",
        { class: "legend", "aria-label": "Legend" },
        h("li", { class: "cut" }, "cut"),
        h("li", { class: "poor" }, "slow, lossy or unused"),
        h("li", { class: "detour" }, "detour"),
      ),
    ),
    message,
    map.element,
    latency,
    active,
    below,
  );
}

const describeLink = ({ ends, delay_s }) =>
  `Latency between ${ends.join(", ")}: ${+(delay_s * 1000).toFixed(3)} ms each way.`;
