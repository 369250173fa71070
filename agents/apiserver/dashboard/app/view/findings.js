// What diagnosis says about an object.
//
// The pages themselves state only what the API reports.  Explanations come with the map's frames,
// so there are none where the map is unavailable or forbidden.

import { follow } from "../api/collections.js";
import { MapStream } from "../api/map.js";
import { findingsAbout } from "../model/findings.js";
import { h } from "./elements.js";
import { addressOfView } from "./links.js";
import { soon } from "./listing.js";
import { notice } from "./marks.js";

// The user may not see the map, or the server has none; another attempt would change nothing.
const WITHOUT_MAP = [403, 404];

/**
 * Follows the findings about the object with this `key`.
 *
 * `includePods(path)` adds those about the pods of a collection, in place of the previous one's.
 */
export function liveFindings(key, signal) {
  const element = h("div", { class: "explanations", "aria-live": "polite" });
  let frame = {};
  let shown = "";
  let pods = { path: "", stop: new AbortController(), list: () => /** @type {any[]} */ ([]) };
  const draw = soon(() => {
    const findings = findingsAbout(frame, key, pods.list());
    if (JSON.stringify(findings) === shown) return;
    shown = JSON.stringify(findings);
    element.replaceChildren(...findings.map(explanation));
  }, signal);
  const show = (newest) => {
    frame = newest;
    draw();
  };
  const frames = new MapStream(signal, show, (error) => {
    show({});
    if (error && WITHOUT_MAP.includes(error.code)) frames.show("");
  });
  // Nobody sees this map's picture, so it needs no layers.
  frames.show("layers=");
  const includePods = (path) => {
    if (path === pods.path) return;
    pods.stop.abort();
    const stop = new AbortController();
    const found = path && follow(path, draw, AbortSignal.any([signal, stop.signal]));
    pods = { path, stop, list: () => (found ? [...found.objects.values()] : []) };
    draw();
  };
  return { element, includePods };
}

function explanation({ key, cause, level }) {
  const link = h("a", { href: addressOfView(["network"], { selected: key }) }, "Show on the map");
  return notice(key ? [cause, " ", link] : cause, level);
}
