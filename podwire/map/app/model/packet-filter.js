// The text filter of the packet list, such as `bgp -keepalive`.

const escaped = (text) => text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");

/** A term matches the start of a word, but only a whole number: `node-1` is not `node-10`. */
function patternOf(term) {
  const start = /^[a-z0-9]/i.test(term) ? "(?<![a-z0-9])" : "";
  const end = /[0-9]$/.test(term) ? "(?![0-9])" : "";
  return new RegExp(start + escaped(term) + end, "i");
}

/**
 * Returns the texts in which the filter searches, one for each message of a packet. So `-keepalive`
 * does not hide an UPDATE that shares its segment with one.
 *
 * @param {import("./packets.js").Packet} packet
 */
export function searchedTexts(packet) {
  const { src, dst, src_name, dst_name, protocols, marks, summary, layers = [] } = packet;
  const captured = layers.filter(({ length }) => length);
  const innermost = captured.filter(({ protocol }) => protocol === protocols.at(-1));
  // These have the ports, and the addresses of a tunnel's ends.
  const headers = captured.filter((layer) => !innermost.includes(layer)).map((it) => it.summary);
  const kinds = [packet.is_routine && "routine", packet.is_retransmission && "retransmission"];
  const shared = [src, dst, src_name, dst_name, ...protocols, ...headers, ...kinds];
  const messages = innermost.length > 1 ? innermost.map((it) => [it.summary]) : [[summary, marks]];
  return messages.map((own) => [...shared, ...own].flat().filter(Boolean).join(" "));
}

/**
 * Returns a test for whether a text has all words of a filter, except those after "-", "!" or "not".
 *
 * @param {string} filter
 * @returns {(texts: string[]) => boolean}
 */
export function parseFilter(filter) {
  const normalized = filter.replace(/(?<!\S)(?:!\s*|not\s+)/g, "-");
  const words = normalized.split(/\s+/).filter((word) => word && word !== "-");
  const terms = words.map((word) => ({
    isWanted: !word.startsWith("-"),
    pattern: patternOf(word.replace(/^-/, "")),
  }));
  const matches = (text) => terms.every(({ isWanted, pattern }) => pattern.test(text) === isWanted);
  return (texts) => texts.some(matches);
}
