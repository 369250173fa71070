// Makes elements.  Text stays text: nothing here, or anywhere else, parses HTML.

/**
 * An element with attributes, listeners (`onclick`) and children: nodes, text, or lists of them.
 *
 * Attributes and children that are false, null or undefined are left out.
 */
export function h(name, attributes = {}, ...children) {
  const element = document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) {
    if (value === false || value === null || value === undefined) continue;
    if (key.startsWith("on")) element.addEventListener(key.slice(2), value);
    else element.setAttribute(key, value === true ? "" : value);
  }
  element.append(
    ...children
      .flat(Infinity)
      .filter((child) => child !== false && child !== null && child !== undefined),
  );
  return element;
}

/** Sets an element's text if it differs. */
export function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/**
 * Whether a key press is a shortcut, and not meant for a field, a dialog or the browser.
 *
 * @param {KeyboardEvent} event
 */
export function isShortcut({ target, ctrlKey, metaKey, altKey }) {
  const fields = "input:not([type=checkbox], [type=range]), textarea, select";
  const isTyping = target instanceof Element && target.matches(fields);
  return !(isTyping || ctrlKey || metaKey || altKey || document.querySelector("dialog"));
}
