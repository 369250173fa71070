// A table that redraws only the cells whose value has changed.
//
// Widths do not depend on what is in the cells, so that each row is laid out by itself, and only
// when it is in view: that makes tables of thousands of rows possible.  The style takes the
// elements' own roles away, so they are given here.

import { names } from "../model/labels.js";
import { h } from "./elements.js";

const same = (a, b) =>
  a === b || (typeof a === "object" && JSON.stringify(a) === JSON.stringify(b));

/**
 * Columns are `{title, value(row), draw(value, row), width, kind}`.
 *
 * `value` is what a cell depends on, `draw` makes its content; without it the value is the text.
 * `order(row)` makes a column sortable.  The first column is the row's header.
 */
export class Table {
  #columns;
  #rows = new Map();
  #body = h("tbody", { role: "rowgroup" });
  #headers;
  #onSort;

  /**
   * @param {string} caption
   * @param {any[]} columns
   * @param {{sort?: string, onSort?: (sort: string) => void}} [options]
   */
  constructor(caption, columns, { sort = "", onSort = () => {} } = {}) {
    this.#columns = columns;
    this.#onSort = onSort;
    this.#headers = columns.map((column) => this.#header(column));
    this.element = h(
      "table",
      { role: "table" },
      h("caption", { class: "unseen" }, caption),
      h("thead", { role: "rowgroup" }, h("tr", { role: "row" }, this.#headers)),
      this.#body,
    );
    this.element.style.setProperty(
      "--columns",
      columns.map(({ width }) => width ?? "minmax(0, 1fr)").join(" "),
    );
    this.#sortBy(sort);
  }

  #header({ title, order, kind }) {
    const content = order
      ? h("button", { type: "button", onclick: () => this.#turn(title) }, title)
      : h("span", { class: title ? null : "unseen" }, title || "Actions");
    return h("th", { scope: "col", role: "columnheader", class: kind }, content);
  }

  #turn(title) {
    const isUp = this.sort === title;
    this.#sortBy(isUp ? `-${title}` : title);
    this.#onSort(this.sort);
  }

  #sortBy(sort) {
    this.sort = sort;
    this.#columns.forEach(({ title }, index) => {
      const direction = sort === title ? "ascending" : sort === `-${title}` ? "descending" : null;
      if (direction) this.#headers[index].setAttribute("aria-sort", direction);
      else this.#headers[index].removeAttribute("aria-sort");
    });
  }

  #sorted(rows) {
    const column = this.#columns.find(
      ({ title, order }) => order && title === this.sort.replace(/^-/, ""),
    );
    if (!column) return rows;
    const sign = this.sort.startsWith("-") ? -1 : 1;
    return rows.toSorted((a, b) => sign * compare(column.order(a), column.order(b)));
  }

  /** Shows these rows, each with its `key`. */
  update(rows) {
    const wanted = this.#sorted(rows);
    const keys = new Set(wanted.map(({ key }) => key));
    for (const [key, { element }] of this.#rows) {
      if (keys.has(key)) continue;
      element.remove();
      this.#rows.delete(key);
    }
    let next = this.#body.firstChild;
    for (const row of wanted) {
      const element = this.#draw(row);
      if (element === next) next = next.nextSibling;
      else this.#body.insertBefore(element, next);
    }
  }

  #draw(row) {
    let known = this.#rows.get(row.key);
    if (!known) {
      const cells = this.#columns.map(({ title, kind }, index) =>
        h(index ? "td" : "th", {
          role: index ? "cell" : "rowheader",
          scope: index ? null : "row",
          class: kind,
          "data-title": title,
        }),
      );
      known = { cells, values: [], element: h("tr", { role: "row" }, cells) };
      this.#rows.set(row.key, known);
    }
    known.row = row;
    this.#columns.forEach(({ value, draw }, index) => {
      const found = value(row);
      if (index in known.values && same(known.values[index], found)) return;
      known.values[index] = found;
      // Listeners in a cell that is not drawn again must see the row as it is then.
      const content = draw ? draw(found, () => known.row) : String(found);
      known.cells[index].replaceChildren(
        ...[content]
          .flat(Infinity)
          .filter((each) => each !== false && each !== null && each !== undefined),
      );
    });
    return known.element;
  }
}

const compare = (a, b) => (typeof a === "number" ? a - b : names.compare(a, b));
