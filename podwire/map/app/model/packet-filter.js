// The text filter of the packet list, such as `bgp -routine` or `tcp port 80 or dns`.

/**
 * @typedef {object} Searched What the filter searches in one message of a packet.
 * @property {string} text
 * @property {string[]} port The ports of all its layers.
 * @property {string[]} host The addresses of all its layers, and the names of its ends.
 *
 * @typedef {(messages: Searched[]) => boolean} Filter
 */

const USAGE = "Use words, port N, host NAME, not and or, as in: tcp port 80 or dns";
const SYMBOLS = new Map([
  ["||", "or"],
  ["&&", "and"],
  ["!", "not"],
  ["-", "not"],
]);
// As mere text, the syntax of tcpdump and Wireshark would silently match nothing.
const UNSUPPORTED = /[()]|[=!<>]=|(?<![\w.-])(?:src|dst|net|portrange|proto)(?=\s+\S)/i;

const escaped = (text) => text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");

/** A term matches the start of a word, but only a whole number: `node-1` is not `node-10`. */
function patternOf(term) {
  const start = /^[a-z0-9]/i.test(term) ? "(?<![a-z0-9])" : "";
  const end = /[0-9]$/.test(term) ? "(?![0-9])" : "";
  return new RegExp(start + escaped(term) + end, "i");
}

/**
 * Returns what the filter searches, separately for each message of a packet. So `-keepalive` does
 * not hide an UPDATE that shares its segment with one.
 *
 * @param {import("./packets.js").Packet} packet
 * @returns {Searched[]}
 */
export function searchedMessages(packet) {
  const { src, dst, src_name, dst_name, protocols, marks, summary, layers = [] } = packet;
  const captured = layers.filter(({ length }) => length);
  const innermost = captured.filter(({ protocol }) => protocol === protocols.at(-1));
  // These have the ports, and the addresses of a tunnel's ends.
  const headers = captured.filter((layer) => !innermost.includes(layer)).map((it) => it.summary);
  const kinds = [packet.is_routine && "routine", packet.is_retransmission && "retransmission"];
  const shared = [src, dst, src_name, dst_name, ...protocols, ...headers, ...kinds];
  const messages = innermost.length > 1 ? innermost.map((it) => [it.summary]) : [[summary, marks]];
  const fields = captured.flatMap((layer) => layer.fields ?? []);
  const values = (names) => fields.filter(([name]) => names.test(name)).map(([, value]) => value);
  const port = values(/^(src|dst)_port$/);
  const host = [src, dst, src_name, dst_name, ...values(/^(src|dst)$/)];
  const textOf = (own) => [...shared, ...own].flat().filter(Boolean).join(" ");
  return messages.map((own) => ({ text: textOf(own), port, host }));
}

/**
 * Removes one term from the start of `words`, and returns its test; throws SyntaxError.
 *
 * @param {string[]} words
 * @param {string} previous The word that needs this term.
 * @returns {(message: Searched) => boolean}
 */
function takeTerm(words, previous) {
  const word = words.shift();
  if (!word) throw new SyntaxError(`A word is missing after “${previous}”. ${USAGE}`);
  if (word === "or" || word === "and")
    throw new SyntaxError(`A word is missing before “${word}”. ${USAGE}`);
  if (word === "not") {
    const excluded = takeTerm(words, word);
    return (message) => !excluded(message);
  }
  if (word === "port" || word === "host") {
    const value = words.shift() ?? "";
    if (word === "port" ? !/^\d+$/.test(value) : !value)
      throw new SyntaxError(`“${word}” needs a ${word === "port" ? "number" : "name"}. ${USAGE}`);
    return (message) => message[word].includes(value);
  }
  const pattern = patternOf(word);
  return ({ text }) => pattern.test(text);
}

/**
 * Returns a test for whether a message has all terms of one of a filter's alternatives, which "or"
 * separates; throws SyntaxError.
 *
 * @param {string} filter
 * @returns {Filter}
 */
export function parseFilter(filter) {
  const unsupported = UNSUPPORTED.exec(filter);
  if (unsupported) throw new SyntaxError(`“${unsupported[0]}” is not supported. ${USAGE}`);
  const tokens = filter.toLowerCase().match(/\|\||&&|[!-]|(?:(?!\|\||&&)\S)+/g) ?? [];
  const words = tokens.map((token) => SYMBOLS.get(token) ?? token);
  let terms = words.length ? [takeTerm(words, "")] : [];
  const alternatives = [terms];
  while (words.length) {
    const operator = ["or", "and"].includes(words[0]) ? words.shift() : "";
    if (operator === "or") alternatives.push((terms = []));
    terms.push(takeTerm(words, operator ?? ""));
  }
  const matches = (message) => alternatives.some((all) => all.every((term) => term(message)));
  return (messages) => messages.some(matches);
}
