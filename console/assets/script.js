// Keyboard shortcuts, multi-row selection, copy buttons and auto-refresh. This script never changes
// a message, and the rest of the console works without it.
"use strict";

const all = (selector) => [...document.querySelectorAll(selector)];
const rows = all("[data-row]");
const ticks = all("input[name=seq][type=checkbox]");
const refresh = document.getElementById("refresh");
const keys = document.getElementById("keys");
let here = -1; // the index of the highlighted row
let goes = false; // whether the previous key was g
let last = null; // the index of the last clicked checkbox

all(".script").forEach((part) => { part.hidden = false; });

// A URL with only a message's number stops working after a replay, so show the URL that has its ID too.
const bookmark = document.querySelector("a[rel=bookmark]");
if (bookmark && !location.search) history.replaceState(null, "", bookmark.href + location.hash);

// Replacing the history entry of a POST drops its form data, so neither a reload nor Back submits the form again.
// They open the page in this attribute instead. See submission.go.
const reloadURL = document.body.dataset.reloadAsGet;
if (reloadURL) {
  // The new URL can be in another directory, so resolve the page's relative URLs first.
  for (const name of ["href", "action", "formaction"]) {
    all(`body [${name}]`).forEach((element) => element.setAttribute(name, new URL(element.getAttribute(name), location.href)));
  }
  history.replaceState(null, "", reloadURL);
}

// copy writes text to the clipboard, and reports whether it succeeded.
async function copy(text) {
  try {
    await navigator.clipboard.writeText(text);
    return true;
  } catch {
    return copyFromField(text); // navigator.clipboard is missing over plain HTTP, and can be denied
  }
}

function copyFromField(text) {
  const focused = document.activeElement;
  const field = Object.assign(document.createElement("textarea"), { className: "offscreen", readOnly: true, value: text });
  document.body.append(field);
  try {
    field.select();
    return document.execCommand("copy");
  } catch {
    return false;
  } finally {
    field.remove();
    focused?.focus({ preventScroll: true });
  }
}

all("[data-copy]").forEach((button) => button.addEventListener("click", async () => {
  all(".copy .note").forEach((note) => { note.textContent = ""; });
  // Unlike innerText, textContent includes the folded parts.
  const copied = await copy(button.dataset.copy || document.querySelector(".payload").textContent);
  const note = button.nextElementSibling;
  note.classList.toggle("warn", !copied);
  note.textContent = copied ? "Copied." : "Copying failed. Select the text and copy it manually.";
}));

function move(by) {
  if (rows.length === 0) return;
  rows[here]?.classList.remove("here");
  here = Math.min(rows.length - 1, Math.max(0, here + by));
  rows[here].classList.add("here");
  rows[here].scrollIntoView({ block: "nearest" });
}

function typing(event) {
  return event.target.closest("input:not([type=checkbox]), textarea, select") || event.ctrlKey || event.metaKey || event.altKey;
}

const does = {
  "/": () => document.querySelector(".search input").focus(),
  "j": () => move(1),
  "k": () => move(-1),
  "x": () => { const tick = rows[here]?.querySelector("input[name=seq]"); if (tick) tick.checked = !tick.checked; },
  "u": () => history.back(),
  "r": () => location.reload(),
  "?": () => keys.showModal(),
  "g": () => { goes = true; },
};

document.addEventListener("keydown", (event) => {
  if (keys.open || typing(event)) return;
  const link = goes && document.querySelector(`[data-go="${CSS.escape(event.key)}"]`);
  goes = false;
  if (link) { event.preventDefault(); link.click(); return; }
  if (event.key === "Enter" && !event.target.closest("a, button, summary")) {
    // On a focused checkbox, Enter would submit the form.
    event.preventDefault();
    rows[here]?.querySelector("a.open")?.click();
    return;
  }
  if (does[event.key]) { event.preventDefault(); does[event.key](); }
});
document.getElementById("help").addEventListener("click", () => keys.showModal());

// Shift-click selects or clears every row between this click and the previous one.
ticks.forEach((tick, at) => tick.addEventListener("click", (event) => {
  if (event.shiftKey && last !== null) {
    const [from, to] = [Math.min(at, last), Math.max(at, last)];
    ticks.slice(from, to + 1).forEach((other) => { other.checked = tick.checked; });
  }
  last = at;
}));
document.getElementById("every")?.addEventListener("change", (event) => ticks.forEach((tick) => { tick.checked = event.target.checked; }));

// Auto-refresh is on by default only on the overview. It starts off on confirmation and result pages,
// because a reload would replace the question or the result.
const answer = reloadURL || document.querySelector(".ask");
refresh.value = answer ? "0" : sessionStorage.getItem("refresh") || refresh.dataset.default;
refresh.addEventListener("change", () => sessionStorage.setItem("refresh", refresh.value));

const fields = all("input:not([type=checkbox], [type=hidden]), textarea");

// inUse reports whether a reload would discard the user's input, selection or expanded section.
function inUse() {
  return keys.open || ticks.some((tick) => tick.checked) || document.querySelector("main details[open]") !== null ||
    fields.some((field) => field === document.activeElement || field.value !== field.defaultValue) || !getSelection().isCollapsed;
}

// A refresh would cancel a page that is still loading, so it waits this many milliseconds for one.
const loading = 30000;
let idleSince = Date.now();
const postpone = (by) => { idleSince = Math.max(idleSince, Date.now() + by); };
for (const name of ["keydown", "pointerdown", "touchmove", "wheel"]) document.addEventListener(name, () => postpone(0), { passive: true });
document.addEventListener("submit", () => postpone(loading));

const age = document.getElementById("age");
const readAt = Date.now() - Number(age?.dataset.ms);

// short formats seconds like the function of that name in view.go.
function short(seconds) {
  const [size, unit] = [[86400, "d"], [3600, "h"], [60, "min"]].find(([size]) => seconds >= size) ?? [1, "s"];
  return `${Math.floor(seconds / size)} ${unit}`;
}

setInterval(() => {
  const on = refresh.value !== "0";
  const paused = inUse();
  if (age) {
    const text = `This summary is up to ${short((Date.now() - readAt) / 1000)} old.`;
    age.textContent = on && paused ? `${text} Auto-refresh is paused while you use the page.` : text;
  }
  if (paused) postpone(0);
  if (on && !document.hidden && Date.now() - idleSince >= refresh.value * 1000) {
    postpone(loading);
    location.reload();
  }
}, 1000);
