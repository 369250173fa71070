// The dialog that stands in for a text editor, as for `kubectl edit`.

import { h } from "./map/view/elements.js";

// YAML does not allow tabs.
const INDENT = "  ";

/** Replaces the selection such that Ctrl+Z undoes it, which setRangeText() does not allow. */
const insert = (text) => document.execCommand(text ? "insertText" : "delete", false, text);

/** Indents at the cursor, or else indents or outdents the selected lines. */
function indent(field, isOutdent) {
  const { value, selectionStart: start, selectionEnd: end } = field;
  if (start === end && !isOutdent) return insert(INDENT);
  const first = value.slice(0, start).lastIndexOf("\n") + 1;
  // A selection that ends with a newline does not include the next line.
  const last = `${value}\n`.indexOf("\n", Math.max(start, end - 1));
  const lines = value.slice(first, last);
  const changed = isOutdent ? lines.replace(/^ {1,2}/gm, "") : lines.replace(/^(?=.)/gm, INDENT);
  if (changed === lines) return;
  field.setSelectionRange(first, last);
  insert(changed);
  const cursor = Math.max(first, start + changed.length - lines.length);
  if (start === end) field.setSelectionRange(cursor, cursor);
  else field.setSelectionRange(first, first + changed.length);
}

/** Returns a listener with which Tab indents, except directly after Escape, as in the terminal. */
function indentingWithTab() {
  let isLeaving = false;
  return (event) => {
    const { key, shiftKey, ctrlKey, altKey, metaKey, target } = event;
    if (key === "Tab" && !(isLeaving || ctrlKey || altKey || metaKey)) {
      event.preventDefault();
      indent(target, shiftKey);
    }
    // Escape must not close the dialog here; users of vi also press it out of habit.
    if (key === "Escape") event.preventDefault();
    if (key !== "Shift") isLeaving = key === "Escape";
  };
}

/**
 * Opens a file with the text `draft`. `onInput` receives each change of that, and `onClose` the
 * final text, or null if the user cancels.
 *
 * @returns {() => void} Removes the dialog without calling `onClose`.
 */
export function openEditor({ name, text }, draft, onInput, onClose) {
  const keys = "Tab indents. To leave the text, press Escape and then Tab.";
  const field = h(
    "textarea",
    {
      "aria-label": name,
      "aria-describedby": "editor-keys",
      spellcheck: "false",
      wrap: "off",
      onkeydown: indentingWithTab(),
      oninput: () => onInput(field.value),
    },
    draft,
  );
  const button = (value, title) =>
    h(
      "button",
      { id: value, class: value === "save" && "main", onclick: () => dialog.close(value) },
      title,
    );
  const remove = () => dialog.remove();
  const onclose = () => {
    // A page cannot prevent a phone's back gesture from closing a dialog.
    if (!dialog.returnValue && field.value !== text) return dialog.showModal();
    remove();
    onClose(dialog.returnValue === "save" ? field.value : null);
  };
  // Outside the text, Escape cancels unless that would lose changes. Preventing `cancel` is not
  // enough, because browsers ignore that at the second Escape.
  const onkeydown = (event) => {
    if (event.key === "Escape" && field.value !== text) event.preventDefault();
  };
  const buttons = h(
    "div",
    { class: "controls" },
    button("save", "Save"),
    button("cancel", "Cancel"),
    h("span", { id: "editor-keys", class: "soft" }, keys),
  );
  const dialog = h(
    "dialog",
    { class: "editor", "aria-label": "Editor", onclose, onkeydown },
    h("h2", {}, name),
    field,
    buttons,
  );
  document.body.append(dialog);
  dialog.showModal();
  return remove;
}
