// Services, and the view of one with its endpoints.

import { ENDPOINT_SLICES, NODES, PODS, SERVICES, pathOf, pathOfSome } from "../api/kinds.js";
import { keyOf } from "../model/findings.js";
import { byName } from "../model/labels.js";
import { nodeRow } from "../model/nodes.js";
import {
  endpointRows,
  hasOpenPorts,
  hostAddresses,
  isAlias,
  podSelector,
  serviceRow,
  slicesByService,
} from "../model/services.js";
import { counted } from "../model/text.js";
import { details, eventsOf, factsOf } from "../view/details.js";
import { askToDelete } from "../view/dialogs.js";
import { h } from "../view/elements.js";
import { chosenNamespace, nameCell, objectLink } from "../view/links.js";
import { listing, liveTable } from "../view/listing.js";
import { linesOf, rowButton, tags } from "../view/marks.js";
import { since } from "../view/times.js";

const columns = [
  {
    title: "Name",
    value: (row) => [row.name, row.namespace],
    order: (row) => row.name,
    draw: (_, row) => nameCell("Service", row()),
  },
  { title: "Type", value: (row) => row.type, order: (row) => row.type, width: "8em" },
  {
    title: "Address",
    value: (row) => [row.clusterIP || row.externalName, row.secondaryIPs, row.external],
    order: (row) => row.clusterIP || row.externalName,
    kind: "address",
    width: "13.8em",
    draw: ([own, secondary, external]) => [
      own,
      linesOf(secondary),
      external.map((each) =>
        h("span", { class: "line" }, each, h("span", { class: "soft" }, " external")),
      ),
    ],
  },
  { title: "Ports", value: (row) => row.ports, draw: linesOf, width: "11.5em" },
  {
    title: "Node port",
    value: (row) => row.nodePorts.map(nodePortText),
    draw: linesOf,
    width: "7em",
  },
  {
    title: "Endpoints",
    value: (row) => [row.endpoints, row.externalName],
    order: (row) => row.endpoints.ready,
    draw: ([endpoints, externalName]) => (externalName ? "DNS alias" : endpointsMark(endpoints)),
  },
  {
    title: "Age",
    value: (row) => row.since,
    order: (row) => -Date.parse(row.since),
    width: "5em",
    draw: since,
  },
  {
    title: "",
    value: (row) => row.name,
    kind: "actions",
    width: "6.5em",
    draw: (name, row) => rowButton("Delete", name, () => ask(row())),
  },
];

const nodePortText = ({ nodePort, protocol }) =>
  protocol === "TCP" ? `${nodePort}` : `${nodePort}/${protocol}`;

const ask = (row, onDone) => askToDelete(SERVICES, row, { consequence: "Its pods keep running.", onDone });

function endpointsMark({ ready, others }) {
  const level = ready ? (others ? "busy" : "good") : others ? "bad" : "idle";
  return h(
    "span",
    { class: `state ${level}` },
    ready || others ? `${ready} ready` : "none",
    others > 0 && `, ${others} not ready`,
  );
}

export function services([namespace, name], signal) {
  if (name) return service(namespace, name, signal);
  return listing({
    title: "Services",
    summary: (all) => counted(all.length, "Service"),
    paths: [pathOf(SERVICES, chosenNamespace()), pathOf(ENDPOINT_SLICES, chosenNamespace())],
    rows: (found, slices) => {
      const known = slicesByService(slices);
      return found.map((each) => serviceRow(each, known)).sort(byName);
    },
    columns,
    empty: "No Services found.",
    signal,
  });
}

const endpointColumns = [
  { title: "Address", value: (row) => row.address, order: (row) => row.address, kind: "address" },
  { title: "Ports", value: (row) => row.ports, draw: linesOf },
  {
    title: "State",
    value: (row) => [row.isReady, row.isEnding],
    draw: ([isReady, isEnding]) =>
      h(
        "span",
        { class: `state ${isReady ? "good" : "bad"}` },
        isEnding ? "Terminating" : isReady ? "Ready" : "Not ready",
      ),
  },
  {
    title: "Pod",
    value: (row) => row.pod,
    draw: (name, row) => objectLink({ kind: "Pod", namespace: row().namespace, name }),
  },
  { title: "Node", value: (row) => row.node, draw: (name) => objectLink({ kind: "Node", name }) },
];

function service(namespace, name, signal) {
  const slices = pathOfSome(ENDPOINT_SLICES, namespace, {
    labelSelector: `kubernetes.io/service-name=${name}`,
  });
  const endpoints = h(
    "div",
    {},
    h("h2", {}, "Endpoints"),
    liveTable({
      caption: "Endpoints",
      paths: [slices],
      rows: endpointRows,
      columns: endpointColumns,
      empty: "No endpoints.",
      signal,
    }).element,
  );
  return details({
    kind: SERVICES,
    namespace,
    name,
    signal,
    row: (object) => serviceRow(object, new Map()),
    actions: (row, onGone) =>
      h("button", { type: "button", onclick: () => ask(row(), onGone) }, "Delete"),
    facts: (row) =>
      factsOf({
        Type: row.type,
        "Cluster IP": row.clusterIP && linesOf([row.clusterIP, ...row.secondaryIPs]),
        "DNS alias of": row.externalName,
        "External IP": linesOf(row.external),
        Ports: linesOf(row.ports),
        "Node port": linesOf(row.nodePorts.map(nodePortText)),
        Selector: tags(row.selector),
        Age: since(row.since),
      }),
    mapKey: keyOf("service", { namespace, name }),
    podsOf: (object) => {
      const labelSelector = podSelector(object);
      return labelSelector && pathOfSome(PODS, namespace, { labelSelector });
    },
    onChange: (object) => {
      endpoints.hidden = isAlias(object);
    },
    more: (object) => [
      endpoints,
      reachable(object, signal),
      eventsOf(SERVICES, namespace, name, signal),
    ],
  });
}

/** Links that open a Service on this machine, if nodes listen for it. */
function reachable(object, signal) {
  if (!hasOpenPorts(object)) return null;
  return [
    h("h2", {}, "Access from the host"),
    liveTable({
      caption: "Host addresses",
      paths: [pathOf(NODES)],
      rows: (nodes) =>
        hostAddresses(object, nodes.map((each) => nodeRow(each, new Map())).sort(byName)),
      columns: [
        {
          title: "Node",
          value: (row) => row.name,
          draw: (name) => objectLink({ kind: "Node", name }),
        },
        {
          title: "Address",
          value: (row) => row.addresses,
          draw: (addresses) => addresses.map(link),
        },
      ],
      empty: "No node reports a host address.",
      signal,
    }).element,
  ];
}

const link = (address) =>
  h(
    "a",
    { class: "line", href: `http://${address}/`, target: "_blank", rel: "noreferrer" },
    address,
  );
