// The Status tab: findings, running timers, active faults and events.

import { countdown, findingCount, hidesCauses } from "../../model/map.js";
import { counted } from "../../model/text.js";
import { tree } from "../patch.js";
import { flowTable, hasDrops } from "./flows.js";
import {
  actionRow,
  causesCover,
  commandLine,
  nothing,
  section,
  subject,
  whyNoActions,
} from "./parts.js";

// The Flows tab has all of them.
const MAX_FLOWS = 3;
const LEVEL_SIGNS = { info: "•", change: "✎", warning: "▲", error: "✕" };
const CLOCK = new Intl.DateTimeFormat(undefined, { timeStyle: "medium", hourCycle: "h23" });

const PARTLY_CHECKED = "In a cluster this large, the map does not examine failing calls. Run ";
const DIFF_TONES = { "+": "added", "-": "removed" };

/** @param {import("../../model/map.js").RemedyPart} part */
function remedyLine({ role, text }) {
  if (role === "command") return commandLine(text);
  if (role === "advice") return tree("span", { class: "advice" }, text);
  return tree("code", { class: `diff ${DIFF_TONES[text[0]] ?? "unchanged"}` }, text);
}

/** @param {import("../../model/map.js").RemedyPart[]} parts */
const remedyOf = (parts) =>
  parts.length > 0 &&
  tree("p", { class: "remedy" }, tree("b", {}, "Remedy"), ...parts.map(remedyLine));

/**
 * Returns the content of the tab at the Unix time `now`.
 *
 * @param {import("../../model/map.js").Frame} frame
 * @param {import("./parts.js").Controls} controls
 * @param {number} now
 */
export function statusTab(frame, controls, now) {
  const { findings, notes = [], stuck_pods = [], timers, faults, events, can_act } = frame;
  const dropping = frame.flows.filter(hasDrops).slice(0, MAX_FLOWS);
  /** @param {typeof findings[number]} finding */
  const finding = ({ kind, key, cause, remedy_parts, effects }, index) =>
    tree(
      "li",
      { "data-key": `${kind} ${key}`, "data-kind": kind },
      tree("span", { class: "ordinal" }, String(index + 1)),
      subject(controls, key, cause),
      ...effects.map((effect) => tree("p", { class: "soft" }, effect)),
      remedyOf(remedy_parts),
    );
  /** @param {typeof findings[number]} note */
  const note = ({ cause, remedy_parts }) =>
    tree("li", {}, tree("p", {}, cause), remedyOf(remedy_parts));
  const timer = ({ key, text, expires_at }) =>
    tree(
      "li",
      {},
      subject(controls, key, text),
      tree("span", { role: "timer" }, countdown(expires_at - now)),
    );
  /** @param {typeof faults[number]} fault */
  const fault = ({ text, count, action }) =>
    tree(
      "li",
      { "data-key": text },
      text,
      count && tree("div", { class: "soft" }, `It ${count}.`),
      action && actionRow(action, can_act, controls),
    );
  const event = ({ at, key, text, level }) =>
    tree(
      "li",
      { "data-key": `${at} ${text}`, "data-level": level },
      tree("span", { class: "soft clock" }, CLOCK.format(at * 1000)),
      tree("span", { class: "sign", role: "img", "aria-label": level }, LEVEL_SIGNS[level]),
      subject(controls, key, text),
    );
  const list = (name, items) => tree("ol", { class: name }, ...items);
  const hidden = frame.hidden_findings
    ? `Podwire has ${counted(frame.hidden_findings, "finding")}. Try the terminal first.`
    : "Injected faults and changes are hidden.";
  const allClear = stuck_pods.length
    ? tree("p", { class: "soft" }, "No problems found, but pods may be stuck.")
    : tree("p", { class: "healthy" }, "No problems found.");
  return [
    section(
      "Findings",
      findings.length > 0 && list("findings", findings.map(finding)),
      findingCount(frame) === 0 && allClear,
      frame.full_check &&
        tree("p", { class: "soft" }, PARTLY_CHECKED, commandLine(frame.full_check)),
      hidesCauses(frame) && causesCover(hidden, controls),
    ),
    stuck_pods.length > 0 && section("Pods that may be stuck", list("notes", stuck_pods.map(note))),
    notes.length > 0 && section("Calls that keep failing", list("notes", notes.map(note))),
    timers.length > 0 && section("Running timers", list("timers", timers.map(timer))),
    faults.length > 0 && section("Active faults", list("faults", faults.map(fault))),
    dropping.length > 0 &&
      section("Flows with drops", flowTable(dropping, frame.versions, controls)),
    section(
      "Events",
      events.length
        ? list("happenings", events.map(event))
        : nothing("Changes appear here while the map is open."),
    ),
    whyNoActions(can_act, controls),
  ];
}
