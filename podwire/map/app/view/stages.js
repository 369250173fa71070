// The result and the stages of a probe. `podwire trace --html` writes the same structure.

import { h } from "./elements.js";

/** @param {[string, string][]} pairs */
const factsView = (pairs) =>
  h(
    "dl",
    { class: "probe-facts" },
    pairs.map(([label, text]) => [h("dt", {}, label), h("dd", { "data-label": label }, text)]),
  );

/** @param {import("../model/probe.js").Report} report */
export const resultView = ({ heading, delivered, ending }) =>
  h(
    "div",
    { class: "probe-result", "data-delivered": String(delivered) },
    h("p", {}, h("strong", {}, delivered ? "✓ Delivered" : "✗ Failed"), " ", heading),
    factsView(ending),
  );

/** @param {import("../model/probe.js").Header} header */
function headerView({ title, fields }) {
  const rows = fields.map(({ label, value, changed }) =>
    h(
      "tr",
      {},
      h("th", { scope: "row" }, label),
      h("td", {}, changed ? [h("mark", {}, value), " ", h("small", {}, "changed")] : value),
    ),
  );
  return h("table", { class: "probe-header" }, h("caption", {}, title), h("tbody", {}, rows));
}

/** @param {import("../model/probe.js").Packet} packet */
function packetView({ title, inner, outer }) {
  const own = headerView(inner);
  const whole = outer ? h("div", { class: "probe-outer" }, headerView(outer), own) : own;
  return h("div", { class: "probe-packet" }, h("span", {}, title), whole);
}

/**
 * @param {import("../model/probe.js").Stage} stage
 * @param {number} index
 */
export function stageView({ kind, place, summary, dropped, facts, packets, steps }, index) {
  const count = steps.length === 1 ? "1 raw step" : `${steps.length} raw steps`;
  const lines = steps.map((step) => h("li", {}, step));
  return h(
    "li",
    { "data-kind": kind, "data-dropped": dropped },
    h(
      "button",
      { type: "button", class: "stage-heading", "data-step": index },
      h("span", { class: "stage-number" }, String(index + 1)),
      h("span", { class: "stage-kind" }, dropped ? `✗ ${kind}` : kind),
      h("span", { class: "stage-place" }, place),
      h("span", { class: "stage-summary" }, summary),
    ),
    h(
      "div",
      { class: "stage-body" },
      facts.length > 0 && factsView(facts),
      packets.map(packetView),
      steps.length > 0 && h("details", {}, h("summary", {}, count), h("ol", {}, lines)),
    ),
  );
}
