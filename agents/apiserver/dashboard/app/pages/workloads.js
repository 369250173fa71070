// Deployments and the like.

import { PODS, WORKLOADS, pathOf, pathOfSome } from "../api/kinds.js";
import { byName } from "../model/labels.js";
import { keyOf } from "../model/findings.js";
import { podRow } from "../model/pods.js";
import { isOwnWorkload, podSelector, troublesOf, workloadRow } from "../model/workloads.js";
import { counted } from "../model/text.js";
import { details, eventsOf, factsOf } from "../view/details.js";
import { askForScale, askToDelete } from "../view/dialogs.js";
import { h } from "../view/elements.js";
import { chosenNamespace, nameCell } from "../view/links.js";
import { listing, liveTable } from "../view/listing.js";
import { countMark, linesOf, rowButton, tags, whyMark } from "../view/marks.js";
import { since } from "../view/times.js";
import { podColumns } from "./pods.js";

const kindOf = ({ plural }) => WORKLOADS.find((each) => each.plural === plural);

const columns = [
  {
    title: "Name",
    value: (row) => [row.kind, row.name, row.namespace],
    order: (row) => row.name,
    draw: (_, row) => nameCell(row().kind, row()),
  },
  { title: "Kind", value: (row) => row.kind, order: (row) => row.kind, width: "11em" },
  {
    title: "Pods",
    value: (row) => [row.pods, row.trouble],
    order: (row) => row.pods.ready,
    draw: ([pods, trouble]) => [countMark(pods), whyMark(trouble)],
  },
  { title: "Images", value: (row) => row.images, draw: linesOf },
  {
    title: "Age",
    value: (row) => row.since,
    order: (row) => -Date.parse(row.since),
    width: "5em",
    draw: since,
  },
  { title: "", value: (row) => row.isScaled, kind: "actions", width: "11.2em", draw: actions },
];

function actions(isScaled, row) {
  return [
    isScaled && rowButton("Scale", row().name, () => askForScale(kindOf(row()), row())),
    rowButton("Delete", row().name, () => ask(row())),
  ];
}

const ask = (row, onDone) =>
  askToDelete(kindOf(row), row, { consequence: "Its pods are also deleted.", onDone });

export function workloads([plural, namespace, name], signal) {
  if (plural) return workload(kindOf({ plural }), namespace, name, signal);
  return listing({
    title: "Workloads",
    summary: (all) => counted(all.length, "workload"),
    paths: [PODS, ...WORKLOADS].map((kind) => pathOf(kind, chosenNamespace())),
    rows: (pods, ...lists) => {
      const troubles = troublesOf(pods);
      const rowsOf = (objects, index) =>
        objects.filter(isOwnWorkload).map((each) => workloadRow(WORKLOADS[index], each, troubles));
      return lists.flatMap(rowsOf).sort(byName);
    },
    columns,
    empty: "No workloads found. Use Create to add them from a manifest.",
    signal,
  });
}

function workload(kind, namespace, name, signal) {
  if (!kind || !name) return undefined;
  const podsOf = (object) => {
    const labelSelector = podSelector(kind.kind, object);
    return labelSelector && pathOfSome(PODS, namespace, { labelSelector });
  };
  return details({
    kind,
    namespace,
    name,
    signal,
    row: (object) => workloadRow(kind, object),
    actions: (row, onGone) => [
      row().isScaled &&
        h("button", { type: "button", onclick: () => askForScale(kind, row()) }, "Scale"),
      h("button", { type: "button", onclick: () => ask(row(), onGone) }, "Delete"),
    ],
    facts: (row, object) =>
      factsOf({
        Pods: countMark(row.pods),
        Images: linesOf(row.images),
        Selector: tags(podSelector(kind.kind, object).split(",").filter(Boolean)),
        Labels: tags(row.labels),
        Age: since(row.since),
      }),
    trouble: (row) => row.trouble,
    mapKey: keyOf(kind.kind.toLowerCase(), { namespace, name }),
    podsOf,
    more: (object) => [
      podsOf(object) && h("h2", {}, "Pods"),
      podsOf(object) &&
        liveTable({
          caption: "Pods",
          paths: [podsOf(object)],
          rows: (pods) => pods.map(podRow).sort(byName),
          columns: podColumns,
          empty: "No pods.",
          signal,
        }).element,
      eventsOf(kind, namespace, name, signal),
    ],
  });
}
