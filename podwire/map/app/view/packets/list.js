// The table of captured packets, which follows the newest one while it is scrolled to its end.

import { h } from "../elements.js";

/** @typedef {import("../../model/packets.js").Listed} Listed */

const COLUMNS = ["Time", "Source", "Destination", "Protocol", "Summary"];
// The list counts as scrolled to its end within this distance.
const END_PX = 8;

/** @param {(packet: Listed) => void} onOpen */
export function packetList(onOpen) {
  /** @type {Map<Listed, HTMLElement>} A packet never changes, so its row is built once. */
  let rows = new Map();
  /** @type {Listed | null} */
  let current = null;

  const open = (packet) => {
    onOpen(packet);
    rows.get(packet)?.scrollIntoView({ block: "nearest" });
  };
  const onkeydown = (event) => {
    const packets = [...rows.keys()];
    const index = current ? packets.indexOf(current) : -1;
    const last = packets.length - 1;
    const next = { ArrowUp: index - 1, ArrowDown: index + 1, Home: 0, End: last }[event.key];
    if (next === undefined) return;
    event.preventDefault();
    event.stopPropagation();
    if (packets[next]) open(packets[next]);
  };
  const cell = (title, ...children) => h("span", { role: "gridcell", title }, children);
  const endCell = (address, name) => cell(name ? `${name} (${address})` : address, name || address);
  const tag = (kind, text) => h("span", { class: `packet-tag ${kind}` }, text);

  /** @param {Listed} packet */
  function rowOf(packet, start) {
    const { number, t, outbound, src, dst, protocols, tunnel, summary } = packet;
    const tags = [
      packet.is_retransmission && tag("retransmission", "retransmission"),
      tunnel && tag("encapsulation", tunnel),
      ...packet.marks.map((mark) => tag("", mark)),
    ];
    const direction = outbound ? "Sent" : "Received";
    const arrow = h("span", { class: "direction", "aria-label": direction }, outbound ? "↑" : "↓");
    const kind = packet.is_routine ? "routine" : "";
    return h(
      "div",
      { role: "row", id: `packet-${number}`, class: kind, onclick: () => open(packet) },
      cell(direction, arrow, (t - start).toFixed(3)),
      endCell(src, packet.src_name),
      endCell(dst, packet.dst_name),
      cell(protocols.join(" › "), h("b", {}, protocols.at(-1))),
      cell(summary, tags, summary),
    );
  }

  const headers = COLUMNS.map((title) => h("span", { role: "columnheader" }, title));
  const body = h("div", { role: "rowgroup" });
  const element = h(
    "div",
    { class: "packet-list", role: "grid", "aria-label": "Packets", tabindex: 0, onkeydown },
    h("div", { role: "row" }, headers),
    body,
  );
  return {
    element,
    /**
     * @param {Listed[]} packets
     * @param {number} start The time that is shown as 0.
     * @param {Listed | null} opened
     */
    update(packets, start, opened) {
      const isAtEnd = element.scrollHeight - element.scrollTop - element.clientHeight < END_PX;
      const old = rows;
      rows = new Map(packets.map((packet) => [packet, old.get(packet) ?? rowOf(packet, start)]));
      for (const [packet, row] of old) if (!rows.has(packet)) row.remove();
      let next = body.firstChild;
      for (const [packet, row] of rows) {
        if (row === next) next = row.nextSibling;
        else body.insertBefore(row, next);
        if (packet === opened || packet === current) row.ariaSelected = String(packet === opened);
      }
      current = opened;
      element.setAttribute("aria-activedescendant", (opened && rows.get(opened)?.id) ?? "");
      if (isAtEnd && !opened) element.scrollTop = element.scrollHeight;
    },
  };
}
