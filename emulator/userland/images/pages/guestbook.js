"use strict";
const form = document.getElementById("form");
const input = document.getElementById("input");
const list = document.getElementById("messages");
let messages = [];

function show() {
  list.replaceChildren(...messages.map(message => {
    const line = document.createElement("div");
    line.textContent = message;
    return line;
  }));
}

// The script does not escape the value: what is between the outer quotes is all of it.
async function load() {
  const text = await (await fetch("guestbook.php?cmd=get&key=messages")).text();
  const found = /^\{"data": "([^]*)"\}$/.exec(text);
  if (!found) return;
  messages = found[1].split(",");
  show();
}

form.addEventListener("submit", event => {
  event.preventDefault();
  messages.push(input.value);
  input.value = "";
  show();
  fetch("guestbook.php?cmd=set&key=messages&value=" + encodeURIComponent(messages.join(",")));
});
load();
