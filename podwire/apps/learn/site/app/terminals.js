// The terminals of a cluster, of which one is visible, and their tabs.

import { h, setText } from "./map/view/elements.js";
import { terminalView } from "./terminal.js";
import { touchKeys } from "./touch.js";

// As in podwire.apps.browser.core.input_log.
const MAX_TERMINALS = 4;

export class Terminals {
  /** @type {Map<number, {view: ReturnType<typeof terminalView>, tab: HTMLElement}>} */
  #open = new Map();
  #current = 0;
  // The terminal to show when it opens: a new one, or after a replay the one that was used last.
  wanted = 0;
  #send;
  #add = this.#button("new-terminal", "+", "New terminal", () => this.#requestNew());
  #close = this.#button("close-terminal", "×", "Close this terminal", () =>
    this.#send("close", { terminal: this.#current }),
  );
  #waiting = h("p", { id: "waiting-commands", role: "status" });
  #keys = touchKeys((key) => this.view.press(key));
  element = h("div", { class: "terminals" }, this.#waiting, this.#keys);
  tabs = h("div", { class: "terminal-tabs", role: "group", "aria-label": "Terminals" });

  /** @param {(type: string, fields: object) => void} send Sends a message to the cluster. */
  constructor(send) {
    this.#send = send;
    this.opened(0);
  }

  /** Leaves one empty terminal. */
  reset() {
    for (const number of [...this.#open.keys()].filter(Boolean)) this.closed(number);
    this.#open.get(0)?.view.reset();
    this.showWaiting(0);
  }

  /** Has the shell type a command as soon as its line is empty, without pressing Enter. */
  offer(text) {
    this.#send("offer", { text, terminal: this.#current });
    this.view.showPrompt();
    this.view.focus();
  }

  /** Says how many clicked commands have not been typed yet. */
  showWaiting(count) {
    const subject = count === 1 ? "1 clicked command waits" : `${count} clicked commands wait`;
    setText(this.#waiting, count ? `${subject} for an empty prompt.` : "");
  }

  opened(number) {
    const view = terminalView(
      (data) => this.#send("input", { data, terminal: number }),
      (size) => this.#send("resize", size),
    );
    const name = String(number + 1);
    const tab = this.#button(`terminal-${name}`, name, `Terminal ${name}`, () => this.#show(number));
    this.#open.set(number, { view, tab });
    this.#waiting.before(view.element);
    this.#show(number === this.wanted ? number : this.#current);
  }

  closed(number) {
    this.#open.get(number)?.view.remove();
    this.#open.delete(number);
    this.#show(this.#open.has(this.#current) ? this.#current : 0);
  }

  write(number, data) {
    const { view, tab } = this.#open.get(number) ?? {};
    view?.write(data);
    if (number !== this.#current) tab?.classList.add("has-output");
  }

  /** The visible terminal. */
  get view() {
    return /** @type {any} */ (this.#open.get(this.#current)).view;
  }

  #button(id, text, title, onclick) {
    return h("button", { type: "button", id, title, "aria-label": title, onclick }, text);
  }

  #requestNew() {
    let terminal = 1;
    while (this.#open.has(terminal)) terminal++;
    this.wanted = terminal;
    this.#send("open", { terminal });
  }

  #show(current) {
    this.#current = current;
    const sorted = [...this.#open].sort(([one], [other]) => one - other);
    for (const [number, { view, tab }] of sorted) {
      view.element.classList.toggle("behind", number !== current);
      tab.setAttribute("aria-pressed", String(number === current));
    }
    this.#open.get(current)?.tab.classList.remove("has-output");
    this.#add.disabled = this.#open.size === MAX_TERMINALS;
    this.#close.hidden = current === 0;
    const label = h("span", { class: "soft" }, "Terminal");
    this.tabs.replaceChildren(label, ...sorted.map(([, { tab }]) => tab), this.#add, this.#close);
    this.view.focus();
  }
}
