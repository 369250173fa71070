// The sessions between the machines of a routed cluster, each as a line with its state.

import { sessionsOf } from "../../model/protocol/summary.js";
import { counted } from "../../model/text.js";
import { tree } from "../patch.js";
import { line } from "./shapes.js";

/** @param {import("./ring.js").Drawing} drawing */
export function sessionLines({ state, ring, viewers, labels, annotations }) {
  const sessions = sessionsOf(state, viewers);
  const troubled = sessions.filter(({ tone }) => tone !== "good");
  const upCount = sessions.filter(({ tone }) => tone !== "bad").length;
  if (sessions.length) {
    const tone = upCount < sessions.length ? "bad" : "good";
    annotations.summarize(tone, `${upCount} of ${counted(sessions.length, "session")} up`);
  }
  // An arbitrary few labels would look like all of them.
  if (troubled.length <= annotations.remaining("nodes"))
    for (const { node, peer, tone = "", state: word = "" } of troubled)
      annotations.label("nodes", tone, () => labels.onCurve(ring.curve(node, peer), word));
  return sessions.map(({ node, peer, tone, state: word }) =>
    tree(
      "g",
      { class: tone, "data-hops": [node, peer].sort().join(" ") },
      tree("title", {}, `${node}'s session with ${peer}: ${word}`),
      line(ring.curve(node, peer)),
    ),
  );
}
