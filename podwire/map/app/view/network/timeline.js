// The bar below the picture: the choice of the view, and the controls of the history.

import { countdown } from "../../model/map.js";
import { SLOWDOWNS } from "../../model/player.js";
import { patch, tree } from "../patch.js";
import { h } from "../elements.js";

const VIEWS = { cluster: "Cluster", protocol: "Protocol" };
const ICONS = {
  back: "M3 3h2v10H3zM13 3v10L6 8z",
  forward: "M11 3h2v10h-2zM3 3v10l7-5z",
  pause: "M4 3h3v10H4zM9 3h3v10H9z",
  play: "M4 2.5v11L13 8z",
};
// Events that are closer than one of this many parts of the track share a mark.
const MARK_SLOTS = 200;
// Finding the marks reads the whole history.
const MARKS_EVERY_S = 0.5;
const SLIDER_STEP_S = 0.05;
const TONE_ORDER = ["neutral", "good", "warn", "bad", "change"];
const CLOCK = new Intl.DateTimeFormat(undefined, {
  hour: "2-digit",
  minute: "2-digit",
  second: "2-digit",
  fractionalSecondDigits: 2,
  hourCycle: "h23",
});

/** Returns a Unix time as the time of day, with hundredths of a second. */
export const clock = (time) => CLOCK.format(time * 1000);

/** @param {import("../../model/player.js").Player} player */
function marksOf({ history, view }) {
  const slots = new Map();
  for (const { at, tone } of history.stops(view, true)) {
    const slot = Math.round(
      (MARK_SLOTS * (at - history.start)) / (history.end - history.start || 1),
    );
    if (TONE_ORDER.indexOf(tone) >= TONE_ORDER.indexOf(slots.get(slot))) slots.set(slot, tone);
  }
  const marks = [...slots].map(([x, tone]) => tree("path", { class: tone, d: `M${x} 0v1` }));
  const box = { viewBox: `0 0 ${MARK_SLOTS} 1`, preserveAspectRatio: "none" };
  return tree("svg", { ...box, "aria-hidden": "true" }, ...marks);
}

function iconButton(id, icon, label, key, onclick) {
  const picture = tree("svg", { viewBox: "0 0 16 16" }, tree("path", { d: ICONS[icon] }));
  const names = { "aria-label": label, title: `${label} (${key})`, "aria-keyshortcuts": key };
  return tree("button", { type: "button", class: "icon", id, ...names, onclick }, picture);
}

function viewSwitch(shown, onView) {
  const button = ([name, title]) => {
    const state = { "data-view": name, "aria-pressed": String(name === shown) };
    return tree("button", { type: "button", ...state, onclick: () => onView(name) }, title);
  };
  const group = { class: "views", id: "views", role: "group", "aria-label": "View" };
  return tree("div", { ...group, title: "View (V)" }, ...Object.entries(VIEWS).map(button));
}

/**
 * Returns the bar.
 *
 * @param {import("../../model/player.js").Player} player
 * @param {object} page
 * @param {() => void} page.onMove The player has changed.
 * @param {(view: string) => void} page.onView
 * @param {(() => void) | undefined} page.onSave
 */
export function timelineView(player, { onMove, onView, onSave }) {
  const element = h("div", { class: "timeline", role: "group", "aria-label": "Timeline" });
  const moving = (change) => (event) => {
    change(event);
    onMove();
  };
  const [back, forward] = [-1, 1].map((direction) => moving(() => player.step(direction)));
  const toggle = moving(() => player.toggle());
  const goLive = moving(() => player.goLive());
  const scrub = moving(({ target }) => player.seek(player.history.start + target.valueAsNumber));
  const setSpeed = moving(({ target }) => (player.slowdown = Number(target.value)));
  const speeds = SLOWDOWNS.map((value) =>
    tree("option", { value }, value > 1 ? `1/${value}×` : "1×"),
  );
  let marks = { key: "", tree: marksOf(player) };

  function update(hasProtocol) {
    const { history, time, isLive, isPlaying, isRecording, view } = player;
    const key = `${view} ${isLive} ${Math.floor(history.end / MARKS_EVERY_S)}`;
    if (key !== marks.key) marks = { key, tree: marksOf(player) };
    const max = Math.ceil((history.end - history.start) / SLIDER_STEP_S) * SLIDER_STEP_S;
    const range = {
      type: "range",
      id: "position",
      min: 0,
      max: max.toFixed(2),
      step: SLIDER_STEP_S,
    };
    const spoken = { "aria-label": "Time", "aria-valuetext": isLive ? "Live" : clock(time) };
    const live = { id: "go-live", class: !isLive && "main", "aria-pressed": String(isLive) };
    const speed = { id: "speed", "aria-label": "Replay speed", title: "Replay speed" };
    const save = { id: "save", title: "Save the history as an HTML file", onclick: onSave };
    const [icon, label] = isLive || isPlaying ? ["pause", "Pause"] : ["play", "Play"];
    const age = isRecording && !isLive ? `${countdown(player.age)} ago` : "";
    patch(
      element,
      hasProtocol && viewSwitch(view, onView),
      iconButton("step-back", "back", "Previous event", ",", back),
      iconButton("pause", icon, label, "K", toggle),
      iconButton("step-forward", "forward", "Next event", ".", forward),
      tree("select", { ...speed, onchange: setSpeed }, ...speeds),
      tree(
        "div",
        { class: "track" },
        marks.tree,
        tree("input", { ...range, ...spoken, oninput: scrub }),
      ),
      tree(
        "span",
        { id: "clock", title: age || "The time of day in the cluster" },
        isLive ? clock(time).replace(/\D\d+$/, "") : clock(time),
      ),
      isRecording &&
        tree("button", { type: "button", ...live, title: "Live (L)", onclick: goLive }, "Live"),
      onSave && tree("button", { type: "button", ...save }, "Save"),
    );
    element.querySelector("input").value = isLive ? max : time - history.start;
  }

  return { element, update, shortcuts: { ",": back, ".": forward, k: toggle, l: goLive } };
}
