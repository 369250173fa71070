// The Flows tab: who talks to whom, with rates and drops.

import { hidesCauses, nameOf, rate, titleOf } from "../../model/map.js";
import { tree } from "../patch.js";
import { causesCover, nothing, subject } from "./parts.js";

/** @param {import("../../model/map.js").Flow} flow */
export const hasDrops = (flow) => flow.drops_per_s > 0 || Boolean(flow.is_unanswered);

/** @param {import("../../model/map.js").Flow} flow */
function dropsOf({ drops_per_s, is_unanswered, is_refused }) {
  if (drops_per_s > 0) return `${rate(drops_per_s).trim()}/s`;
  if (is_refused) return "refused";
  return is_unanswered ? "no reply" : "0";
}

/**
 * Returns a flow's kind, such as `TCP 80 over IPv6 via web`; a cluster with only IPv4 omits that.
 *
 * @param {import("../../model/map.js").Flow} flow
 * @param {number[]} versions The IP versions of the cluster.
 */
function kindOf({ protocol, port, service, version }, versions) {
  const family = versions.includes(6) && version && `over IPv${version}`;
  const words = [protocol.toUpperCase(), port, family, service && `via ${nameOf(service)}`];
  return words.filter(Boolean).join(" ");
}

/**
 * @param {import("../../model/map.js").Flow[]} flows
 * @param {number[]} versions The IP versions of the cluster.
 * @param {import("./parts.js").Controls} controls
 */
export function flowTable(flows, versions, controls) {
  const end = (key) => subject(controls, key, titleOf(key));
  const identity = (flow) => [flow.client, flow.service, flow.server, kindOf(flow, versions)];
  // Sorted by name, because rows that are sorted by rate would keep changing places.
  const rows = flows
    .map((flow) => ({ ...flow, key: identity(flow).join(" ") }))
    .sort((one, other) => one.key.localeCompare(other.key));
  const row = (flow) =>
    tree(
      "tr",
      { "data-key": flow.key },
      tree(
        "th",
        { scope: "row" },
        end(flow.client),
        " → ",
        end(flow.server || flow.service),
        tree("span", { class: "line soft" }, kindOf(flow, versions)),
      ),
      tree(
        "td",
        { class: "number" },
        `${rate(flow.bytes_per_s)}B/s`,
        tree("span", { class: "line soft" }, `${rate(flow.packets_per_s)}pkt/s`),
      ),
      tree("td", { class: `number ${hasDrops(flow) ? "drops" : "soft"}` }, dropsOf(flow)),
    );
  const head = ["Flow", "Rate", "Drops"].map((title, index) =>
    tree("th", { scope: "col", class: index > 0 && "number" }, title),
  );
  return tree(
    "table",
    { class: "compact flows", "aria-label": "Flows" },
    tree("thead", {}, tree("tr", {}, ...head)),
    tree("tbody", {}, ...rows.map(row)),
  );
}

/**
 * Returns the content of the tab.
 *
 * @param {import("../../model/map.js").Frame} frame
 * @param {import("./parts.js").Controls} controls
 * @param {boolean} onlyDrops
 * @param {(onlyDrops: boolean) => void} onFilter
 */
export function flowsTab(frame, controls, onlyDrops, onFilter) {
  const { flows } = frame;
  const shown = onlyDrops ? flows.filter(hasDrops) : flows;
  const onchange = ({ target }) => onFilter(target.checked);
  return [
    tree(
      "label",
      { class: "field" },
      tree("input", { type: "checkbox", id: "only-drops", checked: onlyDrops, onchange }),
      "Only flows with drops",
    ),
    shown.length
      ? flowTable(shown, frame.versions, controls)
      : nothing(onlyDrops ? "No flow has drops." : "No recent traffic."),
    hidesCauses(frame) && causesCover("Flows with drops between machines are hidden.", controls),
  ];
}
