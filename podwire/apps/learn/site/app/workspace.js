// The task, the terminals and the map of the running cluster.

import { clockText } from "./clock.js";
import { Cluster } from "./cluster.js";
import { openEditor } from "./editor.js";
import { linkOf } from "./link.js";
import { h, setText } from "./map/view/elements.js";
import { splitter } from "./splitter.js";
import { Terminals } from "./terminals.js";

// The browser reads a download's blob soon after the click.
const DOWNLOAD_MS = 60_000;
const DISCARD_PACKETS =
  "Discard the captured packets? To keep them, cancel and press “Save pcapng” on the map.";

function download({ log, task }) {
  const text = `${JSON.stringify(log, null, 1)}\n`;
  const href = URL.createObjectURL(new Blob([text], { type: "application/json" }));
  h("a", { href, download: `podwire-${task.replaceAll("/", "-")}.json` }).click();
  setTimeout(() => URL.revokeObjectURL(href), DOWNLOAD_MS);
}

const button = (id, text, title, onclick) =>
  h("button", { type: "button", id, title, onclick }, text);

export class Workspace {
  /** @type {import("./work/session.js").Session} Null until a task is opened. */
  session = /** @type {any} */ (null);
  #onSessionChange;
  /** @type {(actions: import("./task.js").Actions) => import("./task.js").Task} */
  #createTask = () => /** @type {any} */ (null);
  /** @type {import("./task.js").Task | null} */
  #task = null;
  // Whether the log has something to undo, and whether the cluster has inputs that the log lacks.
  #canUndo = false;
  #isLogFull = false;
  #closeEditor = () => {};
  #cluster = new Cluster({
    progress: (message) => this.#showProgress(message),
    ready: () => this.#showCluster(),
    failed: ({ text }) => this.#showFailure(text),
    log: ({ log, canUndo }) => {
      this.session.replayed(log);
      const typed = log.inputs.filter(({ type }) => ["command", "line", "open"].includes(type));
      const [unfinished] = Object.keys(this.session.lines);
      this.#terminals.wanted = Number(unfinished ?? typed.at(-1)?.terminal ?? 0);
      this.#logChanged(canUndo);
      for (const [terminal, data] of Object.entries(this.session.lines)) {
        this.#cluster.send("input", { data, terminal: Number(terminal) });
      }
    },
    typing: ({ lines }) => {
      this.session.keepLines(lines);
      this.#sessionChanged();
    },
    recorded: ({ input, canUndo }) => {
      this.session.add(input);
      this.#logChanged(this.#canUndo || canUndo);
    },
    "end-of-log": ({ end }) => this.session.setEnd(end),
    unrecorded: () => this.#showFullLog(),
    diverged: ({ text }) => this.#notify("bad", `${text} All inputs were replayed, and are kept.`),
    output: ({ terminal, data }) => this.#terminals.write(terminal, data),
    opened: ({ terminal }) => this.#terminals.opened(terminal),
    closed: ({ terminal }) => this.#terminals.closed(terminal),
    waiting: ({ count }) => this.#terminals.showWaiting(count),
    checked: (result) => {
      if (result.solved) this.session.solved();
      this.#task?.onChecked?.(result);
    },
    revealed: (message) => this.#task?.onRevealed?.(message),
    clock: ({ seconds }) => setText(this.#clock, clockText(seconds)),
    paused: ({ isPaused }) => this.#showPause(isPaused),
    edit: (file) => this.#edit(file),
    edited: () => this.#closeEditor(),
    skipped: () => (this.#skip.disabled = false),
  });
  #terminals = new Terminals((type, fields) => this.#cluster.send(type, fields));
  #text = h("div", { class: "task-text", tabindex: 0, role: "region", "aria-label": "Task" });
  #buttons = h("div", { class: "task-buttons" });
  #map = h("section", { class: "map-pane", "aria-label": "Map" });
  #step = h("p", { role: "status" });
  #progress = h("progress", { "aria-label": "Loading" });
  #notice = h("div", { id: "session-notice", role: "status", hidden: true });
  #clock = h("span", {
    id: "cluster-clock",
    role: "timer",
    title: "The cluster's time since the start",
  });
  #skip = button("skip", "Skip a minute", "Advance the cluster's clock", () => this.#skipMinute());
  #undo = button("undo", "Undo", "Return to before the last command or restart", () =>
    this.#undoLast(),
  );
  #link = button("copy-link", "Copy link", "Copy a link to this cluster", () => this.#copyLink());
  #save = button("save-file", "Save file", "Save this session, to keep it or hand it in", () =>
    download(this.session),
  );

  /** @param {(session: import("./work/session.js").Session) => void} onSessionChange */
  constructor(onSessionChange) {
    this.#onSessionChange = onSessionChange;
    const restart = button("restart", "Restart", "Begin again with a new cluster", () => {
      if (!this.agreesToReplaceMap()) return;
      this.session.restart();
      this.#start();
    });
    const buttons = [this.#skip, this.#undo, restart, this.#link, this.#save];
    this.controls = h("div", { class: "controls" }, this.#clock, buttons);
    const column = h("div", { class: "column" });
    const footer = h("div", { class: "task-footer" }, this.#buttons, this.#terminals.tabs);
    column.append(
      h("div", { class: "task" }, this.#notice, this.#text, footer),
      splitter(column, "horizontal", "Height of the task", 52),
      this.#terminals.element,
    );
    this.element = h("main", { class: "workspace" });
    this.element.append(
      column,
      splitter(this.element, "vertical", "Width of the task", 47),
      this.#map,
    );
    document.addEventListener("visibilitychange", () => this.session?.saveEnd());
    addEventListener("pagehide", () => this.session?.saveEnd());
    addEventListener("beforeunload", (event) => this.#isLogFull && event.preventDefault());
  }

  /**
   * A new cluster gets a new map, and no log has the old one's packets, so this asks first. Before
   * the tab closes, the map itself does.
   */
  agreesToReplaceMap() {
    return !this.#hasUnsavedPackets() || confirm(DISCARD_PACKETS);
  }

  #hasUnsavedPackets() {
    return Boolean(/** @type {any} */ (this.#map.querySelector("iframe"))?.hasUnsavedPackets?.());
  }

  /** Starts a task in place of the current one, and replays its session. */
  open(createTask, session) {
    this.session?.saveEnd();
    [this.#createTask, this.session] = [createTask, session];
    this.#start();
    if (!session.hasLaterShared) return;
    const text = "You also have a later session here, which began with a link or a file.";
    this.#notify("", text, h("a", { href: "#" }, "Your sessions"));
  }

  /** Starts the cluster. The task is new, because the replay's messages restore its state. */
  #start(undo = false) {
    const task = this.#createTask({
      type: (command) => this.#terminals.offer(command),
      check: () => this.#cluster.send("check"),
      reveal: (what) => this.#cluster.send("reveal", { what }),
    });
    [this.#task, this.#isLogFull] = [task, false];
    this.#text.replaceChildren(task.text);
    this.#text.scrollTo(0, 0);
    this.#buttons.replaceChildren(...task.buttons);
    this.#notice.hidden = true;
    this.#setState("starting");
    this.#terminals.reset();
    setText(this.#clock, clockText(0));
    this.#showProgress({ text: "Starting…" });
    const note = h("p", { class: "soft" }, "The whole cluster runs in this tab.");
    this.#map.replaceChildren(h("div", { class: "loading" }, this.#step, this.#progress, note));
    const { log } = this.session;
    // A cluster without inputs starts faster than it replays.
    const isNew = !log || (log.inputs?.length === 0 && !this.session.isShared);
    this.#cluster.start({ ...task.start, ...(!isNew && { log, undo }) });
    this.#sessionChanged();
  }

  #setState(state) {
    this.element.dataset.state = state;
    this.#closeEditor();
    this.#skip.disabled = this.#link.disabled = state !== "running";
    this.#save.disabled = !this.session.log;
    // If a replay fails or does not end, undoing may remove the input that causes that.
    this.#canUndo = Boolean(this.session.log?.inputs?.length);
    this.#undo.disabled = !this.#hasUndo();
    this.#task?.onRunning?.(state === "running");
  }

  #hasUndo() {
    return this.#canUndo || this.session.canUndoRestart;
  }

  #logChanged(canUndo) {
    this.#canUndo = canUndo;
    this.#undo.disabled = !this.#hasUndo();
    this.#save.disabled = false;
    this.#sessionChanged();
  }

  #sessionChanged() {
    this.#onSessionChange(this.session);
    if (!this.session.isUnsaved) return;
    const advice = "Use “Save file” before you leave, or delete sessions in the list of lessons.";
    this.#notify("bad", `This browser cannot store the session. ${advice}`);
  }

  #edit(file) {
    const keepDraft = (text) => {
      this.session.keepDraft(file, text);
      this.#sessionChanged();
    };
    const finish = (text) => this.#cluster.send("edited", { text });
    this.#closeEditor = openEditor(file, this.session.draftOf(file), keepDraft, finish);
  }

  #undoLast() {
    if (!this.agreesToReplaceMap()) return;
    if (!this.#canUndo) this.session.undoRestart();
    this.#start(this.#canUndo);
  }

  async #copyLink() {
    let link;
    try {
      link = await linkOf(this.session.log);
    } catch (error) {
      return this.#notify("bad", error.message);
    }
    const field = h("input", { id: "link", readonly: true, value: link, "aria-label": "Link" });
    try {
      await navigator.clipboard.writeText(link);
      this.#notify("", "The link is copied. It contains all that you typed.", field);
    } catch {
      this.#notify("", "Copy this link. It contains all that you typed.", field);
      field.select();
    }
  }

  /** Shows a message above the task, until it is closed or replaced. */
  #notify(tone, text, ...more) {
    const close = button("close-notice", "Close", "", () => (this.#notice.hidden = true));
    this.#notice.className = `notice ${tone}`;
    this.#notice.replaceChildren(h("span", {}, text), ...more, close);
    this.#notice.hidden = false;
  }

  #showFullLog() {
    if (this.#isLogFull) return;
    this.#isLogFull = true;
    this.#notify("bad", "The session is too long to record more. A reload returns to this point.");
  }

  #showPause(isPaused) {
    this.#notice.hidden = true;
    const resume = button("resume", "Resume", "", () => this.#cluster.send("resume"));
    if (isPaused) this.#notify("", "The cluster is paused, because nobody is using it.", resume);
  }

  /** @param {{text: string, done?: number, total?: number}} progress */
  #showProgress({ text, done = 0, total }) {
    setText(this.#step, text);
    if (done && total) this.#progress.value = done / total;
    else this.#progress.removeAttribute("value");
  }

  #showCluster() {
    this.#setState("running");
    this.#terminals.view.reportSize();
    // The frame's scripts read these two properties, and add hasUnsavedPackets().
    const link = { cluster: this.#cluster, hidesCauses: Boolean(this.#task?.hidesCauses) };
    this.#map.replaceChildren(
      Object.assign(h("iframe", { title: "Map", src: "map/index.html" }), link),
    );
    this.#terminals.view.focus();
  }

  #showFailure(text) {
    this.#setState("failed");
    const advice = this.session.log
      ? "Your session is kept: a reload tries it again, and Restart begins a new one."
      : "Press Restart to try again.";
    const parts = [
      h("h2", {}, "The cluster is not running"),
      h("p", { class: "notice bad" }, text),
      h("p", {}, advice),
    ];
    const failure = h("div", { class: "loading", role: "alert" }, parts);
    // The map can still save its packets.
    if (this.#hasUnsavedPackets()) this.#map.prepend(failure);
    else this.#map.replaceChildren(failure);
  }

  #skipMinute() {
    this.#skip.disabled = true;
    this.#cluster.send("skip");
    this.#terminals.view.focus();
  }
}
