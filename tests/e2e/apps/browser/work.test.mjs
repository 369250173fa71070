// The page's sessions, with storages in memory and a stand-in for the cluster.

import assert from "node:assert/strict";
import { test } from "node:test";

import { inputsOf, Session } from "../../../../podwire/apps/learn/site/app/work/session.js";
import { Area, Store } from "../../../../podwire/apps/learn/site/app/work/store.js";
import { importVersion1 } from "../../../../podwire/apps/learn/site/app/work/version1.js";

const TASK = "dns";
const command = (text) => ({ type: "command", text, at: 0 });
const logOf = (...texts) => ({ inputs: texts.map(command), end: { at: 0 } });
const textsOf = (entry) => inputsOf(entry).flatMap(({ text }) => text ?? []);

class MemoryStorage extends Map {
  isFull = false;
  get length() {
    return this.size;
  }
  key = (index) => [...this.keys()][index];
  getItem = (key) => this.get(key) ?? null;
  removeItem = (key) => this.delete(key);
  setItem(key, text) {
    if (this.isFull) throw new Error("The quota is exceeded.");
    this.set(key, text);
  }
}

let lastId = 0;

/** Uses a session as the page does. The clock stands still, which is the hardest case. */
class Tab {
  constructor(lasting = new MemoryStorage(), ofTab = new MemoryStorage()) {
    [this.lasting, this.ofTab] = [lasting, ofTab];
    this.reload();
  }

  reload() {
    this.session?.saveEnd();
    this.store = new Store({
      lasting: new Area(() => this.lasting),
      ofTab: new Area(() => this.ofTab),
      site: "/course/",
      now: () => 1000,
      newId: () => `id-${++lastId}`,
    });
    importVersion1(this.store, [TASK, "playground/calico"]);
    return this.open(this.session?.id);
  }

  get texts() {
    return textsOf(this.session);
  }

  open(id) {
    this.session = Session.resume(this.store, TASK, id);
    return this.#replay();
  }

  runFile(log) {
    this.session = Session.shared(this.store, TASK, log);
    return this.#replay();
  }

  type(text) {
    this.session.add(command(text));
    return this;
  }

  press(type) {
    this.session.add({ type, at: 0 });
    if (type === "check" && this.texts.includes("repair")) this.session.solved();
    return this;
  }

  restart() {
    this.session.restart();
    return this.#replay();
  }

  undo() {
    const last = inputsOf(this.session).findLastIndex(({ text }) => text);
    if (last < 0) this.session.undoRestart();
    return this.#replay(last < 0 ? undefined : last);
  }

  #replay(length) {
    const inputs = structuredClone(inputsOf(this.session).slice(0, length));
    this.session.replayed({ inputs, end: { at: 0 } });
    const repair = inputs.findIndex(({ text }) => text === "repair");
    const isChecked = inputs.slice(repair).some(({ type }) => type === "check");
    if (repair >= 0 && isChecked) this.session.solved();
    return this;
  }
}

const SOLVED_FILE = { inputs: [command("repair"), { type: "check", at: 0 }], end: { at: 0 } };

test("Undo after Restart skips a session that has only hints", () => {
  const tab = new Tab().type("a").restart().press("hint").restart();
  assert.deepEqual(new Tab(tab.lasting).texts, []);
  assert.deepEqual(tab.undo().texts, ["a"]);
  assert.deepEqual(new Tab(tab.lasting).texts, ["a"]);
});

test("Undo goes back through several restarts", () => {
  const tab = new Tab().type("a").restart().type("b").restart();
  assert.deepEqual([tab.undo().texts, tab.undo().texts, tab.undo().texts], [["b"], [], ["a"]]);
});

test("a continued file is resumed, unless the visitor has a session of their own", () => {
  const tab = new Tab().runFile(logOf("theirs")).type("repair").press("check");
  assert.deepEqual(new Tab(tab.lasting).texts, ["theirs", "repair"]);
  assert.ok(tab.store.isSolved(TASK));

  const other = new Tab(new Tab().type("own").runFile(logOf("theirs")).type("more").lasting);
  assert.deepEqual([other.texts, other.session.hasLaterShared], [["own"], true]);
  assert.equal(other.type("again").session.hasLaterShared, false);
});

test("a repair that came with a file does not count as solved", () => {
  assert.ok(!new Tab().runFile(SOLVED_FILE).type("ls").press("check").store.isSolved(TASK));
  assert.ok(!new Tab().runFile(logOf("repair")).press("check").reload().store.isSolved(TASK));
  const restarted = new Tab().runFile(SOLVED_FILE).restart();
  assert.ok(restarted.type("repair").press("check").store.isSolved(TASK));
});

test("two tabs that change one session each keep theirs", () => {
  const one = new Tab().type("a");
  const other = new Tab(one.lasting);
  one.type("b");
  other.session.saveEnd();
  other.type("c");
  assert.deepEqual(one.reload().texts, ["a", "b"]);
  assert.deepEqual(other.reload().texts, ["a", "c"]);
});

test("a session that does not fit survives a reload, and is stored when there is room", () => {
  const tab = new Tab().type("old");
  const { id } = tab.session;
  tab.restart().lasting.isFull = true;
  assert.deepEqual([tab.type("new").reload().texts, tab.store.hasUnsaved], [["new"], true]);
  tab.lasting.isFull = false;
  tab.store.remove(id);
  assert.deepEqual([new Tab(tab.lasting).texts, tab.store.hasUnsaved], [["new"], false]);
});

test("a draft belongs to its file, until the editor is closed", () => {
  const file = { name: "web.yaml", text: "a" };
  const tab = new Tab().type("vi web.yaml");
  tab.session.keepDraft(file, "b");
  assert.equal(new Tab(tab.lasting).session.draftOf(file), "b");
  assert.equal(tab.session.draftOf({ ...file, text: "other" }), "other");
  assert.equal(tab.press("cancel").reload().session.draftOf(file), "a");
});

test("a line that was not entered outlasts a closed tab, Restart and Undo", () => {
  const tab = new Tab();
  tab.session.keepLines({ 0: "kubectl get" });
  assert.deepEqual(new Tab(tab.lasting).session.lines, { 0: "kubectl get" });
  tab.type("kubectl get pods").session.keepLines({ 0: "first", 1: "second" });
  assert.deepEqual(tab.restart().session.lines, { 0: "first" });
  assert.deepEqual(tab.undo().session.lines, { 0: "first", 1: "second" });
});

for (const isFull of [false, true]) {
  test(`all that version 1 stored opens, in a storage that is ${isFull ? "" : "not "}full`, () => {
    const stored = (name, text) => [`podwire-session:/course/${name}`, JSON.stringify(logOf(text))];
    const own = [stored("dns", "last"), stored("dns?before-restart", "first")];
    const otherSite = stored("advanced/dns", "other site");
    const lasting = new MemoryStorage([
      ...own,
      otherSite,
      stored("playground/calico?before-restart", "playground"),
      ["podwire-solved:/course/dns", "2026-01-01T00:00:00.000Z"],
    ]);
    lasting.isFull = isFull;
    const tab = new Tab(lasting, new MemoryStorage([...own, stored("dns?eJw", "link")]));
    assert.deepEqual(tab.reload().texts, ["last"]);
    const all = tab.store.all().flatMap(textsOf);
    assert.deepEqual(all.sort(), ["first", "last", "link", "playground"]);
    assert.deepEqual(tab.undo().undo().texts, ["first"]);
    const playground = Session.resume(tab.store, "playground/calico");
    assert.deepEqual([playground.log, playground.canUndoRestart], [null, true]);
    assert.ok(tab.store.isSolved(TASK));
    assert.deepEqual([lasting.has(own[0][0]), lasting.get(otherSite[0])], [isFull, otherSite[1]]);
  });
}

/** Returns a function that chooses from a list, in the same order for the same seed. */
function chooser(seed) {
  return (items) => {
    seed = (seed * 48271) % 2147483647;
    return items[seed % items.length];
  };
}

test("no sequence of actions loses work, or lets a link change the visitor's progress", () => {
  for (let seed = 1; seed <= 150; seed++) {
    const choose = chooser(seed);
    const lasting = new MemoryStorage();
    const tabs = [new Tab(lasting), new Tab(lasting)];
    // The commands that were typed and not undone. Nobody types the repair.
    const typed = new Set();
    const actions = {
      type(tab, text) {
        tab.type(text);
        typed.add(text);
      },
      undo(tab) {
        typed.delete(tab.texts.at(-1));
        tab.undo();
      },
      press: (tab) => tab.press(choose(["hint", "check"])),
      restart: (tab) => tab.restart(),
      reload: (tab) => tab.reload(),
      wait: (tab) => tab.session.saveEnd(),
      open: (tab) => tab.open(choose([undefined, ...tab.store.all()])?.id),
      runFile: (tab) => assert.deepEqual(tab.runFile(SOLVED_FILE).texts, ["repair"]),
      // The page lets a tab close without a question only in this case.
      close: (tab) => tab.store.hasUnsaved || (tabs[tabs.indexOf(tab)] = new Tab(lasting)),
      fill: () => (lasting.isFull = !lasting.isFull),
    };
    const steps = [];
    for (let step = 0; step < 40; step++) {
      const [tab, name] = [choose(tabs), choose(["type", "type", ...Object.keys(actions)])];
      steps.push(`${name} in tab ${tabs.indexOf(tab)}`);
      const where = `seed ${seed}: ${steps.join(", ")}`;
      const ownWork = () => tab.store.all().filter(({ isShared }) => !isShared);
      const [before, wasShared] = [ownWork(), tab.session.isShared];
      actions[name](tab, `command ${step}`);

      const kept = new Set(tabs.flatMap(({ store }) => store.all().flatMap(textsOf)));
      assert.deepEqual([...typed.difference(kept)], [], where);
      assert.ok(!tab.store.isSolved(TASK), where);
      if (wasShared || name === "runFile") assert.deepEqual(ownWork(), before, where);
    }
  }
});
