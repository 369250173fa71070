// The live map of the network, with its toolbar and side panel. The URL holds the view.

import { ALL } from "../api/kinds.js";
import { MapStream } from "../api/map.js";
import {
  LAYERS,
  announcement,
  layersOf,
  linkKey,
  streamQuery,
  toggledLayers,
} from "../model/map.js";
import { h, isShortcut, setText } from "../view/elements.js";
import { changeQuery, chosenNamespace, currentRoute } from "../view/links.js";
import { flowsTab } from "../view/network/flows.js";
import { outcomeView } from "../view/network/outcome.js";
import { sceneView } from "../view/network/scene.js";
import { detailsTab } from "../view/network/selection.js";
import { statusTab } from "../view/network/status.js";
import { tabsView } from "../view/network/tabs.js";
import { toolbarView } from "../view/network/toolbar.js";
import { patch } from "../view/patch.js";
import { probePanel } from "../view/probe.js";

const COUNTDOWN_MS = 500;
const NOT_FOUND = 404;

export const network = (path, signal) => (path.length ? undefined : new MapPage(signal).element);

class MapPage {
  /** @type {import("../model/map.js").Frame | null} */
  #frame = null;
  /** @type {{since: Date, message: string} | null} Set while the frame is not current. */
  #interruption = { since: new Date(), message: "" };
  #isActing = false;
  // How far the server's clock is ahead of the browser's.
  #clockOffsetS = 0;

  #toolbar = toolbarView((layer) => this.#toggle(layer));
  #scene = sceneView((key, event) => this.#choose(key, event));
  #outcome = outcomeView();
  #warning = h("p", { class: "map-warning", role: "alert" });
  #announcer = h("p", { class: "unseen", id: "announcer", "aria-live": "polite" });
  #status = h("div");
  #flows = h("div");
  #details = h("div");
  #probe;
  #tabs;
  #stream;

  /** @param {AbortSignal} signal */
  constructor(signal) {
    this.#probe = probePanel({ signal, show: (changes) => this.#change(changes) });
    this.#tabs = tabsView(
      [
        { name: "status", title: "Status", content: this.#status },
        { name: "flows", title: "Flows", content: this.#flows },
        { name: "details", title: "Details", content: this.#details },
        { name: "probe", title: "Probe", content: this.#probe.element },
      ],
      (tab) => this.#change({ tab }),
    );
    const { element: picture, legend } = this.#scene;
    this.element = h(
      "section",
      { class: "network" },
      this.#toolbar.element,
      h("div", { class: "stage" }, this.#warning, picture, legend),
      h("aside", { class: "side" }, this.#tabs.list, this.#tabs.panels, this.#outcome.element),
      this.#announcer,
    );
    this.#stream = new MapStream(
      signal,
      (frame) => this.#receive(frame),
      (error) => this.#interrupt(error),
    );
    addEventListener("keydown", (event) => this.#press(event), { signal });
    const ticks = setInterval(() => this.#frame?.timers.length && this.#draw(), COUNTDOWN_MS);
    signal.addEventListener("abort", () => clearInterval(ticks));
    this.#change({});
  }

  #change(changes) {
    changeQuery(changes);
    const namespace = chosenNamespace();
    this.#stream.show(streamQuery(currentRoute().query, namespace === ALL ? "" : namespace));
    this.#draw();
  }

  #toggle(layer) {
    this.#change({ layers: toggledLayers(currentRoute().query, layer) });
  }

  /** Handles a click or Enter on the picture. */
  #choose(key, { type, shiftKey }) {
    const { opened, selected = "", tab } = currentRoute().query;
    if (key.startsWith("group/")) this.#change({ opened: key === opened ? "" : key });
    else if (!key) this.#change({ selected: "", tab: tab === "details" ? "" : tab });
    else {
      this.#change({ selected: (shiftKey && linkKey(selected, key)) || key, tab: "details" });
      if (type === "keydown") this.#tabs.focus("details");
    }
  }

  #press(event) {
    if (!isShortcut(event)) return;
    const layer = LAYERS[Number(event.key) - 1];
    if (layer) this.#toggle(layer.name);
    if (event.key !== "Escape") return;
    const { selected } = currentRoute().query;
    if (selected) {
      this.#choose("", event);
      this.#scene.focus(selected);
    } else this.#change({ opened: "" });
  }

  async #act(action) {
    this.#isActing = true;
    // The action's effects appear on the Status tab.
    this.#change({ tab: "" });
    this.#tabs.focus("status");
    await this.#outcome.perform(action);
    this.#isActing = false;
    this.#draw();
  }

  /** @param {import("../model/map.js").Frame} frame */
  #receive(frame) {
    const news = announcement(this.#frame?.findings ?? [], frame.findings);
    if (news) setText(this.#announcer, news);
    if (frame !== this.#frame) this.#clockOffsetS = frame.now - Date.now() / 1000;
    this.#frame = frame;
    this.#interruption = null;
    this.#scene.update(frame);
    this.#probe.update(frame);
    this.#draw();
  }

  /** @param {import("../api/client.js").ApiError | null} error */
  #interrupt(error) {
    if (error?.code === NOT_FOUND && currentRoute().query.probe) {
      // The server keeps only its recent probes.
      this.#change({ probe: "", step: "" });
      return;
    }
    const message = error?.message ?? "";
    this.#interruption = { since: this.#interruption?.since ?? new Date(), message };
    this.#draw();
  }

  #draw() {
    const { query } = currentRoute();
    const [frame, interruption] = [this.#frame, this.#interruption];
    /** @type {"connecting" | "live" | "stale" | "lost"} */
    let connection = frame?.stale ? "stale" : "live";
    let warning = frame?.stale ?? "";
    if (interruption) {
      const { since, message } = interruption;
      const age = frame ? `The map shows the state at ${since.toLocaleTimeString()}. ` : "";
      connection = message ? "lost" : "connecting";
      warning = message && `${message.replace(/\.?$/, ".")} ${age}Retrying…`;
    }
    this.element.dataset.connection = connection;
    setText(this.#warning, warning);
    this.#toolbar.update(frame, connection, layersOf(query));
    this.#tabs.show(query.tab);
    if (!frame) return;

    /** @type {import("../view/network/parts.js").Controls} */
    const controls = {
      selected: query.selected ?? "",
      select: (selected) => this.#change({ selected }),
      act: interruption || this.#isActing ? null : (action) => this.#act(action),
      probe: (role, key) => {
        this.#change({ tab: "probe" });
        this.#tabs.focus("probe");
        this.#probe.choose(role, key);
      },
    };
    const now = (interruption?.since.getTime() ?? Date.now()) / 1000 + this.#clockOffsetS;
    const filter = (onlyDrops) => this.#change({ flows: onlyDrops ? "drops" : "" });
    this.#tabs.count("status", frame.findings.length);
    patch(this.#status, ...statusTab(frame, controls, now));
    patch(this.#flows, ...flowsTab(frame, controls, query.flows === "drops", filter));
    patch(this.#details, ...detailsTab(frame, controls));
  }
}
