// The view of one object.

import { follow } from "../api/collections.js";
import { ALL, EVENTS, pathOfSome } from "../api/kinds.js";
import { eventRows } from "../model/events.js";
import { h } from "./elements.js";
import { eventColumns } from "./events.js";
import { liveFindings } from "./findings.js";
import { liveTable, soon } from "./listing.js";
import { notice } from "./marks.js";

/** Names and values as a description list, without empty ones. */
export function factsOf(facts) {
  return Object.entries(facts)
    .filter(([, value]) => value && value.length !== 0)
    .map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value)));
}

/**
 * Heading, facts and tables of one object.
 *
 * `row(object)` is its row in tables; `facts(row, object)` and `trouble(row)` are drawn at each
 * change.  `more(object)` follows below, made once, and `onChange(object)` keeps it up to date.
 * Diagnosis explains what is wrong with `mapKey`, and with the pods at the path `podsOf(object)`.
 *
 * @param {object} options
 * @param {{kind: string, plural: string}} options.kind
 * @param {string} [options.namespace]
 * @param {string} options.name
 * @param {AbortSignal} options.signal
 * @param {(object: any) => any} options.row
 * @param {(row: () => any, onGone?: () => void) => any} [options.actions]
 * @param {(row: any, object: any) => Node[]} options.facts
 * @param {(row: any) => string} [options.trouble]
 * @param {string} [options.mapKey]
 * @param {(object: any) => string} [options.podsOf]
 * @param {(object: any) => void} [options.onChange]
 * @param {(object: any) => any} options.more
 */
export function details({
  kind,
  namespace,
  name,
  signal,
  row,
  actions = () => [],
  facts,
  trouble = () => "",
  mapKey = "",
  podsOf = () => "",
  onChange = () => {},
  more,
}) {
  const path = pathOfSome(kind, namespace, { fieldSelector: `metadata.name=${name}` });
  const message = h("div", { "aria-live": "polite" });
  const buttons = h("div", { class: "buttons" });
  const list = h("dl");
  const below = h("div");
  const findings = liveFindings(mapKey, signal);
  let shown = null;
  const draw = () => {
    const object = [...found.objects.values()][0];
    const refusal = found.error && !found.isLoaded ? found.error.message : "";
    const isGone = found.isLoaded && !object;
    const text =
      refusal ||
      (isGone
        ? `${kind.kind} ${name} ${shown ? "no longer exists" : "was not found"}.`
        : object
          ? trouble(row(object))
          : "Loading…");
    if (message.textContent !== text) {
      message.replaceChildren(text && notice(text, object || refusal ? "bad" : "idle"));
    }
    buttons.hidden = findings.element.hidden = !object;
    if (!object || object === shown) return;
    const isFirst = !shown;
    shown = object;
    list.replaceChildren(...facts(row(object), object));
    findings.includePods(podsOf(object));
    onChange(object);
    if (isFirst) {
      buttons.replaceChildren(...[actions(() => row(shown))].flat().filter(Boolean));
      below.replaceChildren(...[more(object)].flat(2).filter(Boolean));
    }
  };
  const found = follow(path, soon(draw, signal), signal);
  draw();
  const title = h(
    "h1",
    {},
    h("span", { class: "soft" }, `${kind.kind} `),
    name,
    namespace !== ALL && h("span", { class: "soft namespace" }, namespace),
  );
  const header = h("header", { class: "page" }, title, buttons);
  return h("section", {}, header, message, findings.element, list, below);
}

/** A heading and the events about an object. */
export function eventsOf(kind, namespace, name, signal) {
  const fields = `involvedObject.kind=${kind.kind},involvedObject.name=${name}`;
  const { element } = liveTable({
    caption: "Events",
    paths: [pathOfSome(EVENTS, namespace, { fieldSelector: fields })],
    rows: eventRows,
    columns: eventColumns,
    empty: "No events. Events are kept for one hour.",
    signal,
  });
  return [h("h2", {}, "Events"), element];
}
