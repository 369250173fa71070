// A list of objects: heading, search, and a table that follows the cluster.

import { follow } from "../api/collections.js";
import { matches } from "../model/search.js";
import { h, setText } from "./elements.js";
import { changeQuery, currentRoute } from "./links.js";
import { notice } from "./marks.js";
import { Table } from "./table.js";

// Changes are shown together, at most so often.
const EVERY_MS = 100;

/** Calls `draw` soon after each change, but not for each. */
export function soon(draw, signal) {
  let timer = 0;
  signal.addEventListener("abort", () => clearTimeout(timer));
  return () => {
    timer ||= setTimeout(() => {
      timer = 0;
      draw();
    }, EVERY_MS);
  };
}

/**
 * A table of `rows(...lists)`, which gets the objects at each of `paths`.
 *
 * It says what is missing: `empty` if there are no objects, or the API's words if it refuses.
 *
 * @param {object} options
 * @param {string} options.caption
 * @param {string[]} options.paths
 * @param {(...lists: any[][]) => any[]} options.rows
 * @param {any[]} options.columns
 * @param {string} options.empty
 * @param {AbortSignal} options.signal
 * @param {(shown: any[], all: any[]) => void} [options.onRows]
 * @param {(row: any) => boolean} [options.filter]
 * @param {string} [options.sort]
 * @param {(sort: string) => void} [options.onSort]
 */
export function liveTable({
  caption,
  paths,
  rows,
  columns,
  empty,
  signal,
  onRows = () => {},
  filter = () => true,
  sort,
  onSort,
}) {
  const message = h("div", { "aria-live": "polite" });
  const table = new Table(caption, columns, {
    sort,
    onSort: (by) => {
      onSort?.(by);
      draw();
    },
  });
  const draw = () => {
    const refusal = collections.find(({ error, isLoaded }) => error && !isLoaded)?.error;
    const isLoaded = collections.every((each) => each.isLoaded);
    const all = isLoaded ? rows(...collections.map(({ objects }) => [...objects.values()])) : [];
    const shown = all.filter(filter);
    table.update(shown);
    table.element.hidden = !shown.length;
    const text =
      refusal?.message ?? (isLoaded ? (all.length ? "No matches." : empty) : "Loading…");
    if (shown.length) message.replaceChildren();
    else if (message.textContent !== text)
      message.replaceChildren(notice(text, refusal ? "bad" : "idle"));
    onRows(shown, all);
  };
  const change = soon(draw, signal);
  const collections = paths.map((path) => follow(path, change, signal));
  draw();
  return { element: h("div", { class: "table" }, message, table.element), draw };
}

/**
 * A page with one live table and a search; the search and the order are in its address.
 *
 * @param {Omit<Parameters<typeof liveTable>[0], "caption"> &
 *   {title: string, summary: (all: any[]) => string, actions?: any}} options
 */
export function listing({ title, summary, actions = [], ...table }) {
  const { query } = currentRoute();
  let search = query.search ?? "";
  const count = h("p", { class: "soft count", role: "status" });
  const live = liveTable({
    ...table,
    caption: title,
    sort: query.sort,
    onSort: (sort) => changeQuery({ sort }),
    filter: (row) => matches(search, row),
    onRows: (shown, all) => {
      const part = shown.length < all.length ? `${shown.length} of ` : "";
      setText(count, all.length ? `${part}${summary(all)}` : "");
    },
  });
  const input = h("input", {
    type: "search",
    placeholder: "Search",
    "aria-label": `Search ${title.toLowerCase()}`,
    value: search,
    id: "search",
    oninput: () => {
      search = input.value;
      changeQuery({ search });
      live.draw();
    },
  });
  return h(
    "section",
    {},
    h("header", { class: "page" }, h("h1", {}, title), count, input, actions),
    live.element,
  );
}
