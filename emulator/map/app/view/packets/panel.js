// The Packets tab, which captures at an interface of the selection for as long as it is open.

import { MapStream } from "../../api/map.js";
import { download } from "../../api/save.js";
import { Capture } from "../../model/packets.js";
import { h, setText } from "../elements.js";
import { patch, tree } from "../patch.js";
import { packetView } from "./layers.js";
import { packetList } from "./list.js";

const HINT =
  "Select a cable, a tunnel, a machine, an interface or a pod to capture its packets. " +
  "For a link, select one machine and Shift+click the other.";

const counted = (count, noun) => `${count} ${noun}${count === 1 ? "" : "s"}`;
const button = (id, text, onclick) => h("button", { type: "button", id, onclick }, text);
const option = (value, text) => tree("option", { value, "data-key": value }, text);

export class PacketsPanel {
  #capture = new Capture();
  /** @type {import("../../model/map.js").CapturePoint | undefined} */
  #point;
  // The selection and the interface for which the point was chosen.
  #chosenFor = "";
  /** @type {import("../../model/packets.js").Listed | null} */
  #opened = null;
  /** @type {import("../../model/packets.js").Line | null} The newest line of the open stream. */
  #line = null;
  #problem = "";
  #isShown = false;
  #isStopped = false;

  #points = h("select", { id: "capture-point", "aria-label": "Interface" });
  #filter = h("select", { id: "packet-filter", "aria-label": "Protocol" });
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
    this.#points.onchange = () => onChoose(this.#points.value);
    this.#filter.onchange = () => {
      this.#capture.filter = this.#filter.value;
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
      this.#list.element,
      this.#packet,
      h("p", { class: "capture-status" }, this.#state, this.#counts),
      this.#wireshark,
    );
    this.element = h("div", { class: "packets-tab" }, this.#hint, this.#content);
  }

  /**
   * Follows the URL's tab, selection and interface. Without a selection, the packets stay.
   *
   * @param {Record<string, string>} query
   * @param {import("../../model/map.js").Frame["details"]} details Those of the newest frame.
   */
  update({ tab, selected = "", at = "" }, details) {
    const isOpen = tab === "packets";
    const selection = details?.key === selected ? details : null;
    const points = selection?.capture_points ?? [];
    const wanted = `${selected} ${at}`;
    if (isOpen && points.length) {
      // A machine that is down lists fewer interfaces, which must not end a capture.
      const fallback = (wanted === this.#chosenFor && this.#point) || points[0];
      const point = points.find(({ name }) => name === (at || fallback.name)) ?? fallback;
      this.#chosenFor = wanted;
      this.#choose(point, points.includes(point) ? points : [...points, point]);
    }
    // The packets of an earlier selection would be taken for those of this one.
    const hasNoInterface = selection && !points.length && wanted !== this.#chosenFor;
    const reason = hasNoInterface ? `${selection.title} has no interface to capture at. ` : "";
    setText(this.#hint, reason + HINT);
    this.#isShown = isOpen && Boolean(this.#point) && !hasNoInterface;
    this.#hint.hidden = this.#isShown;
    this.#content.hidden = !this.#isShown;
    this.#points.disabled = !points.length;
    this.#connect();
  }

  #choose(point, points) {
    patch(this.#points, ...points.map(({ name, label }) => option(name, label)));
    if (this.#points.value !== point.name) this.#points.value = point.name;
    if (point.query === this.#point?.query) return;
    this.#point = point;
    this.#capture.clear();
    this.#isStopped = false;
    this.#open(null);
  }

  #connect() {
    const query = this.#isShown && !this.#isStopped && this.#point?.query;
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
    const { listed, packets, protocols, filter, skipped, discarded, gaps, start } = this.#capture;
    patch(this.#filter, option("", "All protocols"), ...protocols.map((it) => option(it, it)));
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
