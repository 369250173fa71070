// What the user has recorded, captured or typed on the map.
//
// Each change of the URL's hash, such as another namespace, builds a new page. So the pages only
// show this state, which lasts as long as the document.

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
