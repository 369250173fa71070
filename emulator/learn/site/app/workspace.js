// The task, the terminal and the map of the running cluster.

import { Cluster } from "./cluster.js";
import { openEditor } from "./editor.js";
import { h, setText } from "./map/view/elements.js";
import { splitter } from "./splitter.js";
import { terminalView } from "./terminal.js";

const twoDigits = (number) => String(Math.floor(number)).padStart(2, "0");

export class Workspace {
  #name = "";
  /** @type {import("./task.js").Task | null} */
  #task = null;
  #closeEditor = () => {};
  #cluster = new Cluster({
    progress: (message) => this.#showProgress(message),
    ready: () => this.#showCluster(),
    failed: ({ text }) => this.#showFailure(text),
    output: ({ data }) => this.#terminal.write(data),
    checked: (result) => this.#task?.onChecked?.(result),
    clock: ({ seconds }) => this.#showClock(seconds),
    edit: (file) => {
      this.#closeEditor = openEditor(file, (text) => this.#cluster.send("edited", { text }));
    },
    skipped: () => (this.#skip.disabled = false),
  });
  #terminal = terminalView(
    (data) => this.#cluster.send("input", { data }),
    (size) => this.#cluster.send("resize", size),
  );
  #text = h("div", { class: "task-text", tabindex: 0, role: "region", "aria-label": "Task" });
  #buttons = h("div", { class: "task-buttons" });
  #map = h("section", { class: "map-pane", "aria-label": "Map" });
  #step = h("p", { role: "status" });
  #progress = h("progress", { "aria-label": "Loading" });
  #clock = h("span", {
    id: "cluster-clock",
    role: "timer",
    title: "The cluster's time since the start",
  });
  #skip = h(
    "button",
    { type: "button", id: "skip", onclick: () => this.#skipMinute() },
    "Skip a minute",
  );

  constructor() {
    const restart = h(
      "button",
      { type: "button", id: "restart", onclick: () => this.#start() },
      "Restart",
    );
    this.controls = h("div", { class: "controls" }, this.#clock, this.#skip, restart);
    const column = h("div", { class: "column" });
    column.append(
      h("div", { class: "task" }, this.#text, this.#buttons),
      splitter(column, "horizontal", "Height of the task", 52),
      this.#terminal.element,
    );
    this.element = h("main", { class: "workspace" });
    this.element.append(
      column,
      splitter(this.element, "vertical", "Width of the task", 47),
      this.#map,
    );
  }

  /** Starts a task, unless it is the current one; returns its title. */
  open(name, createTask) {
    if (this.#task && name === this.#name) return this.#task.title;
    const task = createTask({
      type: this.#terminal.type,
      check: () => this.#cluster.send("check"),
      reveal: (what) => this.#task?.onRevealed?.({ what }),
    });
    [this.#name, this.#task] = [name, task];
    this.#text.replaceChildren(task.text);
    this.#text.scrollTo(0, 0);
    this.#buttons.replaceChildren(...task.buttons);
    this.#start();
    return task.title;
  }

  #start() {
    this.#setState("starting");
    this.#terminal.reset();
    this.#showClock(0);
    this.#showProgress({ text: "Starting…" });
    const note = h("p", { class: "soft" }, "The whole cluster runs in this tab.");
    this.#map.replaceChildren(h("div", { class: "loading" }, this.#step, this.#progress, note));
    this.#cluster.start(this.#task?.start);
  }

  #setState(state) {
    this.element.dataset.state = state;
    this.#closeEditor();
    this.#skip.disabled = state !== "running";
    this.#task?.onRunning?.(state === "running");
  }

  /** @param {{text: string, done?: number, total?: number}} progress */
  #showProgress({ text, done = 0, total }) {
    setText(this.#step, text);
    if (done && total) this.#progress.value = done / total;
    else this.#progress.removeAttribute("value");
  }

  #showCluster() {
    this.#setState("running");
    this.#terminal.reportSize();
    // The frame's scripts read these two properties.
    const link = { cluster: this.#cluster, isLesson: Boolean(this.#task?.onChecked) };
    this.#map.replaceChildren(
      Object.assign(h("iframe", { title: "Map", src: "map/index.html" }), link),
    );
    this.#terminal.focus();
  }

  #showFailure(text) {
    this.#setState("failed");
    const advice = h("p", {}, "Press Restart to try again.");
    const parts = [
      h("h2", {}, "The cluster is not running"),
      h("p", { class: "notice bad" }, text),
      advice,
    ];
    this.#map.replaceChildren(h("div", { class: "loading", role: "alert" }, parts));
  }

  #showClock(seconds) {
    setText(this.#clock, `${twoDigits(seconds / 60)}:${twoDigits(seconds % 60)}`);
  }

  #skipMinute() {
    this.#skip.disabled = true;
    this.#cluster.send("skip");
    this.#terminal.focus();
  }
}
