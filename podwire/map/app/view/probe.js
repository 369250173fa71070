// The Probe tab of the map: sends a real probe and steps through its stages.

import { request } from "../api/client.js";
import { argumentsOf, commandOf } from "../model/probe.js";
import { h, setText } from "./elements.js";
import { currentRoute } from "./links.js";
import { resultView, stageView } from "./stages.js";

const PLAY_MS = 1800;
const FAMILIES = [
  [0, "Preferred family"],
  [4, "IPv4"],
  [6, "IPv6"],
];
const STEP_KEYS = { ArrowLeft: -1, ArrowUp: -1, ArrowRight: 1, ArrowDown: 1 };

/**
 * @typedef {{probe?: string, step?: string}} Changes
 * @typedef {{key: string, label: string}} Endpoint
 * @typedef {import("../model/probe.js").ProbeWork} ProbeWork
 */

/** @param {{work: ProbeWork, signal: AbortSignal, show: (changes: Changes) => void}} page */
export const probePanel = ({ work, signal, show }) => new ProbePanel(work, signal, show);

/**
 * Returns a text field with a list of suggestions.
 *
 * @param {import("../model/probe.js").End} end Has the field's value, and follows it.
 */
function endpointField(end, role, title, placeholder, onChange) {
  const oninput = () => {
    Object.assign(end, { text: input.value, key: undefined });
    onChange();
  };
  const [id, listId] = [`probe-${role}`, `probe-${role}s`];
  const plain = { autocomplete: "off", autocapitalize: "off", spellcheck: "false" };
  const input = h("input", { id, list: listId, placeholder, required: true, oninput, ...plain });
  input.value = end.text;
  const list = h("datalist", { id: listId });
  /** @type {Endpoint[]} */
  let endpoints = [];
  return {
    input,
    parts: [h("label", { for: id }, title), input, list],
    /** Returns the text, and the key of the endpoint that it names with any port or none. */
    value() {
      const text = input.value.trim();
      const named = endpoints.filter(({ label }) => [text, text.split(":")[0]].includes(label));
      const exact = named.find(({ label }) => label === text);
      return { text, key: end.key ?? (exact ?? named[0])?.key };
    },
    /** @param {Endpoint[]} offered */
    offer(offered) {
      if (JSON.stringify(offered) === JSON.stringify(endpoints)) return;
      endpoints = offered;
      list.replaceChildren(...offered.map(({ label }) => h("option", { value: label })));
    },
    has: (key) => endpoints.some((each) => each.key === key),
    choose(key) {
      input.value = endpoints.find((each) => each.key === key)?.label ?? key.split("/").at(-1);
      Object.assign(end, { text: input.value, key });
    },
  };
}

class ProbePanel {
  /** @type {number | null} The index of the current stage; null shows the whole path. */
  #step = null;
  /** @type {ReturnType<typeof setInterval> | undefined} */
  #playing;
  #isSending = false;
  /** Whether another probe was submitted while one was running. */
  #isQueued = false;
  #canAct = false;
  #isLive = true;
  /** @type {"source" | "target"} The end that a click on the map fills in. */
  #nextRole = "source";
  #cluster = "";
  #hasFrame = false;
  #work;
  #signal;
  #show;

  #fields;
  #udp = h("input", { type: "checkbox", id: "probe-udp", onchange: () => this.#keepOptions() });
  #family = h(
    "select",
    {
      id: "probe-family",
      "aria-label": "IP family",
      hidden: true,
      onchange: () => this.#keepOptions(),
    },
    FAMILIES.map(([value, title]) => h("option", { value }, title)),
  );
  #send = h("button", { type: "submit", class: "main", id: "probe-send" });
  #command = h("code", { id: "probe-command" });
  #hint = h("p", { class: "soft hint" });
  #error = h("p", { class: "notice bad", role: "alert", hidden: true });
  #result = h("div", { role: "status" });
  #previous = this.#button("previous", "←", "Previous stage", () => this.#move(-1));
  #next = this.#button("next", "→", "Next stage", () => this.#move(1));
  #play = this.#button("play", "Play", null, () => this.#togglePlay());
  #position = h("span", { class: "soft", id: "probe-position", "aria-live": "polite" });
  #controls = h(
    "div",
    { class: "probe-controls", role: "group", "aria-label": "Stages" },
    [this.#previous, this.#play, this.#next, this.#position],
    this.#button("clear", "Clear", "Clear the probe", () => this.#clear()),
  );
  #stages = h("ol", { class: "probe-stages" });

  /**
   * @param {ProbeWork} work
   * @param {AbortSignal} signal
   * @param {(changes: Changes) => void} show
   */
  constructor(work, signal, show) {
    this.#work = work;
    this.#signal = signal;
    this.#show = show;
    const draw = () => this.#drawForm();
    const source = endpointField(work.source, "source", "From", "Pod or node", draw);
    const target = endpointField(work.target, "target", "To", "Service:port, pod, IP or URL", draw);
    this.#fields = { source, target };
    this.#udp.checked = work.udp;
    this.#family.value = String(work.version);
    const onsubmit = (event) => {
      event.preventDefault();
      this.#submit();
    };
    source.input.addEventListener("focus", () => (this.#nextRole = "source"));
    target.input.addEventListener("focus", () => (this.#nextRole = "target"));
    const udp = h("label", {}, this.#udp, " UDP");
    const row = h("div", { class: "probe-send" }, this.#send, udp, this.#family);
    this.element = h(
      "div",
      { class: "probe" },
      h("form", { onsubmit }, source.parts, target.parts, row),
      [this.#command, this.#hint, this.#error, this.#result, this.#controls, this.#stages],
    );
    addEventListener("keydown", (event) => this.#press(event), { signal });
    addEventListener("click", (event) => this.#click(event), { signal, capture: true });
    signal.addEventListener("abort", () => clearInterval(this.#playing));
    const { probe, step } = currentRoute().query;
    const isShown = work.last?.id === probe;
    if (isShown && work.last?.report.stages[Number(step || NaN)]) this.#step = Number(step);
    this.#drawProbe();
  }

  /** @param {import("../model/map.js").Frame} frame The newest frame. */
  update({ can_act: canAct, cluster, endpoints, versions }) {
    // After a reload, the URL names a probe whose stages this page no longer has.
    const { probe } = currentRoute().query;
    const isUnknown = probe && probe !== this.#work.last?.id;
    if (!this.#hasFrame && isUnknown) this.#show({ probe: "", step: "" });
    this.#hasFrame = true;
    this.#canAct = canAct;
    this.#cluster = cluster;
    this.#family.hidden = versions.length < 2;
    this.#fields.source.offer(endpoints.sources);
    this.#fields.target.offer(endpoints.targets);
    this.#drawForm();
  }

  /**
   * Fills in one end with a selection of the map.
   *
   * @param {"source" | "target"} role
   */
  choose(role, key) {
    this.#fields[role].choose(key);
    this.#drawForm();
    const empty = Object.values(this.#fields).find(({ input }) => !input.value);
    (empty?.input ?? this.#send).focus();
  }

  /** Fills in the next end with what was clicked on the map; a Service is always the target. */
  pick(key) {
    const role = this.#fields.source.has(key) ? this.#nextRole : "target";
    const isEnd = this.#fields[role].has(key);
    setText(this.#error, "Only a running pod, a node or a Service can be an end of a probe.");
    this.#error.hidden = isEnd;
    if (!isEnd) return;
    this.#fields[role].choose(key);
    this.#nextRole = role === "source" ? "target" : "source";
    this.#drawForm();
  }

  /** A probe runs in the present, so none is sent or followed while the map shows the past. */
  setLive(isLive) {
    if (isLive === this.#isLive) return;
    this.#isLive = isLive;
    this.#pause();
    for (const part of [this.#result, this.#controls, this.#stages]) part.inert = !isLive;
    this.#drawForm();
  }

  #button(name, text, label, onclick) {
    return h("button", { type: "button", id: `probe-${name}`, "aria-label": label, onclick }, text);
  }

  #keepOptions() {
    Object.assign(this.#work, { udp: this.#udp.checked, version: Number(this.#family.value) });
    this.#drawForm();
  }

  #request() {
    const { source, target } = this.#fields;
    const ends = argumentsOf(source.value(), target.value(), currentRoute().query.namespace);
    // The stored family may be that of an earlier cluster, and a hidden menu cannot correct it.
    const version = this.#family.hidden ? 0 : Number(this.#family.value);
    return { ...ends, udp: this.#udp.checked, version };
  }

  async #submit() {
    if (!this.#canAct || !this.#isLive) return;
    this.#isQueued = this.#isSending && JSON.stringify(this.#request()) !== this.#work.sent;
    if (this.#isSending) return;
    this.#clear();
    this.#isSending = true;
    this.#drawForm();
    try {
      this.#work.sent = JSON.stringify(this.#request());
      const options = { body: this.#work.sent, type: "application/json", signal: this.#signal };
      this.#work.last = await request("POST", "podwire/probes", options);
      this.#isSending = false;
      this.#drawProbe();
      this.#go(null);
      if (this.element.contains(document.activeElement)) this.#next.focus();
    } catch (error) {
      if (this.#signal.aborted) return;
      this.#isSending = false;
      setText(this.#error, error.message);
      this.#error.hidden = false;
      this.#drawForm();
    }
    if (this.#isQueued) await this.#submit();
  }

  #clear() {
    this.#work.last = null;
    this.#error.hidden = true;
    this.#pause();
    this.#drawProbe();
    this.#go(null);
  }

  /** Makes a stage the current one, here and on the map. */
  #go(step) {
    this.#step = step;
    this.#drawStep();
    this.#show({ probe: this.#work.last?.id ?? "", step: String(step ?? "") });
    if (step !== null) this.#stages.children[step].scrollIntoView({ block: "nearest" });
  }

  /** Steps forward or back; the whole path lies between the last stage and the first. */
  #advance(by) {
    const count = this.#stages.children.length;
    const step = ((this.#step ?? count) + by + count + 1) % (count + 1);
    this.#go(step === count ? null : step);
  }

  #move(by) {
    this.#pause();
    this.#advance(by);
  }

  #pause() {
    clearInterval(this.#playing);
    this.#playing = undefined;
    setText(this.#play, "Play");
  }

  #togglePlay() {
    if (this.#playing) return this.#pause();
    const isLast = () => this.#step === this.#stages.children.length - 1;
    const tick = () => {
      this.#advance(1);
      if (isLast()) this.#pause();
    };
    if (isLast()) this.#step = null;
    setText(this.#play, "Pause");
    this.#playing = setInterval(tick, PLAY_MS);
    tick();
  }

  /** The arrow keys step, unless the focus is on something that uses them. */
  #press(event) {
    const by = STEP_KEYS[event.key];
    const isModified = event.altKey || event.ctrlKey || event.metaKey || event.shiftKey;
    if (!by || !this.#work.last || !this.#isLive || isModified || event.defaultPrevented) return;
    const isInside = this.element.closest("[role=tabpanel]")?.contains(event.target);
    if (isInside ? event.target.closest("input") : event.target !== document.body) return;
    event.preventDefault();
    this.#move(by);
  }

  /** Handles a click on a stage's heading here, or on its number on the map. */
  #click(event) {
    const step = event.target.closest?.(".probe-badge, .stage-heading")?.dataset.step;
    if (step === undefined || !this.#work.last || !this.#isLive) return;
    event.stopPropagation();
    this.#pause();
    this.#go(Number(step) === this.#step ? null : Number(step));
  }

  #drawForm() {
    const asked = this.#request();
    const isComplete = Boolean(asked.source && asked.target);
    const typed = isComplete ? commandOf(asked, this.#cluster) : "";
    const isSent = !isComplete || JSON.stringify(asked) === this.#work.sent;
    setText(this.#command, this.#work.last && isSent ? this.#work.last.command : typed);
    setText(this.#send, this.#isSending ? "Probing…" : "Send probe");
    this.#send.disabled = !this.#canAct || !this.#isLive;
    const hint = this.#canAct
      ? "Type or choose both ends, or select them on the map. Without a port, the probe is a ping."
      : "This map is read-only. Run the command in a terminal, or open the map with podwire ui " +
        "(Docker Compose: docker compose exec ui podwire ui).";
    setText(this.#hint, this.#isLive ? hint : "This is the past. Press Live to send a probe.");
    this.#hint.hidden = Boolean(this.#work.last) && this.#isLive;
  }

  #drawProbe() {
    const report = this.#work.last?.report;
    this.#result.replaceChildren(...(report ? [resultView(report)] : []));
    this.#stages.replaceChildren(...(report?.stages ?? []).map(stageView));
    this.#controls.hidden = !this.#stages.children.length;
    this.#drawForm();
    this.#drawStep();
  }

  #drawStep() {
    const items = [...this.#stages.children];
    for (const [index, item] of items.entries()) {
      item.ariaCurrent = index === this.#step ? "step" : null;
      item.children[0].ariaExpanded = String(index === this.#step);
    }
    const count = items.length;
    const all = count === 1 ? "1 stage" : `${count} stages`;
    setText(this.#position, this.#step === null ? all : `${this.#step + 1} of ${count}`);
  }
}
