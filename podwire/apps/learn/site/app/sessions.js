// The part of the list of lessons that opens and deletes stored sessions, and opens files.

import { fragmentOf, MAX_LOG_BYTES, parseLog } from "./link.js";
import { h, setText } from "./map/view/elements.js";
import { inputsOf, isCommand } from "./work/session.js";

function describe(store, entry) {
  const count = inputsOf(entry).filter(isCommand).length;
  const facts = [
    new Date(entry.changedAt).toLocaleString([], { dateStyle: "medium", timeStyle: "short" }),
    `${count} ${count === 1 ? "command" : "commands"}`,
    entry.given > 0 && "continued from a link or a file",
    store.isUnsaved(entry.id) && "only in this tab, because the browser cannot store it",
  ];
  return facts.filter(Boolean).join(" · ");
}

/**
 * Returns the section of the stored sessions.
 *
 * @param {import("./work/store.js").Store} store
 * @param {(task: string) => string | undefined} titleOf Undefined if the site lacks the task.
 * @param {(entry: import("./work/store.js").Entry) => void} onOpen
 */
export function sessionsView(store, titleOf, onOpen) {
  const heading = h("h2", { tabindex: -1 }, "Your sessions");
  const row = (entry) => {
    const [title, facts] = [titleOf(entry.task), describe(store, entry)];
    const name = `${title ?? entry.task} (${facts})`;
    const button = (text, onclick, disabled = false) =>
      h("button", { type: "button", "aria-label": `${text} ${name}`, onclick, disabled }, text);
    const remove = () => {
      if (!confirm(`Delete the session of ${name}? This cannot be undone.`)) return;
      store.remove(entry.id);
      item.remove();
      heading.focus();
    };
    const item = h(
      "li",
      {},
      h("span", {}, h("b", {}, title ?? entry.task), " ", h("span", { class: "soft" }, facts)),
      button("Open", () => onOpen(entry), !title),
      button("Delete", remove),
    );
    return item;
  };
  const entries = store.all().filter((entry) => inputsOf(entry).length > 0);
  return entries.length ? [heading, h("ul", { class: "sessions" }, entries.map(row))] : [];
}

/** Returns the section that opens a saved file, which is previewed like a link. */
export function fileOpener() {
  const problem = h("p", { class: "notice bad", role: "alert", hidden: true });
  const onchange = async ({ target }) => {
    const [file] = target.files;
    try {
      if (file.size > MAX_LOG_BYTES) throw new Error("This is too large for a saved session.");
      location.hash = await fragmentOf(parseLog(await file.text()));
    } catch (error) {
      setText(problem, `${file?.name}: ${error.message}`);
      problem.hidden = !file;
    }
    target.value = "";
  };
  const field = { type: "file", id: "open-file", accept: ".json", onchange };
  return [
    h("h2", {}, "Saved session ", h("span", { class: "soft" }, "Continue from a file")),
    h("input", { ...field, "aria-label": "Saved session" }),
    problem,
  ];
}
