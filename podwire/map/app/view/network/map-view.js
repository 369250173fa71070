// Shows one moment of a history: the toolbar, the picture, the timeline and the side panel.
// The live page and a saved replay both consist of this view. The URL holds what it shows.

import {
  LAYERS,
  findingCount,
  hidesCauses,
  layersOf,
  linkKey,
  nameOf,
  toggledLayers,
} from "../../model/map.js";
import { h, isShortcut, setText } from "../elements.js";
import { changeQuery, currentRoute } from "../links.js";
import { keyOfLine } from "../packets/lines.js";
import { patch } from "../patch.js";
import { protocolView } from "../protocol/stage.js";
import { flowsTab } from "./flows.js";
import { causesCover } from "./parts.js";
import { sceneView } from "./scene.js";
import { detailsTab } from "./selection.js";
import { statusTab } from "./status.js";
import { tabsView } from "./tabs.js";
import { timelineView } from "./timeline.js";
import { toolbarView } from "./toolbar.js";
import { zoomButton } from "./zoom.js";

/**
 * @typedef {object} Cluster The connection to a running cluster, which a saved replay lacks.
 * @property {ReturnType<typeof import("../probe.js").probePanel>} probe
 * @property {{element: HTMLElement, update: Function}} packets
 * @property {HTMLElement} outcome
 * @property {() => {connection: import("./toolbar.js").Connection, warning: string}} health
 * @property {() => ((action: import("../../model/map.js").Action) => void) | null} actor
 * @property {() => void} follow Requests the frames of the URL's view.
 * @property {() => void} advance Extends the history to the present.
 * @property {() => void} save
 * @property {() => void} showCauses
 */

// The intervals between drawings of the ring, and of everything else.
const ANIMATION_MS = 33;
const PANELS_MS = 250;
// Without the ring or a replay, a drawing waits for a clock to change, but at most this long.
const MAX_UNDRAWN_MS = 2000;
const NOTICE_MS = 8000;
const REDUCED_MOTION = matchMedia("(prefers-reduced-motion: reduce)");

export class MapView {
  #toolbar = toolbarView((layer) => this.#toggle(layer));
  #scene = sceneView((key, event) => this.#choose(key, event));
  #protocol = protocolView({
    onChoose: (key, event) => this.#choose(key, event),
    onSeek: (time) => this.seek(time),
  });
  #zoom = zoomButton();
  #warning = h("p", { class: "map-warning", role: "alert" });
  #status = h("div");
  #flows = h("div");
  #details = h("div");
  #probeCover = h("div");
  /** @type {import("../../model/map.js").Frame | null} The frame in the picture. */
  #drawn = null;
  // The selected machine, after “Select a link” and until the other end is chosen.
  #linkStart = "";
  #drawnAtMs = 0;
  #drawnSeconds = "";
  #notice = { text: "", untilMs: 0 };
  #tickedAtMs = 0;
  #ticks = { timer: 0, intervalMs: 0 };
  #signal;
  #player;
  #cluster;
  #timeline;
  #tabs;

  /**
   * @param {import("../../model/player.js").Player} player
   * @param {AbortSignal} signal
   * @param {Cluster | null} cluster
   */
  constructor(player, signal, cluster) {
    this.#signal = signal;
    this.#player = player;
    this.#cluster = cluster;
    this.#timeline = timelineView(player, {
      onMove: () => this.change({}),
      onView: (view) => this.#switchTo(view),
      onSave: cluster?.save,
    });
    const probe = cluster && h("div", {}, this.#probeCover, cluster.probe.element);
    const packets = cluster?.packets.element;
    this.#tabs = tabsView(
      [
        { name: "events", title: "Events", content: this.#protocol.narration },
        { name: "status", title: "Status", content: this.#status },
        { name: "flows", title: "Flows", content: this.#flows },
        { name: "details", title: "Details", content: this.#details },
        ...(probe ? [{ name: "probe", title: "Probe", content: probe }] : []),
        ...(packets ? [{ name: "packets", title: "Packets", content: packets }] : []),
      ],
      (tab) => this.change({ tab }),
    );
    const pictures = [this.#scene.element, this.#scene.legend, this.#protocol.element];
    this.#toolbar.element.append(this.#zoom.element);
    this.element = h(
      "section",
      { class: "network" },
      this.#toolbar.element,
      h("div", { class: "stage" }, this.#warning, pictures, this.#timeline.element),
      h("aside", { class: "side" }, this.#tabs.list, this.#tabs.panels, cluster?.outcome),
    );
    addEventListener("keydown", (event) => this.#press(event), { signal });
    signal.addEventListener("abort", () => clearInterval(this.#ticks.timer));
    const resizes = new ResizeObserver(() => {
      this.#drawRing();
      // The button can resize the panes, which an observer must not do.
      requestAnimationFrame(() => this.#updateZoom());
    });
    resizes.observe(this.#scene.element);
    resizes.observe(this.#protocol.element);
    signal.addEventListener("abort", () => resizes.disconnect());
  }

  /** Changes the URL's query, and shows the result. */
  change(changes) {
    if (Object.keys(changes).length) changeQuery(changes);
    // What is selected in the past must not change what is recorded in the present.
    if (this.#player.isLive) this.#cluster?.follow();
    this.draw();
  }

  /** Pauses at a time of the history. */
  seek(time) {
    this.#player.seek(time);
    this.draw();
  }

  /** Shows a message above the picture for a few seconds. */
  warn(text) {
    this.#notice = { text, untilMs: performance.now() + NOTICE_MS };
    this.draw();
  }

  /** Opens a tab of the side panel, and moves the focus there. */
  openTab(tab) {
    this.change({ tab });
    this.#tabs.focus(tab);
  }

  #switchTo(view) {
    const { tab } = currentRoute().query;
    const isDefault = ["events", "status"].includes(tab);
    this.change({ view: view === "protocol" ? view : "", tab: isDefault ? "" : tab });
  }

  #toggle(layer) {
    if (this.#player.isLive && this.#player.view === "cluster")
      this.change({ layers: toggledLayers(currentRoute().query, layer) });
  }

  /** Handles a click or Enter on the picture or the ring. */
  #choose(key, event) {
    const { type, shiftKey, target } = event;
    const { opened, selected = "", tab } = currentRoute().query;
    const { isLive, view } = this.#player;
    if (tab === "packets" && type === "click") key ||= keyOfLine(event);
    const chosen = ((shiftKey || this.#isLinking) && linkKey(selected, key)) || key;
    const opensGroup = key.startsWith("group/") && isLive;
    // The other end may be inside the group.
    if (!opensGroup) this.#linkStart = "";
    if (opensGroup) this.change({ opened: key === opened ? "" : key });
    else if (!key) this.change({ selected: "", tab: tab === "details" ? "" : tab });
    else if (tab === "probe" && this.#cluster) this.#cluster.probe.pick(key);
    else if (tab === "packets" && this.#cluster) {
      const device = target.closest("[data-interface]")?.dataset.interface;
      // The interfaces of a new selection come with the next frame.
      this.#player.goLive();
      this.change({ selected: chosen, at: device ? `${nameOf(key)} ${device}` : "" });
    } else if (view === "protocol") this.change({ selected: chosen === selected ? "" : chosen });
    else {
      this.change({ selected: chosen, tab: "details" });
      // The focus stays among the neighbors, until a second Enter asks for the details.
      if (type === "keydown" && chosen === selected) this.#tabs.focus("details");
    }
  }

  get #isLinking() {
    return this.#linkStart === currentRoute().query.selected;
  }

  #toggleLinking() {
    this.#linkStart = this.#isLinking ? "" : currentRoute().query.selected;
    this.draw();
    if (!this.#linkStart) return;
    this.#focusOn(this.#linkStart);
    // On a phone, the picture is above the panel, and the menu covers the top of the window.
    document.activeElement?.scrollIntoView({ block: "center" });
  }

  /** Moves the focus into the picture; for a link, which may have no line, to its first machine. */
  #focusOn(key) {
    const [kind, first] = key.split("/");
    const picture = this.#player.view === "protocol" ? this.#protocol : this.#scene;
    picture.focus(kind === "link" ? `machine/${first}` : key);
  }

  #press(event) {
    if (!isShortcut(event)) return;
    const key = event.key.toLowerCase();
    const isRing = this.#player.view === "protocol";
    const layer = LAYERS[Number(key) - 1];
    if (layer) this.#toggle(layer.name);
    if (key === "v" && this.#drawn?.protocol) this.#switchTo(isRing ? "cluster" : "protocol");
    this.#timeline.shortcuts[key]?.(event);
    if (key !== "escape") return;
    const { selected } = currentRoute().query;
    if (selected) {
      this.#choose("", event);
      this.#focusOn(selected);
    } else this.change({ opened: "" });
  }

  get #isAnimated() {
    const { isLive, isPlaying, view } = this.#player;
    return isPlaying || (isLive && view === "protocol");
  }

  /** The whole seconds of all clocks and countdowns. */
  get #seconds() {
    const { time, age } = this.#player;
    const countdowns = (this.#drawn?.timers ?? []).map(({ expires_at }) => expires_at - time);
    return [Math.floor(time), ...[age, ...countdowns].map(Math.ceil)].join();
  }

  #scheduleTicks() {
    const intervalMs = this.#isAnimated ? ANIMATION_MS : PANELS_MS;
    if (intervalMs === this.#ticks.intervalMs || this.#signal.aborted) return;
    clearInterval(this.#ticks.timer);
    this.#ticks = { timer: setInterval(() => this.#tick(), intervalMs), intervalMs };
    this.#tickedAtMs = performance.now();
  }

  #tick() {
    const nowMs = performance.now();
    const { isPlaying } = this.#player;
    this.#cluster?.advance();
    this.#player.tick((nowMs - this.#tickedAtMs) / 1000);
    this.#tickedAtMs = nowMs;
    if (document.hidden) return;
    const undrawnMs = nowMs - this.#drawnAtMs;
    if (isPlaying && !this.#player.isPlaying) this.change({});
    else if (!this.#isAnimated) {
      const isDue = this.#seconds !== this.#drawnSeconds || undrawnMs >= MAX_UNDRAWN_MS;
      if (isDue && this.#cluster) this.draw();
    } else if (undrawnMs >= PANELS_MS) this.draw();
    else if (!REDUCED_MOTION.matches) this.#drawRing();
  }

  #drawRing(withText = false) {
    if (this.#player.view !== "protocol") return;
    const selected = currentRoute().query.selected ?? "";
    this.#protocol.update(this.#player, { selected, isStill: REDUCED_MOTION.matches, withText });
  }

  #updateZoom() {
    this.#zoom.update(this.#player.view === "protocol" ? this.#protocol.area : this.#scene.element);
  }

  /** @returns {{connection: import("./toolbar.js").Connection, warning: string}} */
  #health(frame, isCurrent) {
    const { isLive, isPlaying } = this.#player;
    if (isLive && this.#cluster) return this.#cluster.health();
    const gap = "Nothing was recorded at this time: the page was hidden or had no connection.";
    const warning = isCurrent ? (frame?.stale ?? "") : gap;
    return { connection: isPlaying ? "replay" : "paused", warning };
  }

  /** Draws everything for the player's position. */
  draw() {
    this.#drawnAtMs = performance.now();
    const player = this.#player;
    const { query } = currentRoute();
    const { frame, isCurrent } = player.history.frameAt(player.isLive ? Infinity : player.time);
    const isRing = query.view === "protocol" && Boolean(frame?.protocol);
    player.view = isRing ? "protocol" : "cluster";
    this.#scheduleTicks();
    const { connection, warning } = this.#health(frame, isCurrent);
    Object.assign(this.element.dataset, { connection, view: player.view, tab: query.tab ?? "" });
    setText(this.#warning, this.#drawnAtMs < this.#notice.untilMs ? this.#notice.text : warning);
    const age = player.isRecording && !player.isLive ? player.age : null;
    this.#toolbar.update(frame, connection, age, player.isLive && !isRing ? layersOf(query) : null);
    this.#tabs.offer("events", isRing);
    this.#tabs.show(query.tab);
    this.#timeline.update(Boolean(frame?.protocol));
    this.#cluster?.probe.setLive(player.isLive);
    this.#cluster?.packets.update(query, player.history.frameAt(Infinity).frame?.details);
    if (!frame) return;
    if (frame !== this.#drawn) this.#scene.update(frame);
    this.#drawn = frame;
    this.#drawnSeconds = this.#seconds;
    this.#drawRing(true);
    this.#updateZoom();
    this.#drawPanels(frame, query);
  }

  /** @param {import("../../model/map.js").Frame} frame */
  #drawPanels(frame, query) {
    const { isLive, time } = this.#player;
    /** @type {import("./parts.js").Controls} */
    const controls = {
      selected: query.selected ?? "",
      select: (selected) => this.change({ selected }),
      isLinking: this.#isLinking,
      toggleLinking: () => this.#toggleLinking(),
      moment: isLive ? "live" : this.#cluster ? "past" : "saved",
      act: (isLive && this.#cluster?.actor()) || null,
      probe: (role, key) => {
        this.openTab("probe");
        this.#cluster?.probe.choose(role, key);
      },
      showCauses: this.#cluster?.showCauses,
    };
    const filter = (onlyDrops) => this.change({ flows: onlyDrops ? "drops" : "" });
    this.#tabs.count("status", findingCount(frame));
    patch(this.#status, ...statusTab(frame, controls, time));
    patch(this.#flows, ...flowsTab(frame, controls, query.flows === "drops", filter));
    patch(this.#details, ...detailsTab(frame, controls));
    const isCovered = hidesCauses(frame);
    patch(this.#probeCover, isCovered && causesCover("A probe reports why it fails.", controls));
    if (this.#cluster) this.#cluster.probe.element.hidden = isCovered;
  }
}
