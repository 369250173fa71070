// The state of a protocol at one moment: the result of all events until then.

import { isHeadline, isNotable } from "./events.js";

/**
 * @typedef {import("./events.js").Event} Event
 *
 * @typedef {object} Member The last events of a node; beliefs and routes are keyed by peer.
 * @property {Event | null} status
 * @property {Event | null} subnets
 * @property {Event | null} own Its newest update about itself.
 * @property {Map<string, Event>} beliefs
 * @property {Map<string, Event>} causes The first belief of each peer's present state.
 * @property {Map<string, Event>} routes
 * @property {Map<string, Event>} timers
 *
 * @typedef {object} Update A piece of information that spreads from node to node.
 * @property {Event} origin
 * @property {Map<string, Event>} knowers The event with which each node learned it.
 * @property {Set<string>} audience The nodes that were running when it started.
 * @property {number} lastAt
 */

// A partition of the largest ring starts about three updates for each node.
const MAX_UPDATES = 256;
// An update that starts again after this time is another one with the same name.
const UPDATE_LIFE_S = 30;
// A node that has started or resumed sends its first report within this time.
const FIRST_REPORT_S = 3;
const MAX_LOG = 60;
// For this long, a missed reply, a route or a restart does not replace a headline about a belief.
const HEADLINE_KEPT_S = 3;
// One update can change hundreds of routes. The changes within this time share an entry of the log.
const ROUTE_BURST_S = 2;
/** @type {string[]} */
const NO_NODES = [];

export class ProtocolState {
  /** @type {Event | null} */
  ring = null;
  /** @type {Event | null} The injected faults. */
  links = null;
  /** @type {Event | null} Set while no events are recorded. */
  gap = null;
  /** @type {Map<string, Member>} */
  members = new Map();
  /** @type {Map<string, Update>} Oldest first. */
  updates = new Map();
  /** @type {Event[]} The narration, oldest first; an update appears only with its origin. */
  log = [];
  /** @type {Event | null} */
  headline = null;

  /** The names on the ring. */
  get nodes() {
    return this.ring?.nodes ?? NO_NODES;
  }

  /** Whether a node's beliefs are current. */
  isUp(name) {
    return this.members.get(name)?.status?.state === "up";
  }

  /** @param {Event} event */
  apply(event) {
    const { kind, peer } = event;
    const isDetail = this.#isDetail(event);
    if (kind === "ring") this.#setRing(event);
    else if (kind === "links") this.links = event;
    else if (kind === "gap") this.gap = event;
    else if (kind === "resumed" || kind === "opened") this.gap = null;
    else if (event.node) {
      const member = this.#member(event.node);
      const { beliefs, causes, routes, timers } = member;
      if (kind === "status") member.status = event;
      if (kind === "subnets") member.subnets = event;
      if (kind === "note" && event.update) member.own = event;
      if (kind === "reset") [beliefs, causes, routes, timers].forEach((table) => table.clear());
      if (kind === "belief" && event.state !== beliefs.get(peer)?.state)
        store(causes, peer, event.state && event);
      if (kind === "belief") store(beliefs, peer, event.state && event);
      if (kind === "route") store(routes, peer, event.via && event);
      if (kind === "timer") store(timers, `${event.label} ${peer}`, event.until && event);
    }
    const isKnown = this.#spread(event);
    if (isNotable(event) && !isKnown && !isDetail) this.#narrate(event);
    const update = this.updates.get(event.update ?? "");
    if (update) this.#creditAuthor(update);
  }

  /** @param {Event} event */
  #narrate(event) {
    if (isHeadline(event) && replaces(event, this.headline)) this.headline = event;
    if (event.kind === "route") return this.#narrateRoute(event);
    // In a storm of updates, every node drops events several times a second.
    if (event.kind === "dropped") this.log = this.log.filter(({ kind }) => kind !== "dropped");
    // Probes repeat, so each is listed once until something else happens.
    const remarks = this.log.slice(this.log.findLastIndex((each) => !isRemark(each)) + 1);
    if (!remarks.some(({ text }) => text === event.text))
      this.log = [...this.log, event].slice(-MAX_LOG);
  }

  /**
   * Lists a changed route in place of the earlier ones of its burst.
   *
   * @param {Event} event
   */
  #narrateRoute(event) {
    const last = this.log.findLast(({ kind }) => kind === "route" || kind === "links");
    let burst = { count: 1, since: event.at };
    if (last?.burst && event.at - last.burst.since < ROUTE_BURST_S) {
      burst = { ...last.burst, count: last.burst.count + 1 };
      this.log = this.log.filter((each) => each !== last);
    }
    this.log = [...this.log, { ...event, burst }].slice(-MAX_LOG);
  }

  /**
   * Returns the events that restore this state, without its narration.
   *
   * @returns {Event[]}
   */
  snapshot() {
    const tables = [...this.members.values()].flatMap((member) => [
      member.status,
      member.subnets,
      ...[member.beliefs, member.routes, member.timers].flatMap((table) => [...table.values()]),
    ]);
    return [this.ring, this.links, this.gap, ...tables]
      .flatMap((event) => (event ? [{ ...event, update: "", text: "" }] : []))
      .sort((one, other) => one.at - other.at);
  }

  /**
   * Whether the picture and the beliefs say enough about an event, which is not yet applied.
   *
   * @param {Event} event
   */
  #isDetail({ kind, node, peer, via }) {
    if (kind !== "route") return kind === "sent" || kind === "timer";
    const before = this.members.get(node)?.routes.get(peer)?.via;
    return [before, via].every((hop) => !hop || hop === peer);
  }

  /** @param {Event} event */
  #setRing(event) {
    this.ring = event;
    for (const name of this.members.keys())
      if (!this.nodes.includes(name)) this.members.delete(name);
  }

  #member(name) {
    const empty = () => ({
      status: null,
      subnets: null,
      own: null,
      beliefs: new Map(),
      causes: new Map(),
      routes: new Map(),
      timers: new Map(),
    });
    const member = this.members.get(name) ?? empty();
    this.members.set(name, member);
    return member;
  }

  /**
   * Counts the node among those that know the event's update; returns whether it is old news.
   *
   * @param {Event} event
   */
  #spread(event) {
    const { update: name, node, at, source } = event;
    if (!name) return false;
    let update = this.updates.get(name);
    if (event.routine) {
      if (update && !update.knowers.has(node)) update.knowers.set(node, event);
      return false;
    }
    const isKnown = update !== undefined && (Boolean(source) || at - update.lastAt < UPDATE_LIFE_S);
    if (!update || !isKnown) {
      update = this.#start(event);
      this.updates.delete(name);
      this.updates.set(name, update);
      if (this.updates.size > MAX_UPDATES) this.updates.delete([...this.updates.keys()][0]);
    }
    if (!update.knowers.has(node)) update.knowers.set(node, event);
    update.lastAt = at;
    const { origin } = update;
    if (source || !origin.source) return isKnown;
    // On a busy host, the origin's report can follow those of the nodes that it has told.
    this.log = this.log.filter((each) => each !== origin);
    update.origin = event;
    return false;
  }

  /**
   * Returns a new update, which some nodes may know already.
   *
   * @param {Event} origin
   * @returns {Update}
   */
  #start(origin) {
    const { node, peer, source, update, at } = origin;
    const subject = peer || node;
    const audience = new Set([node, ...this.nodes.filter((name) => this.isUp(name))]);
    // The subject can announce itself before it reports any events.
    if (source === subject) audience.add(subject);
    const knowers = new Map([[node, origin]]);
    for (const name of audience) {
      const member = this.members.get(name);
      const known = name === subject ? member?.own : member?.beliefs.get(subject);
      if (name !== node && (known?.update === update || (name === subject && name === source)))
        knowers.set(name, { ...origin, node: name, source: "" });
    }
    return { origin, knowers, audience, lastAt: at };
  }

  /**
   * Makes a node's first report the origin of an update that it sent while it reported nothing.
   *
   * @param {Update} update
   */
  #creditAuthor(update) {
    const { origin, knowers } = update;
    const own = this.members.get(origin.source ?? "")?.own;
    if (!own?.routine || own.update !== origin.update) return;
    const isNew = [...knowers.values()].every(({ node, source }) => source || node === own.node);
    if (!isNew || Math.abs(own.at - origin.at) > FIRST_REPORT_S) return;
    update.origin = { ...own, routine: false, t: origin.t, at: origin.at };
    this.log = this.log.map((each) => (each === origin ? update.origin : each));
    this.headline = update.origin;
  }
}

/** @param {Event} event */
const isRemark = ({ kind, node, update }) => kind === "note" && Boolean(node) && !update;

/**
 * @param {Event} event
 * @param {Event | null} headline
 */
function replaces(event, headline) {
  const { kind, at, state } = event;
  if (!headline || at - headline.at > HEADLINE_KEPT_S) return true;
  const isMinor = isRemark(event) || kind === "route" || (kind === "status" && state === "up");
  return !isMinor || !(headline.update || headline.kind === "belief");
}

function store(table, key, event) {
  if (event) table.set(key, event);
  else table.delete(key);
}
