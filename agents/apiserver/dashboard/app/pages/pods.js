// Pods, and the view of one.

import { PODS, pathOf, pathOfSome } from "../api/kinds.js";
import { byName } from "../model/labels.js";
import { containerRows, madeBy, podRow } from "../model/pods.js";
import { counted } from "../model/text.js";
import { details, eventsOf, factsOf } from "../view/details.js";
import { askToDelete } from "../view/dialogs.js";
import { h } from "../view/elements.js";
import { addressOfView, chosenNamespace, nameCell, objectLink } from "../view/links.js";
import { listing } from "../view/listing.js";
import { linesOf, rowButton, rowLink, stateMark, tags } from "../view/marks.js";
import { Table } from "../view/table.js";
import { since } from "../view/times.js";
import { logs } from "./logs.js";

const node = (name) => objectLink({ kind: "Node", name });
const logsAddress = ({ namespace, name }, query) =>
  addressOfView(["pods", namespace, name, "logs"], query);

export const podColumns = [
  {
    title: "Name",
    value: (row) => [row.name, row.namespace],
    order: (row) => row.name,
    draw: (_, row) => nameCell("Pod", row()),
  },
  { title: "State", value: (row) => row.status, order: (row) => row.status.text, draw: stateMark },
  { title: "Ready", value: (row) => row.ready, width: "4.6em" },
  {
    title: "Restarts",
    value: (row) => row.restarts,
    order: (row) => row.restarts,
    kind: "number",
    width: "6em",
  },
  {
    title: "Address",
    value: (row) => row.addresses,
    draw: linesOf,
    order: (row) => row.address,
    kind: "address",
    width: "8.7em",
  },
  { title: "Node", value: (row) => row.node, order: (row) => row.node, draw: node, width: "8.7em" },
  {
    title: "Age",
    value: (row) => row.since,
    order: (row) => -Date.parse(row.since),
    width: "4.4em",
    draw: since,
  },
  { title: "", value: (row) => row.name, kind: "actions", width: "10.4em", draw: actions },
];

function actions(name, row) {
  return [rowLink("Logs", name, logsAddress(row())), rowButton("Delete", name, () => ask(row()))];
}

const ask = (row, onDone) =>
  askToDelete(PODS, row, { consequence: "Its controller, if any, creates a replacement.", onDone });

function summary(all) {
  const waiting = all.filter(({ status }) => ["busy", "bad"].includes(status.level)).length;
  return counted(all.length, "pod") + (waiting ? `, ${waiting} not ready` : "");
}

export function pods([namespace, name, view], signal) {
  if (view === "logs") return logs(namespace, name, signal);
  if (name) return view ? undefined : pod(namespace, name, signal);
  return listing({
    title: "Pods",
    summary,
    paths: [pathOf(PODS, chosenNamespace())],
    rows: (found) => found.map(podRow).sort(byName),
    columns: podColumns,
    empty: "No pods found.",
    signal,
  });
}

const containerColumns = (pod) => [
  {
    title: "Container",
    value: (row) => [row.name, row.isInit],
    draw: ([name, isInit]) => [name, isInit && h("span", { class: "soft namespace" }, "init")],
  },
  { title: "State", value: (row) => row.status, draw: stateMark },
  { title: "Restarts", value: (row) => row.restarts, kind: "number", width: "6.5em" },
  { title: "Image", value: (row) => row.image },
  { title: "Ports", value: (row) => row.ports, draw: linesOf, width: "8em" },
  {
    title: "",
    value: (row) => [row.name, row.restarts > 0],
    kind: "actions",
    width: "12.5em",
    draw: ([container, hasPrevious]) => [
      rowLink("Logs", container, logsAddress(pod, { container })),
      hasPrevious && rowLink("Previous", container, logsAddress(pod, { container, previous: 1 })),
    ],
  },
];

function pod(namespace, name, signal) {
  const containers = new Table("Containers", containerColumns({ namespace, name }));
  return details({
    kind: PODS,
    namespace,
    name,
    signal,
    row: podRow,
    actions: (row, onGone) => [
      h("a", { class: "button", href: logsAddress({ namespace, name }) }, "Logs"),
      h("button", { type: "button", onclick: () => ask(row(), onGone) }, "Delete"),
    ],
    facts: (row, object) =>
      factsOf({
        State: stateMark({ ...row.status, why: "" }),
        Address: linesOf(row.addresses),
        Node: node(row.node),
        "Controlled by": madeBy(object) && [
          `${madeBy(object)?.kind} `,
          objectLink({ ...madeBy(object), namespace }),
        ],
        Labels: tags(row.labels),
        Age: since(row.since),
      }),
    trouble: (row) => row.status.why,
    podsOf: () => pathOfSome(PODS, namespace, { fieldSelector: `metadata.name=${name}` }),
    onChange: (object) => containers.update(containerRows(object)),
    more: () => [
      h("h2", {}, "Containers"),
      h("div", { class: "table" }, containers.element),
      eventsOf(PODS, namespace, name, signal),
    ],
  });
}
