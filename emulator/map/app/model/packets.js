// The packets that the page has captured at one interface. The server decodes them.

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
 * @property {string[]} protocols From the outermost one.
 * @property {string} tunnel The encapsulation, or "".
 * @property {string} summary
 * @property {string[]} wireshark_options Those with which Wireshark decodes its tunnels.
 * @property {Layer[]} layers
 * @property {string} block Its block of a pcapng file, in Base64.
 * @property {number} offset Where the packet begins in the block.
 * @property {number} length
 *
 * @typedef {Packet & {number: number, size: number}} Listed
 *
 * @typedef {object} Line One line of the stream `podwire/map?packets=`.
 * @property {string} [header] The start of a pcapng file, in Base64; the capture has begun.
 * @property {string} [problem] Why nothing is captured at present.
 * @property {Packet[]} [packets]
 * @property {number} [skipped]
 */

// Each packet is a row of a table, which stays responsive up to this length.
export const MAX_PACKETS = 1000;
// Of their JSON. A pod's TCP segments have up to 64 KiB each.
export const MAX_CHARACTERS = 16_000_000;
// The filter can wait for these. A BGP session, for example, is silent for up to a minute.
const COMMON_PROTOCOLS = ["ARP", "BGP", "DNS", "HTTP", "ICMP", "TCP", "UDP"];

const decoded = (base64) => Uint8Array.from(atob(base64), (each) => each.charCodeAt(0));

/** @param {Packet} packet */
export const bytesOf = ({ block, offset, length }) =>
  decoded(block).subarray(offset, offset + length);

export class Capture {
  /** @type {Listed[]} */
  packets = [];
  /** The protocol whose packets are listed; "" for all. */
  filter = "";
  /** How many packets the server has left out. */
  skipped = 0;
  /** How often the capture has begun again, and so may have missed packets. */
  gaps = 0;
  /** The time of the first packet. */
  start = 0;
  #count = 0;
  #characters = 0;
  #header = "";

  /** @param {Line} line */
  add({ header, packets = [], skipped = 0 }) {
    if (header && this.#count) this.gaps++;
    this.#header = header ?? this.#header;
    this.skipped += skipped;
    for (const packet of packets) {
      const size = JSON.stringify(packet).length;
      this.start ||= packet.t;
      this.#characters += size;
      this.packets.push({ ...packet, number: ++this.#count, size });
      while (this.packets.length > MAX_PACKETS || this.#characters > MAX_CHARACTERS)
        this.#discardOne();
    }
  }

  // Traffic that the filter hides must not displace the rare packets that it was set for.
  #discardOne() {
    const hidden = this.packets.findIndex((packet) => !this.#isListed(packet));
    const [packet] = this.packets.splice(Math.max(hidden, 0), 1);
    this.#characters -= packet.size;
  }

  /** @param {Packet} packet */
  #isListed({ protocols }) {
    return !this.filter || protocols.includes(this.filter);
  }

  clear() {
    this.packets = [];
    this.skipped = this.gaps = this.start = this.#count = this.#characters = 0;
  }

  get listed() {
    return this.packets.filter((packet) => this.#isListed(packet));
  }

  get discarded() {
    return this.#count - this.packets.length;
  }

  /** The choices for the filter, which include its present value. */
  get protocols() {
    const seen = this.packets.flatMap(({ protocols }) => protocols);
    const names = new Set([this.filter, ...COMMON_PROTOCOLS, ...seen]);
    return [...names].filter(Boolean).sort((one, other) => one.localeCompare(other));
  }

  /** The options with which Wireshark decodes the listed packets. */
  get wiresharkOptions() {
    return [...new Set(this.listed.flatMap((packet) => packet.wireshark_options))].sort().join(" ");
  }

  /** Returns the listed packets as a pcapng file. */
  toFile() {
    const blocks = [this.#header, ...this.listed.map(({ block }) => block)];
    return new Blob(blocks.map(decoded), { type: "application/x-pcapng" });
  }
}
