// The Packets tab, which shows the capture, and offers a new one at the selection.

import { download } from "../../api/save.js";
import { counted } from "../../model/text.js";
import { h, setText } from "../elements.js";
import { patch, tree } from "../patch.js";
import { packetView } from "./layers.js";
import { packetList } from "./list.js";

/** @typedef {import("../../model/map.js").CapturePoint} CapturePoint */

const HINT =
  "Select a cable, a tunnel, a machine, an interface or a pod to capture its packets. " +
  "For a link, select a machine, and press “Select a link” in Details.";
const FILTER_HELP =
  "Lists the packets that have all words: protocols, names, addresses, text, port N or host NAME. " +
  "A word after - or not excludes, and or separates alternatives.";

const button = (id, text, onclick) => h("button", { type: "button", id, onclick }, text);
const option = (value, text) => tree("option", { value, "data-key": value }, text);

export class PacketsPanel {
  /** @type {{element: string, choices: CapturePoint[], point: CapturePoint} | null} */
  #offered = null;
  // The name of an interface that was chosen in the menu, while the capture is still at another.
  #chosen = "";
  /** @type {import("../../model/packets.js").Listed | null} */
  #opened = null;
  // The key of the selection when the tab was last updated.
  #selected = "";
  #isOpen = false;

  #points = h("select", { id: "capture-point", "aria-label": "Interface" });
  #filter = h("input", {
    id: "packet-filter",
    // Escape would erase a field of the type "search".
    type: "text",
    placeholder: "Filter, such as bgp -routine",
    title: FILTER_HELP,
    spellcheck: "false",
    autocomplete: "off",
    autocapitalize: "off",
    "aria-label": "Filter",
  });
  #filterError = h("p", { id: "filter-error", role: "status" });
  #move = button("move-capture", "", () => this.#beginOffered());
  #stop = button("stop-capture", "Stop", () => this.#capturing.toggle());
  #save = button("save-packets", "Save pcapng", () => this.#download());
  #state = h("span", { id: "capture-state", role: "status" });
  #counts = h("span", { class: "soft" });
  #wireshark = h("p", { class: "wireshark-options soft" });
  #list = packetList((packet) => this.#open(packet));
  #packet = h("div", { class: "opened-packet" });
  #hint = h("p", { class: "soft empty" }, HINT);
  #content;
  #capturing;

  /**
   * @param {import("../../api/capturing.js").Capturing} capturing
   * @param {AbortSignal} signal
   * @param {(name: string) => void} onChoose Receives the name of another capture point.
   */
  constructor(capturing, signal, onChoose) {
    this.#capturing = capturing;
    const { capture } = capturing;
    capturing.addEventListener("change", () => this.#draw(), { signal });
    this.#points.onchange = () => {
      const name = (this.#chosen = this.#points.value);
      this.#offerChosen();
      if (!capture.isUnsaved) this.#beginOffered();
      onChoose(name);
    };
    this.#filter.value = capture.filter;
    this.#filter.oninput = () => {
      capture.setFilter(this.#filter.value);
      this.#draw();
    };
    const clear = button("clear-packets", "Clear", () => {
      capture.clear();
      this.#open(null);
    });
    const controls = [this.#points, this.#filter, this.#stop, clear, this.#save];
    this.#content = h(
      "div",
      { class: "capture", hidden: true },
      h("div", { class: "capture-controls" }, controls),
      this.#filterError,
      this.#move,
      this.#list.element,
      this.#packet,
      h("p", { class: "capture-status" }, this.#state, this.#counts),
      this.#wireshark,
    );
    this.element = h("div", { class: "packets-tab" }, this.#hint, this.#content);
  }

  /**
   * Begins the first capture at the URL's selection and interface. Any later one is only offered,
   * because it replaces the packets, and because the map's actions need a selection too.
   *
   * @param {Record<string, string>} query
   * @param {import("../../model/map.js").Frame["details"]} details Those of the newest frame.
   */
  update({ tab, selected = "", at = "" }, details) {
    const wasOpen = this.#isOpen;
    this.#isOpen = tab === "packets";
    const selection = details?.key === selected ? details : null;
    const points = selection?.capture_points ?? [];
    const capturing = this.#capturing;
    const isOwn = selected === capturing.element;
    if (isOwn && points.length) capturing.follow(points);
    if (selected !== this.#selected) this.#chosen = "";
    this.#selected = selected;
    const point = points.find(({ name }) => name === at) ?? (isOwn ? undefined : points[0]);
    this.#offered = point ? { element: selected, choices: points, point } : null;
    if (this.#chosen) this.#offerChosen();
    if (this.#isOpen && !capturing.point) this.#beginOffered();
    const hasNoInterface = selection && !points.length;
    const reason = hasNoInterface ? `${selection.title} has no interface to capture at. ` : "";
    setText(this.#hint, reason + HINT);
    this.#hint.hidden = Boolean(capturing.point);
    this.#content.hidden = !capturing.point;
    if (this.#isOpen && !wasOpen) this.#draw();
    else if (this.#isOpen) this.#drawPoints();
  }

  #offerChosen() {
    const { element, choices } = this.#capturing;
    const point = choices.find(({ name }) => name === this.#chosen);
    this.#offered = point ? { element, choices, point } : null;
  }

  #beginOffered() {
    if (!this.#offered || this.#offered.point.query === this.#capturing.point?.query) return;
    const { element, choices, point } = this.#offered;
    // The button is about to be hidden.
    if (document.activeElement === this.#move) this.#list.element.focus();
    this.#chosen = "";
    this.#capturing.begin(element, choices, point);
    this.#open(null);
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
    const { point, capture } = this.#capturing;
    download(`${point?.name.replace(/[^\w.-]+/g, "-")}.pcapng`, capture.toFile());
    this.#drawPoints();
  }

  #drawPoints() {
    const { point, choices, capture } = this.#capturing;
    patch(this.#points, ...choices.map(({ name, label }) => option(name, label)));
    const shown = this.#chosen || (point?.name ?? "");
    if (this.#points.value !== shown) this.#points.value = shown;
    const next = this.#offered?.point;
    this.#move.hidden = !next || next.query === point?.query;
    const loss = capture.isUnsaved ? ", and discard these packets" : "";
    setText(this.#move, `Start a new capture at ${next?.label}${loss}`);
  }

  #draw() {
    if (!this.#isOpen) return;
    this.#drawPoints();
    const { capture, isStopped, status } = this.#capturing;
    const { listed, packets, skipped, discarded, gaps, start, filter, filterError } = capture;
    this.#filter.ariaInvalid = String(Boolean(filterError));
    setText(this.#filterError, filterError);
    this.#list.element.classList.toggle("filtered", packets.length > 0);
    const options = capture.wiresharkOptions;
    this.#wireshark.hidden = !options;
    patch(this.#wireshark, "Wireshark and tshark decode the file with ", tree("code", {}, options));
    this.#list.update(listed, start, this.#opened);
    this.#save.disabled = !listed.length;
    setText(this.#stop, isStopped ? "Resume" : "Stop");
    const [text, tone] = status;
    setText(this.#state, text);
    this.#state.className = `state ${tone}`;
    const total = counted(packets.length, "packet");
    const counts = [
      filter.trim() && !filterError ? `${listed.length} of ${total}` : total,
      discarded && `${discarded} discarded`,
      skipped && `${skipped} skipped (too fast)`,
      gaps && counted(gaps, "interruption"),
    ];
    setText(this.#counts, counts.filter(Boolean).join(" · "));
  }
}
