// Updates the DOM in place from a tree of values, so that focus, hover and animations survive.

/** @typedef {[tag: string, attributes: Record<string, any>, children: Child[]]} Tree */
/** @typedef {Tree | string} Child */

const SVG = "http://www.w3.org/2000/svg";

/** @type {WeakMap<Node, {identity: string, attributes: Record<string, any>}>} */
const patched = new WeakMap();

const isAbsent = (value) => value === false || value === null || value === undefined;

/**
 * Returns a tree. Absent and empty children are omitted; `onclick` and the like are listeners.
 *
 * @param {string} tag
 * @param {Record<string, any>} attributes
 * @param {(Child | false | null | undefined)[]} children
 * @returns {Tree}
 */
export const tree = (tag, attributes = {}, ...children) => [tag, attributes, present(children)];

/** @returns {Child[]} */
const present = (children) => children.filter((child) => !isAbsent(child) && child !== "");

/**
 * Makes `parent` have these children. An element is reused if its tag and its `data-key` or `id`
 * match; elements without either are matched in order.
 *
 * @param {Element} parent
 * @param {(Child | false | null | undefined)[]} children
 */
export function patch(parent, ...children) {
  const focused = document.activeElement;
  patchChildren(parent, present(children));
  // Moving an element among its siblings removes its focus.
  const canFocus = focused instanceof HTMLElement || focused instanceof SVGElement;
  if (canFocus && focused !== document.activeElement) focused.focus({ preventScroll: true });
}

function patchChildren(parent, children) {
  const old = new Map([...parent.childNodes].map((node) => [patched.get(node)?.identity, node]));
  const counts = new Map();
  const nodes = children.map((child) => {
    const isText = typeof child === "string";
    const name = isText ? "" : `${child[0]} ${child[1]["data-key"] ?? child[1].id ?? ""}`;
    counts.set(name, (counts.get(name) ?? 0) + 1);
    const identity = `${counts.get(name)} ${name}`;
    const node = old.get(identity) ?? (isText ? new Text() : create(parent, child[0]));
    if (!isText) {
      patchAttributes(node, patched.get(node)?.attributes ?? {}, child[1]);
      patchChildren(node, child[2]);
    } else if (node.data !== child) node.data = child;
    patched.set(node, { identity, attributes: isText ? {} : child[1] });
    return node;
  });
  const kept = new Set(nodes);
  for (const node of [...parent.childNodes]) if (!kept.has(node)) node.remove();
  let next = parent.firstChild;
  for (const node of nodes) {
    if (node === next) next = node.nextSibling;
    else parent.insertBefore(node, next);
  }
}

const create = (parent, tag) =>
  tag === "svg" || parent instanceof SVGElement
    ? document.createElementNS(SVG, tag)
    : document.createElement(tag);

function patchAttributes(element, before, after) {
  for (const name of Object.keys({ ...before, ...after })) {
    const value = after[name];
    if (value === before[name]) continue;
    if (name.startsWith("on")) element[name] = value;
    else if (isAbsent(value)) element.removeAttribute(name);
    else element.setAttribute(name, value === true ? "" : value);
  }
}
