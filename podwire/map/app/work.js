// What the user has recorded, captured or typed on the map.
//
// Each change of the URL's hash, such as another namespace, builds a new page. So the pages only
// show this state, which lasts as long as the document. What is typed also outlasts a reload.

import { Capturing } from "./api/capturing.js";
import { Recorder } from "./model/history.js";
import { Player } from "./model/player.js";

export const recorder = new Recorder();
/** While it is paused, it has the only copy of a history that the recorder has since discarded. */
export const player = new Player(recorder.history, true);
export const capturing = new Capturing();

/** @type {import("./model/probe.js").ProbeWork} */
export const probing = {
  source: { text: "" },
  target: { text: "" },
  udp: false,
  version: 0,
  sent: "",
  last: null,
};

// One server can have several maps, such as those of two exported sites.
const TYPED_KEY = `podwire-map-typed:${location.pathname}`;

function storeTyped() {
  const { source, target, udp, version } = probing;
  const typed = { filter: capturing.capture.filter, probe: { source, target, udp, version } };
  try {
    sessionStorage.setItem(TYPED_KEY, JSON.stringify(typed));
  } catch {
    // The storage is blocked or full, so a reload begins with empty fields.
  }
}

function restoreTyped() {
  try {
    const { filter = "", probe } = JSON.parse(sessionStorage.getItem(TYPED_KEY) ?? "{}");
    capturing.capture.setFilter(filter);
    Object.assign(probing, probe);
  } catch {
    // The storage is blocked.
  }
}

restoreTyped();
addEventListener("pagehide", storeTyped);
// A browser discards a hidden tab without any event.
document.addEventListener("visibilitychange", storeTyped);

// The style sheet marks the Packets tab and the menu's Network link while a capture runs.
capturing.addEventListener("change", () => {
  const { dataset } = document.documentElement;
  const [, tone] = capturing.status;
  if (dataset.capture !== tone) dataset.capture = tone;
});
// Packets cannot be captured again, so the browser asks before it closes or reloads the tab.
addEventListener("beforeunload", (event) => {
  if (capturing.capture.isUnsaved) event.preventDefault();
});
