// The words beside the ring: the caption above it, and the Events tab.

import { isHeadline, isNotable, shownAt } from "../../model/protocol/events.js";
import { focusOf } from "../../model/protocol/focus.js";
import { healthyText } from "../../model/protocol/standing.js";
import {
  detourText,
  detoursOf,
  lossesOf,
  opinionText,
  opinionsOf,
  reachOf,
  runningTimers,
  someNames,
  spreadingUpdate,
  timeLeft,
  upNodes,
} from "../../model/protocol/summary.js";
import { counted } from "../../model/text.js";
import { nothing, section } from "../network/parts.js";
import { clock } from "../network/timeline.js";
import { tree } from "../patch.js";
import { standingTable } from "./standing.js";

/**
 * @typedef {import("../../model/history.js").History} History
 * @typedef {import("../../model/protocol/state.js").ProtocolState} State
 */

const MAX_FACTS = 5;

/** Returns a text that wraps after spaces and commas, and not at the hyphens of names. */
const words = (text = "") =>
  text
    .split(/([^\s,]*-[^\s,]*,?)/)
    .map((part, index) => (index % 2 ? tree("span", { class: "word" }, part) : part));

/**
 * Returns the first observation that has led these nodes to their belief about a peer.
 *
 * @param {State} state
 */
function reasonFor(state, holders, peer) {
  const causes = holders.flatMap((name) => state.members.get(name)?.causes.get(peer) ?? []);
  const origins = causes.map((cause) => {
    // An update that merely accompanies a belief does not explain it.
    const origin = state.updates.get(cause.update)?.origin;
    return origin?.state === cause.state ? origin : cause;
  });
  const notable = origins.filter(isNotable).sort((one, other) => one.at - other.at);
  return (notable.find(isHeadline) ?? notable[0])?.text ?? "";
}

/**
 * Returns how these nodes send packets to a peer: direct, indirect, none or mixed.
 *
 * @param {State} state
 * @param {string[]} senders
 */
function routesOf(state, senders, peer) {
  const [first, ...rest] = senders.map((name) => {
    const via = state.members.get(name)?.routes.get(peer)?.via;
    if (!via) return "none";
    return via === peer ? "direct" : "indirect";
  });
  return rest.every((each) => each === first) ? first : "mixed";
}

/**
 * Returns the present state in sentences, as the observer sees it or else as all nodes do.
 *
 * @param {State} state
 * @returns {{tone: string, text: string, why?: string}[]}
 */
function factsOf(state, observer, time) {
  const viewers = observer ? [observer] : upNodes(state);
  // Nodes of which the same nodes believe the same share a sentence.
  const groups = new Map();
  // A peer, such as a router, need not be on the ring.
  const peers = viewers.flatMap((name) => [...(state.members.get(name)?.beliefs.keys() ?? [])]);
  for (const name of new Set([...state.nodes, ...peers])) {
    const own = state.members.get(observer)?.beliefs.get(name);
    const ownOpinions = own ? [{ state: own.state, tone: own.tone, holders: viewers }] : [];
    for (const opinion of observer ? ownOpinions : opinionsOf(state, name)) {
      if (opinion.tone === "good") continue;
      const routes = state.members.has(name) ? routesOf(state, opinion.holders, name) : "";
      const key = JSON.stringify([opinion, routes]);
      groups.set(key, { ...opinion, routes, names: [...(groups.get(key)?.names ?? []), name] });
    }
  }
  const beliefs = [...groups.values()].map(({ state: word, tone, holders, names, routes }) => {
    const s = holders.length > 1 ? "" : "s";
    const packets =
      {
        direct: `, but still send${s} packets there`,
        indirect: `, and send${s} packets there through others`,
        none: `, and send${s} no packets there`,
      }[routes] ?? "";
    const text = `${someNames(holders, 4)} ${opinionText(someNames(names, 4), word, s)}${packets}.`;
    return { tone, text, why: names.length === 1 ? reasonFor(state, holders, names[0]) : "" };
  });
  const timers = [...runningTimers(state, viewers, time).values()].map(
    ({ node, peer, label = "", until }) => {
      const name = /time(r|out)$/.test(label) ? label : `${label} timer`;
      const text = `${node}'s ${name} for ${peer} expires in ${timeLeft(until, time)}.`;
      return { tone: "warn", text };
    },
  );
  const detours = detoursOf(state, viewers)
    .sort((one, other) => other.hops.length - one.hops.length)
    .map((each) => ({ tone: "detour", text: `Packets take a detour: ${detourText(each)}.` }));
  return [...detours.slice(0, 2), ...beliefs, ...timers, ...detours.slice(2)];
}

/**
 * Returns what is really wrong, whatever the nodes believe.
 *
 * @param {State} state
 */
function truthsOf(state) {
  const stopped = state.nodes.flatMap((name) => {
    const status = state.members.get(name)?.status;
    if (!status || status.state === "up" || status.state === "waiting") return [];
    return [status.text || `${name} is ${status.state}`];
  });
  const links = (state.links?.links ?? []).map(({ text }) => text);
  const losses = lossesOf(state).map(
    ({ senders, targets }) =>
      `Packets from ${someNames(senders)} to ${someNames(targets)} are routed into a cut link.`,
  );
  const texts = [...links, ...stopped, ...(state.links?.others ?? []), ...losses];
  return texts.map((text) => ({ tone: "truth", text }));
}

function meter(update) {
  const { known, total } = reachOf(update);
  return tree(
    "div",
    { class: "reach" },
    tree("p", {}, update.origin.update),
    tree("progress", { max: Math.max(1, total), value: known, "aria-label": "Nodes that know" }),
    tree("b", {}, `${known} of ${total} know`),
  );
}

/**
 * Returns the caption: the last important event, and below it the latest detail.
 *
 * @param {History} history
 */
export function caption(history, time, observer) {
  const state = history.stateAt(time);
  const sentence = (name, { tone = "neutral", text = "" }) =>
    tree("p", { class: `${name} ${tone}` }, ...words(text));
  const [truth] = truthsOf(state);
  const healthy = healthyText(state, observer, history.protocol);
  const calm = {
    tone: truth || history.protocol?.hidesCauses ? "neutral" : "good",
    text: `${history.protocol?.name}: ${healthy}`,
  };
  const headline = focusOf(state, time);
  const latest = history
    .recent(time, 1)
    .findLast((each) => isNotable(each) && shownAt(each) <= time);
  const facts = factsOf(state, observer, time);
  const fact = facts[0] ?? calm;
  let [first, detail] = [
    headline ?? fact,
    latest && latest !== headline ? latest : headline ? facts[0] : (facts[1] ?? truth),
  ];
  if (observer) {
    const age = state.isUp(observer) ? "believes" : "last believed";
    first = { tone: "observer", text: `The cluster as ${observer} ${age} it to be.` };
    detail = fact === calm ? { tone: "good", text: healthy } : fact;
  }
  if (state.gap || !upNodes(state).length)
    [first, detail] = [
      { tone: "neutral", text: "No node reports events at this time." },
      { tone: "neutral", text: "" },
    ];
  const hint = { text: "Select a node to see the cluster as that node believes it to be." };
  const update = spreadingUpdate(state, time);
  return [
    tree(
      "div",
      { class: "words" },
      sentence("headline", first),
      sentence("detail", detail ?? hint),
    ),
    update && meter(update),
  ];
}

function factList(facts) {
  const items = facts
    .slice(0, MAX_FACTS)
    .map(({ tone, text, why }) =>
      tree(
        "li",
        { class: tone },
        ...words(text),
        why && tree("span", { class: "line soft" }, ...words(why)),
      ),
    );
  const more =
    facts.length > MAX_FACTS &&
    tree("li", { class: "soft" }, `And ${facts.length - MAX_FACTS} more.`);
  return tree("ul", { class: "facts" }, ...items, more);
}

/** @param {State} state */
function logList(state, observer, onSeek) {
  const concerns = ({ node, peer }) => !observer || !node || node === observer || peer === observer;
  const entry = (event) => {
    const update = state.updates.get(event.update);
    const reach = update && update.origin === event && reachOf(update);
    const more = (event.burst?.count ?? 1) - 1;
    const onclick = () => onSeek(shownAt(event));
    return tree(
      "li",
      { class: event.tone ?? "neutral", "data-key": `${event.t} ${event.text}` },
      tree(
        "button",
        { type: "button", class: "subject", title: "Pause at this event", onclick },
        tree("span", { class: "soft when" }, clock(shownAt(event))),
        ...words(event.text),
        reach && tree("span", { class: "known" }, ` (${reach.known} of ${reach.total} know)`),
        more > 0 && tree("span", { class: "soft" }, ` (and ${counted(more, "more route change")})`),
      ),
    );
  };
  const entries = state.log.filter(concerns).toReversed().map(entry);
  return entries.length
    ? tree("ol", { class: "facts entries" }, ...entries)
    : nothing("Nothing but routine traffic so far.");
}

/**
 * Returns the content of the Events tab.
 *
 * @param {History} history
 * @param {(time: number) => void} onSeek
 */
export function eventsTab(history, time, observer, onSeek) {
  if (!history.protocol) return [nothing("Waiting for the nodes' events.")];
  const { name, summary, messages, routers, hidesCauses } = history.protocol;
  const state = history.stateAt(time);
  const [truths, facts] = [truthsOf(state), factsOf(state, observer, time)];
  const omitted = state.ring?.omitted ?? 0;
  const shape = state.ring?.tiers ? "picture" : "ring";
  const waiting = state.nodes.filter((each) => state.members.get(each)?.status?.state === "waiting");
  const noneStopped = waiting.length ? "" : ", and no node is stopped";
  const terms = Object.entries(messages).flatMap(([label, text]) => [
    tree("dt", {}, label),
    tree("dd", {}, text),
  ]);
  return [
    standingTable(state, history.protocol, time),
    tree(
      "details",
      { class: "primer", open: !state.log.length },
      tree("summary", {}, `How ${name} works`),
      tree("p", {}, summary),
      tree("dl", {}, ...terms),
    ),
    section(
      "What is true",
      truths.length > 0 && factList(truths),
      hidesCauses && nothing("Injected faults are hidden. The Status tab can show them."),
      !truths.length && !hidesCauses && nothing(`No fault is injected${noneStopped}.`),
      waiting.length > 0 && nothing(`Waiting for a response from ${someNames(waiting)}.`),
    ),
    section(
      observer ? `What ${observer} believes` : "What the nodes believe",
      facts.length ? factList(facts) : nothing(healthyText(state, observer, history.protocol)),
      routers &&
        nothing("Routers that do not speak this protocol are only in the Cluster view."),
      omitted > 0 &&
        nothing(
          `The ${shape} omits ${counted(omitted, "node")}, and so do these counts. ` +
            "Select one in the Cluster view to add it.",
        ),
    ),
    section("What happened, newest first", logList(state, observer, onSeek)),
  ];
}
