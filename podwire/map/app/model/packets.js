// The packets that the page has captured at one interface. The server decodes them.

import { parseFilter, searchedMessages } from "./packet-filter.js";

/**
 * @typedef {object} Layer
 * @property {string} protocol
 * @property {string} summary
 * @property {[name: string, value: string][]} fields
 * @property {number} offset Where its bytes begin in the packet.
 * @property {number} length
 *
 * @typedef {object} Packet
 * @property {number} t Unix seconds.
 * @property {boolean} outbound
 * @property {string} src
 * @property {string} dst
 * @property {string} src_name Its pod, Service or machine, or "".
 * @property {string} dst_name
 * @property {string[]} protocols From the outermost one.
 * @property {string} tunnel The encapsulation, or "".
 * @property {string} summary
 * @property {string[]} marks Distinguishing words, such as "link-test".
 * @property {boolean} is_routine Whether it is a periodic probe, or the reply to one.
 * @property {boolean} is_retransmission
 * @property {string[]} wireshark_options Those with which Wireshark decodes its tunnels.
 * @property {Layer[]} layers
 * @property {string} block Its block of a pcapng file, in Base64.
 * @property {number} offset Where the packet begins in the block.
 * @property {number} length
 *
 * @typedef {import("./packet-filter.js").Searched} Searched
 * @typedef {Packet & {number: number, size: number, messages: Searched[]}} Listed
 *
 * @typedef {object} Line One line of the stream `podwire/map?packets=`.
 * @property {string} [header] The start of a pcapng file, in Base64; the capture has begun.
 * @property {string} [problem] Why nothing is captured at present.
 * @property {Packet[]} [packets]
 * @property {number} [skipped]
 */

// Each packet is a row of a table, which stays responsive up to this length. The characters are
// those of their JSON; a pod's TCP segments have up to 64 KiB each.
const LIMITS = { packets: 1000, characters: 16_000_000 };
// Routine probes have their own buffer, so that they never displace other packets.
const ROUTINE_LIMITS = { packets: 300, characters: 2_000_000 };

const decoded = (base64) => Uint8Array.from(atob(base64), (each) => each.charCodeAt(0));

/** @param {Packet} packet */
export const bytesOf = ({ block, offset, length }) =>
  decoded(block).subarray(offset, offset + length);

class Buffer {
  /** @type {Listed[]} */
  packets = [];
  #characters = 0;
  #limits;

  /** @param {typeof LIMITS} limits */
  constructor(limits) {
    this.#limits = limits;
  }

  /**
   * Traffic that the filter hides is discarded first, to keep the rare packets that it was set for.
   *
   * @param {Listed} packet
   * @param {import("./packet-filter.js").Filter} matches
   */
  add(packet, matches) {
    this.packets.push(packet);
    this.#characters += packet.size;
    const { packets, characters } = this.#limits;
    while (this.packets.length > packets || this.#characters > characters) {
      const hidden = this.packets.findIndex(({ messages }) => !matches(messages));
      const [discarded] = this.packets.splice(Math.max(hidden, 0), 1);
      this.#characters -= discarded.size;
    }
  }
}

export class Capture {
  /** How many packets the server has left out. */
  skipped = 0;
  /** How often the capture has begun again, and so may have missed packets. */
  gaps = 0;
  /** The time of the first packet. */
  start = 0;
  /** The filter as it was typed. */
  filter = "";
  /** Why the filter is invalid, and so hides nothing; otherwise "". */
  filterError = "";
  #count = 0;
  // The value of #count when the last file was written.
  #savedCount = 0;
  #routine = new Buffer(ROUTINE_LIMITS);
  #others = new Buffer(LIMITS);
  #matches = parseFilter("");
  #header = "";

  /** @param {Line} line */
  add({ header, packets = [], skipped = 0 }) {
    if (header && this.#count) this.gaps++;
    this.#header = header ?? this.#header;
    this.skipped += skipped;
    for (const packet of packets) {
      const size = JSON.stringify(packet).length;
      this.start ||= packet.t;
      const listed = { ...packet, number: ++this.#count, size, messages: searchedMessages(packet) };
      (packet.is_routine ? this.#routine : this.#others).add(listed, this.#matches);
    }
  }

  /** @param {string} filter Selects the packets that are listed. */
  setFilter(filter) {
    this.filter = filter;
    this.filterError = "";
    try {
      this.#matches = parseFilter(filter);
    } catch (error) {
      if (!(error instanceof SyntaxError)) throw error;
      this.filterError = error.message;
      this.#matches = parseFilter("");
    }
  }

  clear() {
    this.#routine = new Buffer(ROUTINE_LIMITS);
    this.#others = new Buffer(LIMITS);
    this.skipped = this.gaps = this.start = this.#count = this.#savedCount = 0;
  }

  /** Whether packets have arrived since the last file was written. */
  get isUnsaved() {
    return this.#count > this.#savedCount;
  }

  get packets() {
    const all = [...this.#routine.packets, ...this.#others.packets];
    return all.sort((one, other) => one.number - other.number);
  }

  get listed() {
    return this.packets.filter(({ messages }) => this.#matches(messages));
  }

  get discarded() {
    return this.#count - this.packets.length;
  }

  /** The options with which Wireshark decodes the listed packets. */
  get wiresharkOptions() {
    return [...new Set(this.listed.flatMap((packet) => packet.wireshark_options))].sort().join(" ");
  }

  /** Returns the listed packets as a pcapng file. */
  toFile() {
    this.#savedCount = this.#count;
    const blocks = [this.#header, ...this.listed.map(({ block }) => block)];
    return new Blob(blocks.map(decoded), { type: "application/x-pcapng" });
  }
}
