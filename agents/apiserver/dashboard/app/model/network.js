// The network between machines: its degraded links, and the layout of the map.

import { nodeRow } from "./nodes.js";
import { podStatus } from "./pods.js";
import { counted } from "./text.js";
import { addressOf, byAddress, machineStatus, withMachine } from "./topology.js";

// Pod networks that route around a fault report their detours here.
const LINKS = "podwire.dev/links";
// A partition of 1,000 nodes affects 250,000 links; the list of faults describes it instead.
const MAX_LINKS = 2000;

/**
 * Returns the map's cards: each Node's row with its `pods` as `{key, namespace, name, level,
 * text}`, then the machines without a Node, which have no `pods`.
 */
export function cardsOf(nodes, pods, topology) {
  const machines = byAddress(topology);
  const found = new Map();
  for (const node of nodes) {
    const row = nodeRow(node, new Map());
    const machine = machines.get(row.address);
    machines.delete(row.address);
    found.set(row.name, { ...withMachine(row, machine), machine: machine?.name, pods: [] });
  }
  for (const pod of pods) {
    const { level, text } = podStatus(pod);
    const { uid: key, namespace, name } = pod.metadata;
    if (level !== "idle")
      found.get(pod.spec.nodeName)?.pods.push({ key, namespace, name, level, text });
  }
  const others = [...machines.values()]
    .filter(({ kind, name }) => kind !== "server" && kind !== "gateway" && !found.has(name))
    .map((machine) => ({
      // Sorts them after the nodes.
      namespace: machine.kind,
      name: machine.name,
      machine: machine.name,
      address: addressOf(machine),
      zone: machine.zone,
      subnets: [],
      status: machineStatus(machine) ?? {
        level: machine.kind === "node" ? "busy" : "good",
        text: { node: "Not registered", client: "Client" }[machine.kind] ?? "No kubelet",
      },
    }));
  return [...found.values(), ...others];
}

/**
 * Returns the degraded links as `{key, ends, isCut, fault, via}`, with the names of cards.
 *
 * A link with only `via` has no fault, but the pod network routes around it.
 */
export function badLinks(cards, nodes, { faults }) {
  const links = new Map();
  const update = (one, other, change) => {
    const ends = [one, other].sort();
    const key = ends.join(" ");
    const known = links.get(key) ?? { key, ends, isCut: false, fault: "", via: "" };
    links.set(key, { ...known, ...change(known) });
  };
  for (const { kind, incident, targets, machines, others, loss, port, description } of faults) {
    if (kind || incident || targets) continue;
    const [near, far] = [new Set(machines), new Set(others)];
    const ends = cards.filter(({ machine }) => (far.size ? far.has(machine) : !near.has(machine)));
    for (const one of cards.filter(({ machine }) => near.has(machine))) {
      for (const other of links.size < MAX_LINKS ? ends : []) {
        update(one.name, other.name, ({ isCut, fault }) => ({
          isCut: isCut || (loss === 100 && !port),
          fault: fault ? `${fault}; ${description}` : description,
        }));
      }
    }
  }
  const names = new Map(cards.map(({ address, name }) => [address, name]));
  for (const { metadata } of nodes) {
    for (const [address, link] of Object.entries(parse(metadata.annotations?.[LINKS]))) {
      if (names.has(address) && names.has(link?.via))
        update(metadata.name, names.get(address), () => ({ via: names.get(link.via) }));
    }
  }
  return [...links.values()].sort((a, b) => (a.key < b.key ? -1 : 1));
}

/** Returns the summary of the map; it says "healthy" only if nothing is wrong. */
export function summary(cards, links, { machines, faults }) {
  const nodes = cards.filter(({ pods }) => pods);
  const clients = machines.filter(({ kind }) => kind === "client");
  const stopped = new Set(machines.filter(machineStatus).map(({ name }) => name));
  const notReady = nodes.filter(
    ({ status, machine }) => status.level === "bad" && !stopped.has(machine),
  );
  const atLeast = links.length >= MAX_LINKS ? "at least " : "";
  const problems = [
    stopped.size && `${counted(stopped.size, "machine")} not running`,
    notReady.length && `${notReady.length} not ready`,
    faults.length && counted(faults.length, "active fault"),
    links.length && atLeast + counted(links.length, "degraded link"),
  ].filter(Boolean);
  return [
    counted(nodes.length, "node"),
    ...(clients.length ? [counted(clients.length, "client")] : []),
    ...(problems.length ? problems : ["all links healthy"]),
  ].join(", ");
}

function parse(text) {
  try {
    return JSON.parse(text ?? "{}") ?? {};
  } catch {
    return {};
  }
}

// More nodes than this stand in rows: a ring of them would be too large to see at once.
const MOST_IN_RING = 16;
// With less room, in cards side by side, those of a ring would cover each other.
const LEAST_FOR_RING = 4;
const WIDEST_RING = 1100;
const WIDEST_STEP = 400;
const LOWEST_RING = 420;
const GAP = 18;

/**
 * Where the cards of `count` nodes are in a map of this width: `{height, points}`, their centres.
 */
export function placeNodes(count, width, card) {
  const columns = Math.max(1, Math.floor((width + GAP) / (card.width + GAP)));
  if (count < 3 || count > MOST_IN_RING || columns < LEAST_FOR_RING)
    return inRows(count, width, card, columns);
  // Clockwise from the top: one card, then a row for each two that face each other.
  const half = count / 2;
  const rows = Math.floor(half) + 1;
  const height = Math.max(rows * (card.height + GAP), LOWEST_RING);
  const radius = (Math.min(width, WIDEST_RING) - card.width) / 2;
  const points = Array.from({ length: count }, (_, index) => {
    const row = Math.min(index, count - index);
    const isAlone = row === 0 || row === half;
    const aside = isAlone
      ? 0
      : Math.max(radius * Math.sin((Math.PI * row) / half), (card.width + GAP) / 2);
    return {
      x: width / 2 + (index <= half ? aside : -aside),
      y: card.height / 2 + ((height - card.height) * row) / (rows - 1),
    };
  });
  return { height, points };
}

function inRows(count, width, card, columns) {
  const inRow = Math.min(columns, count);
  const [stepX, stepY] = [Math.min(width / inRow, WIDEST_STEP), card.height + 2 * GAP];
  const left = (width - inRow * stepX) / 2;
  const points = Array.from({ length: count }, (_, index) => ({
    x: left + stepX * ((index % columns) + 0.5),
    y: stepY * (Math.floor(index / columns) + 0.5),
  }));
  return { height: stepY * Math.ceil(count / columns), points };
}
