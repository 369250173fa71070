// Nodes, and the view of one with its pods.

import { follow } from "../api/collections.js";
import { ALL, NODES, PODS, pathOf, pathOfSome } from "../api/kinds.js";
import { TOPOLOGY } from "../api/topology.js";
import { keyOf } from "../model/findings.js";
import { byName } from "../model/labels.js";
import { countPods, nodeRow } from "../model/nodes.js";
import { podRow } from "../model/pods.js";
import { counted } from "../model/text.js";
import { byAddress, machineStatus, withMachine } from "../model/topology.js";
import { details, eventsOf, factsOf } from "../view/details.js";
import { h } from "../view/elements.js";
import { objectLink } from "../view/links.js";
import { listing, liveTable } from "../view/listing.js";
import { linesOf, notice, stateMark, tags } from "../view/marks.js";
import { Table } from "../view/table.js";
import { since } from "../view/times.js";
import { podColumns } from "./pods.js";

const columns = [
  {
    title: "Name",
    value: (row) => row.name,
    order: (row) => row.name,
    draw: (name) => objectLink({ kind: "Node", name }),
  },
  { title: "State", value: (row) => row.status, order: (row) => row.status.text, draw: stateMark },
  {
    title: "Address",
    value: (row) => row.addresses,
    draw: linesOf,
    order: (row) => row.address,
    kind: "address",
    width: "10em",
  },
  {
    title: "Pod subnet",
    value: (row) => row.subnets,
    draw: linesOf,
    kind: "address",
    width: "12em",
  },
  {
    title: "Pods",
    value: (row) => row.pods,
    order: (row) => row.pods,
    kind: "number",
    width: "5em",
  },
  {
    title: "Host address",
    value: (row) => row.host,
    order: (row) => row.host,
    kind: "address",
    width: "10em",
  },
  { title: "Kubelet", value: (row) => row.version, order: (row) => row.version, width: "10em" },
  {
    title: "Age",
    value: (row) => row.since,
    order: (row) => -Date.parse(row.since),
    width: "5em",
    draw: since,
  },
];

function summary(all) {
  const missing = all.filter(({ status }) => status.level === "bad").length;
  return counted(all.length, "node") + (missing ? `, ${missing} not ready` : "");
}

export function nodes([name, more], signal) {
  if (more) return undefined;
  if (name) return node(name, signal);
  return listing({
    title: "Nodes",
    summary,
    paths: [pathOf(NODES), pathOf(PODS), TOPOLOGY],
    rows: (found, pods, [topology]) => {
      const [counts, machines] = [countPods(pods), byAddress(topology)];
      const rows = found.map((each) => nodeRow(each, counts));
      return rows.map((row) => withMachine(row, machines.get(row.address))).sort(byName);
    },
    columns,
    empty: "No nodes have joined.",
    signal,
  });
}

const conditionColumns = [
  { title: "Condition", value: (row) => row.type, width: "14em" },
  { title: "Status", value: (row) => row.status, width: "7em" },
  { title: "Reason", value: (row) => row.reason ?? "", width: "17em" },
  { title: "Message", value: (row) => row.message ?? "" },
  { title: "Since", value: (row) => row.lastTransitionTime, draw: since, width: "5em" },
];

/** Reports a machine that is not running; its Node stays Ready for a while. */
function machineNotice(address, signal) {
  const element = h("div", { "aria-live": "polite" });
  const draw = () => {
    const status = topology.value && machineStatus(byAddress(topology.value).get(address));
    const text = status ? `Machine state: ${status.text}` : "";
    if (element.textContent !== text) element.replaceChildren(text && notice(text, "bad"));
  };
  const topology = follow(TOPOLOGY, draw, signal);
  draw();
  return element;
}

function node(name, signal) {
  const conditions = new Table("Conditions", conditionColumns);
  return details({
    kind: NODES,
    namespace: ALL,
    name,
    signal,
    row: (object) => nodeRow(object, new Map()),
    facts: (row, { spec }) =>
      factsOf({
        State: stateMark({ ...row.status, why: "" }),
        Address: linesOf(row.addresses),
        "Pod subnet": linesOf(row.subnets),
        "Host address": row.host,
        Kubelet: row.version,
        Taints: tags(
          (spec.taints ?? []).map(
            ({ key, value, effect }) => `${key}${value ? `=${value}` : ""}:${effect}`,
          ),
        ),
        Labels: tags(row.labels),
        Age: since(row.since),
      }),
    trouble: (row) => row.status.why,
    mapKey: keyOf("machine", { name }),
    onChange: (object) =>
      conditions.update(
        (object.status.conditions ?? []).map((each) => ({ ...each, key: each.type })),
      ),
    more: (object) => [
      machineNotice(nodeRow(object, new Map()).address, signal),
      h("h2", {}, "Pods"),
      liveTable({
        caption: "Pods",
        paths: [pathOfSome(PODS, ALL, { fieldSelector: `spec.nodeName=${name}` })],
        rows: (pods) => pods.map(podRow).sort(byName),
        columns: podColumns.filter(({ title }) => title !== "Node"),
        empty: "No pods.",
        signal,
      }).element,
      h("h2", {}, "Conditions"),
      h("div", { class: "table" }, conditions.element),
      eventsOf(NODES, ALL, name, signal),
    ],
  });
}
