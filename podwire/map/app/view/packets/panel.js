// The Packets tab, which captures at one interface until Stop, whatever else the page shows.

import { MapStream } from "../../api/map.js";
import { download } from "../../api/save.js";
import { Capture } from "../../model/packets.js";
import { h, setText } from "../elements.js";
import { patch, tree } from "../patch.js";
import { packetView } from "./layers.js";
import { packetList } from "./list.js";

/** @typedef {import("../../model/map.js").CapturePoint} CapturePoint */

const HINT =
  "Select a cable, a tunnel, a machine, an interface or a pod to capture its packets. " +
  "For a link, select one machine and Shift+click the other.";
const FILTER_HELP =
  "Lists the packets that have all words: protocols, names, addresses, ports or text. " +
  "A word after - excludes, as -routine does for probes and keepalives.";

const counted = (count, noun) => `${count} ${noun}${count === 1 ? "" : "s"}`;
const button = (id, text, onclick) => h("button", { type: "button", id, onclick }, text);
const option = (value, text) => tree("option", { value, "data-key": value }, text);

export class PacketsPanel {
  #capture = new Capture();
  /** @type {CapturePoint | undefined} */
  #point;
  /** @type {CapturePoint[]} The interfaces of the element at which the capture began. */
  #choices = [];
  // The key of that element.
  #owner = "";
  // The URL's newest selection and interface.
  #wanted = "";
  /** @type {import("../../model/packets.js").Listed | null} */
  #opened = null;
  /** @type {import("../../model/packets.js").Line | null} The newest line of the open stream. */
  #line = null;
  #problem = "";
  #isOpen = false;
  #isStopped = false;

  #points = h("select", { id: "capture-point", "aria-label": "Interface" });
  #filter = h("input", {
    id: "packet-filter",
    type: "search",
    placeholder: "Filter, such as bgp -keepalive",
    title: FILTER_HELP,
    spellcheck: "false",
    autocomplete: "off",
    "aria-label": "Filter",
  });
  #move = h("button", { type: "button", id: "move-capture", hidden: true });
  #stop = button("stop-capture", "Stop", () => this.#toggle());
  #save = button("save-packets", "Save pcapng", () => this.#download());
  #state = h("span", { id: "capture-state", role: "status" });
  #counts = h("span", { class: "soft" });
  #wireshark = h("p", { class: "wireshark-options soft" });
  #list = packetList((packet) => this.#open(packet));
  #packet = h("div", { class: "opened-packet" });
  #hint = h("p", { class: "soft empty" }, HINT);
  #content;
  #stream;

  /**
   * @param {AbortSignal} signal
   * @param {(name: string) => void} onChoose Receives the name of another capture point.
   */
  constructor(signal, onChoose) {
    const onError = (error) => this.#receive({ problem: error.message });
    // The user may switch to a terminal, to cause the traffic.
    const options = { runsWhileHidden: true };
    this.#stream = new MapStream(signal, (line) => this.#receive(line), onError, options);
    this.#points.onchange = () => {
      const name = this.#points.value;
      const chosen = this.#choices.find((point) => point.name === name);
      if (chosen) this.#begin(chosen);
      onChoose(name);
    };
    this.#filter.oninput = () => {
      this.#capture.setFilter(this.#filter.value);
      this.#draw();
    };
    const clear = button("clear-packets", "Clear", () => {
      this.#capture.clear();
      this.#open(null);
    });
    const controls = [this.#points, this.#filter, this.#stop, clear, this.#save];
    this.#content = h(
      "div",
      { class: "capture", hidden: true },
      h("div", { class: "capture-controls" }, controls),
      this.#move,
      this.#list.element,
      this.#packet,
      h("p", { class: "capture-status" }, this.#state, this.#counts),
      this.#wireshark,
    );
    this.element = h("div", { class: "packets-tab" }, this.#hint, this.#content);
  }

  /**
   * Begins the first capture at the URL's selection and interface. A later selection is only
   * offered while the capture runs, because the map's actions need one too.
   *
   * @param {Record<string, string>} query
   * @param {import("../../model/map.js").Frame["details"]} details Those of the newest frame.
   */
  update({ tab, selected = "", at = "" }, details) {
    const wasOpen = this.#isOpen;
    this.#isOpen = tab === "packets";
    const selection = details?.key === selected ? details : null;
    const points = selection?.capture_points ?? [];
    if (points.length) this.#followSelection(selected, at, points);
    else this.#move.hidden = true;
    const hasNoInterface = selection && !points.length;
    const reason = hasNoInterface ? `${selection.title} has no interface to capture at. ` : "";
    setText(this.#hint, reason + HINT);
    this.#hint.hidden = Boolean(this.#point);
    this.#content.hidden = !this.#point;
    if (this.#isOpen && !wasOpen) this.#draw();
  }

  /** @param {CapturePoint[]} points Those of the selection. */
  #followSelection(selected, at, points) {
    const named = points.find(({ name }) => name === at);
    const point = named ?? points[0];
    const moveHere = () => {
      this.#owner = selected;
      this.#move.hidden = true;
      this.#begin(point);
      this.#showChoices(points);
    };
    const isNew = `${selected} ${at}` !== this.#wanted;
    this.#wanted = `${selected} ${at}`;
    if (this.#isOpen && (!this.#point || (this.#isStopped && isNew))) moveHere();
    const isOwner = selected === this.#owner;
    if (isOwner) this.#showChoices(points);
    this.#move.hidden = point.query === this.#point?.query || (isOwner && !named);
    this.#move.onclick = moveHere;
    setText(this.#move, `Start a new capture at ${point.label}`);
  }

  /** @param {CapturePoint[]} points */
  #showChoices(points) {
    const current = this.#point;
    if (!current) return;
    // A machine that is down lists fewer interfaces, which must not end a capture.
    const isListed = points.some(({ name }) => name === current.name);
    this.#choices = isListed ? points : [...points, current];
    patch(this.#points, ...this.#choices.map(({ name, label }) => option(name, label)));
    if (this.#points.value !== current.name) this.#points.value = current.name;
  }

  /** @param {CapturePoint} point */
  #begin(point) {
    if (point.query === this.#point?.query) return;
    this.#point = point;
    this.#capture.clear();
    this.#isStopped = false;
    this.#open(null);
    this.#connect();
  }

  #connect() {
    const query = !this.#isStopped && this.#point?.query;
    if (!this.#stream.show(query || "")) return;
    this.#line = null;
    this.#problem = "";
    this.#draw();
  }

  #toggle() {
    this.#isStopped = !this.#isStopped;
    this.#connect();
  }

  /** @param {import("../../model/packets.js").Line} line */
  #receive(line) {
    this.#problem = line.problem ?? "";
    // After a silence, the stream repeats its last line.
    if (!line.problem && line !== this.#line) {
      this.#line = line;
      this.#capture.add(line);
    }
    this.#draw();
  }

  /** @param {import("../../model/packets.js").Listed | null} packet */
  #open(packet) {
    const close = () => {
      this.#open(null);
      this.#list.element.focus();
    };
    this.#opened = packet;
    this.#packet.replaceChildren(...(packet ? packetView(packet, close) : []));
    this.#draw();
  }

  #download() {
    download(`${this.#point?.name.replace(/[^\w.-]+/g, "-")}.pcapng`, this.#capture.toFile());
  }

  /** @returns {[text: string, tone: string]} */
  get #status() {
    if (this.#isStopped) return ["Stopped", ""];
    if (this.#problem) return [this.#problem, "bad"];
    return this.#line ? ["Capturing", "good"] : ["Starting", "busy"];
  }

  #draw() {
    // The style sheet marks the tab's title with it.
    this.element.dataset.capture = this.#stream.isShowing ? this.#status[1] : "";
    if (!this.#isOpen) return;
    const { listed, packets, skipped, discarded, gaps, start } = this.#capture;
    const filter = this.#filter.value.trim();
    this.#list.element.classList.toggle("filtered", packets.length > 0);
    const options = this.#capture.wiresharkOptions;
    this.#wireshark.hidden = !options;
    patch(this.#wireshark, "Wireshark and tshark decode the file with ", tree("code", {}, options));
    this.#list.update(listed, start, this.#opened);
    this.#save.disabled = !listed.length;
    setText(this.#stop, this.#isStopped ? "Resume" : "Stop");
    const [text, tone] = this.#status;
    setText(this.#state, text);
    this.#state.className = `state ${tone}`;
    const total = counted(packets.length, "packet");
    const counts = [
      filter ? `${listed.length} of ${total}` : total,
      discarded && `${discarded} discarded`,
      skipped && `${skipped} skipped (too fast)`,
      gaps && counted(gaps, "interruption"),
    ];
    setText(this.#counts, counts.filter(Boolean).join(" · "));
  }
}
