// One packet: its layers with their fields, and its bytes, in which the chosen layer is marked.

import { bytesOf } from "../../model/packets.js";
import { h } from "../elements.js";

/** @typedef {import("../../model/packets.js").Layer} Layer */

const ROW_BYTES = 8;
// More than a packet on a link has. The saved file has all bytes of a larger one.
const MAX_SHOWN_BYTES = 4096;

const hex = (number, digits) => number.toString(16).padStart(digits, "0");
const character = (byte) => (byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : "·");

/**
 * @param {Uint8Array} bytes
 * @param {{offset: number, length: number}} marked
 */
function hexDump(bytes, { offset, length }) {
  const rows = [];
  for (let at = 0; at < Math.min(bytes.length, MAX_SHOWN_BYTES); at += ROW_BYTES) {
    const values = [...bytes.subarray(at, at + ROW_BYTES)];
    const column = (name, format) => {
      const isMarked = (index) => at + index >= offset && at + index < offset + length;
      const cell = (byte, index) => h(isMarked(index) ? "mark" : "i", {}, format(byte));
      return h("span", { class: name }, values.map(cell));
    };
    const digits = column("hex", (byte) => hex(byte, 2));
    const address = h("span", { class: "soft" }, hex(at, 4));
    rows.push(h("div", {}, address, digits, column("characters", character)));
  }
  const more = bytes.length - MAX_SHOWN_BYTES;
  if (more > 0) rows.push(h("p", { class: "soft" }, `Save to see ${more} more bytes.`));
  return rows;
}

/** @param {Layer} layer */
function layerView({ protocol, summary, fields }, onclick) {
  const rows = fields.map(([name, value]) => [h("dt", {}, name), h("dd", {}, value)]);
  return h(
    "details",
    { onclick },
    h("summary", { title: summary }, h("b", {}, protocol), " ", summary),
    rows.length > 0 && h("dl", {}, rows),
  );
}

/**
 * @param {import("../../model/packets.js").Listed} packet
 * @param {() => void} onClose
 */
export function packetView(packet, onClose) {
  const bytes = bytesOf(packet);
  const region = { role: "region", "aria-label": "Bytes", tabindex: 0 };
  const dump = h("div", { class: "packet-bytes", ...region });
  const mark = (chosen) => {
    layers.forEach((each, index) => each.classList.toggle("marked", index === chosen));
    dump.replaceChildren(...hexDump(bytes, packet.layers[chosen] ?? { offset: 0, length: 0 }));
    dump.querySelector("mark")?.scrollIntoView({ block: "nearest" });
  };
  const layers = packet.layers.map((layer, index) => layerView(layer, () => mark(index)));
  layers.at(-1)?.toggleAttribute("open");
  mark(layers.length - 1);
  const time = new Date(packet.t * 1000).toLocaleTimeString([], { hour12: false });
  const facts = `${packet.length} bytes, ${packet.outbound ? "sent" : "received"} at ${time}`;
  return [
    h(
      "div",
      { class: "packet-title" },
      h("b", {}, `Packet ${packet.number}`),
      h("span", { class: "soft" }, facts),
      h("button", { type: "button", "aria-label": "Close the packet", onclick: onClose }, "✕"),
    ),
    h("div", { class: "packet-layers" }, layers),
    dump,
  ];
}
