// Keyboard shortcuts, multi-row selection and auto-refresh. This script never changes a message,
// and the rest of the console works without it.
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

// Auto-refresh pauses while the tab is hidden, rows are selected, a dialog or details section is
// open, or a text field has focus. It starts off on confirmation and result pages, because
// reloading a result page would repeat the action.
const answer = "answer" in document.body.dataset || document.querySelector(".ask");
refresh.value = answer ? "0" : sessionStorage.getItem("refresh") || "0";
refresh.addEventListener("change", () => sessionStorage.setItem("refresh", refresh.value));
let waited = 0;
setInterval(() => {
  const busy = document.hidden || keys.open || ticks.some((tick) => tick.checked) || document.querySelector("main details[open]") ||
    document.activeElement?.closest("input:not([type=checkbox]), textarea");
  waited = busy ? 0 : waited + 1;
  if (refresh.value !== "0" && waited >= Number(refresh.value)) location.reload();
}, 1000);
