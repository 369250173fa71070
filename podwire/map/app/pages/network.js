// The live map of the network: records what the server sends, and performs actions.

import { ALL } from "../api/kinds.js";
import { MapStream } from "../api/map.js";
import { prepareSaving, save } from "../api/save.js";
import { History } from "../model/history.js";
import { announcement, protocolQuery, sizeOf, streamQuery } from "../model/map.js";
import { withoutCauses } from "../model/protocol/symptoms.js";
import { h, setText } from "../view/elements.js";
import { chosenNamespace, currentRoute } from "../view/links.js";
import { MapView } from "../view/network/map-view.js";
import { outcomeView } from "../view/network/outcome.js";
import { PacketsPanel } from "../view/packets/panel.js";
import { probePanel } from "../view/probe.js";
import { capturing, player, probing, recorder } from "../work.js";

const NOT_FOUND = 404;
// A line that seems to have been under way for longer than this shows that a clock was set.
const MAX_LATENCY_S = 2;
// While a pane is being resized, its picture is laid out again only in a pause of this length.
const RESIZE_PAUSE_MS = 80;
// In such a window, network.css puts the side panel below the picture, which may have any height.
const STACKED = matchMedia("(max-width: 56rem), (max-height: 26rem)");
const UNLIMITED_HEIGHT = 1000;

export const network = (path, signal) => (path.length ? undefined : new MapPage(signal).element);

export class MapPage {
  /** @type {import("../model/map.js").Frame | null} The newest frame. */
  #frame = null;
  /** @type {import("../model/protocol/events.js").Line | null} The newest line of events. */
  #line = null;
  /** @type {{since: Date, message: string} | null} Set while the frame is not current. */
  #interruption = { since: new Date(), message: "" };
  #protocolError = "";
  #isActing = false;
  // How far the server's clock is ahead of the browser's.
  #clockOffsetS = -Infinity;
  // The picture's area, once it is measured.
  #size = "";
  #fitsPane;
  #hidesCauses;

  #outcome = outcomeView();
  #announcer = h("p", { class: "unseen", id: "announcer", "aria-live": "polite" });
  #probe;
  #packets;
  #view;
  #frames;
  #events;

  /**
   * @param {AbortSignal} signal
   * @param {object} [options]
   * @param {boolean} [options.fitsPane] Whether the picture is laid out for its area.
   * @param {boolean} [options.hidesCauses] Whether only symptoms are shown, until the user asks.
   */
  constructor(signal, { fitsPane = false, hidesCauses = false } = {}) {
    this.#fitsPane = fitsPane;
    this.#hidesCauses = hidesCauses;
    // A selection would dim the probe's path, which only the picture of the cluster shows.
    const show = (changes) =>
      this.#view.change(changes.probe ? { ...changes, selected: "", view: "" } : changes);
    this.#probe = probePanel({ work: probing, signal, show });
    this.#packets = new PacketsPanel(capturing, signal, (at) => this.#view.change({ at }));
    this.#view = new MapView(player, signal, {
      probe: this.#probe,
      packets: this.#packets,
      outcome: this.#outcome.element,
      health: () => this.#health(),
      actor: () => (this.#interruption || this.#isActing ? null : (action) => this.#act(action)),
      follow: () => this.#follow(),
      advance: () => this.#interruption || recorder.advance(Date.now() / 1000 + this.#clockOffsetS),
      save: () => this.#save(),
      showCauses: () => this.#showCauses(),
    });
    this.element = this.#view.element;
    this.element.append(this.#announcer);
    this.#frames = new MapStream(
      signal,
      (frame) => this.#receiveFrame(frame),
      (error) => this.#interrupt(error),
    );
    this.#events = new MapStream(
      signal,
      (line) => this.#receiveLine(line),
      (error) => {
        this.#protocolError = error?.message ?? "";
        recorder.interruptEvents();
      },
    );
    signal.addEventListener("abort", () => {
      recorder.interruptFrames();
      recorder.interruptEvents();
    });
    this.#followSize(signal);
    // The recording continues even if the last page was left paused.
    this.#follow();
    this.#view.draw();
  }

  /** @param {AbortSignal} signal */
  #followSize(signal) {
    const area = /** @type {HTMLElement} */ (this.element.querySelector(".picture"));
    let timer = 0;
    const measure = () => {
      // The height includes a scroll bar, which would otherwise change the next measurement.
      const height = STACKED.matches && !this.#fitsPane ? UNLIMITED_HEIGHT : area.offsetHeight;
      this.#size = sizeOf(area.clientWidth, height) || this.#size;
      this.#view.change({});
    };
    const resizes = new ResizeObserver(() => {
      clearTimeout(timer);
      timer = setTimeout(measure, this.#size ? RESIZE_PAUSE_MS : 0);
    });
    resizes.observe(area);
    signal.addEventListener("abort", () => resizes.disconnect());
  }

  #follow() {
    const { query } = currentRoute();
    const namespace = chosenNamespace();
    // The list of packets takes half of the window, for which the picture is otherwise laid out.
    const size = this.#fitsPane || STACKED.matches || query.tab === "packets" ? this.#size : "";
    const ofPage = { size, causes: this.#hidesCauses ? "hidden" : "" };
    this.#frames.show(streamQuery(query, namespace === ALL ? "" : namespace, ofPage));
    if (!this.#frame?.protocol) return;
    // Without messages, there is too little to replay to justify recording in the background.
    if (this.#frame.is_passive && query.view !== "protocol") return;
    const { ring } = recorder.history.stateAt(player.time);
    const wanted = protocolQuery(query, this.#frame, ring);
    if (wanted || !this.#events.isShowing) this.#events.show(wanted || "protocol=");
  }

  #showCauses() {
    this.#hidesCauses = false;
    // The injected faults are only in a stream's first line.
    this.#events.reopen();
    player.goLive();
    this.#view.openTab(currentRoute().query.tab || "status");
  }

  async #act(action) {
    this.#isActing = true;
    // The action's effects appear on the view's first tab.
    this.#view.openTab("");
    await this.#outcome.perform(action);
    this.#isActing = false;
    this.#view.draw();
  }

  async #save() {
    const history = History.from(player.history);
    const { view = "", selected = "" } = currentRoute().query;
    // The live ring lags behind the panels, whose newest findings the file must open with.
    const time = player.isLive ? history.end : player.time;
    const end = new Date(history.end * 1000).toISOString().slice(0, 19).replace(/[-:]/g, "");
    const name = `podwire-${history.frameAt(history.end).frame?.cluster}-${end}Z.html`;
    try {
      if (!history.frames.length) throw new Error("Nothing has been recorded yet.");
      await save(name, { history, time, query: { view, selected } });
    } catch (error) {
      this.#view.warn(`The history was not saved. ${error.message}`);
    }
  }

  #setClock(now) {
    const offset = now - Date.now() / 1000;
    if (offset > this.#clockOffsetS || offset < this.#clockOffsetS - MAX_LATENCY_S)
      this.#clockOffsetS = offset;
  }

  /** @param {import("../model/map.js").Frame} frame */
  #receiveFrame(frame) {
    const news = announcement(this.#frame?.findings ?? [], frame.findings);
    if (news) setText(this.#announcer, news);
    // After a silence, the stream repeats its last frame.
    const isRepeated = frame === this.#frame;
    if (!isRepeated) this.#setClock(frame.now);
    const isFirst = !this.#frame;
    // If this fails, saving tries again and reports the error.
    if (isFirst) prepareSaving().catch(() => {});
    recorder.addFrame(
      isRepeated ? { ...frame, now: Date.now() / 1000 + this.#clockOffsetS } : frame,
    );
    this.#frame = frame;
    this.#interruption = null;
    this.#probe.update(frame);
    this.#outcome.update(frame.faults);
    // Only a frame tells whether there is a protocol to record.
    if (isFirst) this.#follow();
    this.#view.change({});
  }

  /** @param {import("../model/protocol/events.js").Line} line */
  #receiveLine(line) {
    if (line === this.#line) return;
    this.#line = line;
    this.#protocolError = "";
    this.#setClock(line.now);
    recorder.addLine(this.#hidesCauses ? withoutCauses(line) : line);
  }

  /** @param {import("../api/client.js").ApiError | null} error */
  #interrupt(error) {
    if (error?.code === NOT_FOUND && currentRoute().query.probe) {
      // The server keeps only its recent probes.
      this.#view.change({ probe: "", step: "" });
      this.#follow();
      return;
    }
    const message = error?.message ?? "";
    this.#interruption = { since: this.#interruption?.since ?? new Date(), message };
    recorder.interruptFrames();
    this.#view.draw();
  }

  /** @returns {{connection: import("../view/network/toolbar.js").Connection, warning: string}} */
  #health() {
    const retrying = (message, more) => `${message.replace(/\.?$/, ".")} ${more}Retrying…`;
    if (this.#interruption) {
      const { since, message } = this.#interruption;
      const age = this.#frame ? `The map shows the state at ${since.toLocaleTimeString()}. ` : "";
      if (!message) return { connection: "connecting", warning: "" };
      return { connection: "lost", warning: retrying(message, age) };
    }
    if (this.#protocolError && player.view === "protocol")
      return { connection: "lost", warning: retrying(this.#protocolError, "") };
    const warning = this.#frame?.stale ?? "";
    return { connection: warning ? "stale" : "live", warning };
  }
}
