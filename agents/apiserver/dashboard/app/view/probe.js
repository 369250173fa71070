// The Probe tab of the map.

import { h } from "./elements.js";

/** @param {{signal: AbortSignal, show: (changes: {probe?: string, step?: string}) => void}} _page */
export function probePanel(_page) {
  return {
    element: h("p", { class: "soft empty" }, "Run podwire trace to follow a probe."),
    update(_frame) {},
    choose(_role, _key) {},
  };
}
