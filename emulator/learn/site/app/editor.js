// The dialog that stands in for a text editor, as for `kubectl edit`.

import { h } from "./map/view/elements.js";

/**
 * Opens a file; `onClose` receives its new text, or null if the user cancels.
 *
 * @returns {() => void} Removes the dialog without calling `onClose`.
 */
export function openEditor({ name, text }, onClose) {
  const field = h("textarea", { "aria-label": name, spellcheck: "false", wrap: "off" }, text);
  const button = (value, title) =>
    h(
      "button",
      { id: value, class: value === "save" && "main", onclick: () => dialog.close(value) },
      title,
    );
  const onclose = () => {
    dialog.remove();
    onClose(dialog.returnValue === "save" ? field.value : null);
  };
  // Users of vi press Escape out of habit, and would lose their changes.
  const oncancel = (event) => field.value !== text && event.preventDefault();
  const buttons = h(
    "div",
    { class: "controls" },
    button("save", "Save"),
    button("cancel", "Cancel"),
  );
  const dialog = h(
    "dialog",
    { class: "editor", "aria-label": "Editor", onclose, oncancel },
    h("h2", {}, name),
    field,
    buttons,
  );
  document.body.append(dialog);
  dialog.showModal();
  return () => dialog.remove();
}
