// @ts-check
// Live updates, keys, row and span selection, suggestions, the message editor, the theme and the time zone. Every page also works without this script.
"use strict";

const pollMs = 2000;
// A live page says that it is out of date when a request has taken lateMs, and repeats the request after giveUpMs.
const lateMs = 8000;
const giveUpMs = 30000;
const textFields = "input:not([type=radio], [type=checkbox]), select, textarea";
const root = document.documentElement;

/** @param {string} name @param {string} value */
function remember(name, value) {
  document.cookie = `memory_graph_${name}=${value}; Path=${root.dataset.root}; Max-Age=31536000; SameSite=Lax`;
}

/** The server formats times, so it needs the browser's zone. */
function reportZone() {
  const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
  const stored = () => document.cookie.split("; ").includes(`memory_graph_zone=${zone}`);
  if (stored()) return;
  remember("zone", zone);
  if (stored() && zone !== root.dataset.zone && document.querySelector("time, .chart")) location.reload();
}

/** Scrolls only the navigation: scrollIntoView would also move the page, and the point at which Tab starts. */
function showCurrentEntry() {
  const nav = document.querySelector(".side nav");
  const entry = nav?.querySelector("[aria-current]")?.getBoundingClientRect();
  if (!nav || !entry) return;
  const { right, bottom } = nav.getBoundingClientRect();
  nav.scrollBy(entry.right > right ? entry.right - right + entry.width : 0, entry.bottom > bottom ? entry.bottom - bottom + entry.height : 0);
}

function offerThemes() {
  const button = document.getElementById("theme");
  if (!button) return;
  const other = () => {
    const dark = root.dataset.theme ? root.dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
    return dark ? "light" : "dark";
  };
  const label = () => (button.textContent = other() === "dark" ? "Dark theme" : "Light theme");
  button.hidden = false;
  label();
  button.addEventListener("click", () => {
    remember("theme", (root.dataset.theme = other()));
    label();
  });
}

/** Replaces a region, and keeps what the reader has opened, focused and scrolled.
 * @param {HTMLElement} current @param {HTMLElement} fresh */
function replace(current, fresh) {
  const items = (/** @type {HTMLElement} */ region) => [...region.querySelectorAll("a, button, summary, [data-item]")];
  const focused = document.activeElement;
  const owner = focused && current.contains(focused) ? focused.closest("[id]") : null;
  const position = owner instanceof HTMLElement && focused ? items(owner).indexOf(focused) : -1;
  const open = new Map([...current.querySelectorAll("details")].map((d) => [d.id, d.open]));
  const { scrollLeft = 0, scrollTop = 0 } = current.querySelector(".timeline, #members") ?? {};
  for (const details of fresh.querySelectorAll("details")) details.open = open.get(details.id) ?? details.open;
  // A loaded photo is not requested again, and audio goes on playing.
  const files = new Map([...current.querySelectorAll(".media [src]")].map((file) => [file.getAttribute("src"), file]));
  current.replaceWith(fresh);
  for (const file of fresh.querySelectorAll(".media [src]")) {
    file.replaceWith(files.get(file.getAttribute("src")) ?? file);
    files.delete(file.getAttribute("src"));
  }
  fresh.querySelector(".timeline, #members")?.scrollTo(scrollLeft, scrollTop);
  const again = owner && document.getElementById(owner.id);
  const target = again && (items(again)[position] ?? again);
  if (target instanceof HTMLElement) target.focus({ preventScroll: true });
}

/** Reports whether an update would drop what the user has typed or ticked. @param {HTMLElement} region */
function isBeingEdited(region) {
  const isChanged = (/** @type {HTMLInputElement} */ field) =>
    field.type === "checkbox" || field.type === "radio" ? field.checked !== field.defaultChecked : field.value !== field.defaultValue;
  return inputs("input", region).some(isChanged) || region.querySelector(`.rating[open], :is(${textFields}):focus`) !== null;
}

/** @param {HTMLElement} main */
async function refresh(main) {
  const headers = { "Console-Version": main.dataset.version ?? "" };
  const reply = await fetch(location.href, { headers, signal: AbortSignal.timeout(giveUpMs) });
  if (reply.redirected) location.reload(); // to the sign-in page
  if (!reply.ok) throw new Error(reply.statusText);
  if (reply.status !== 200) return;
  const page = new DOMParser().parseFromString(await reply.text(), "text/html");
  const [current, fresh] = [document.getElementById("updates"), page.getElementById("updates")];
  if (!current || !fresh || isBeingEdited(current)) return;
  main.dataset.version = page.getElementById("main")?.dataset.version;
  replace(current, fresh);
  document.getElementById("warnings")?.replaceChildren(...page.querySelectorAll("#warnings > *"));
  offerSelection();
}

function followUpdates() {
  const [main, button] = [document.getElementById("main"), document.getElementById("live")];
  if (!main || !button) return;
  let live = true;
  button.hidden = false;
  button.addEventListener("click", () => {
    live = !live;
    button.ariaPressed = String(live);
    button.textContent = live ? "Live" : "Paused";
  });
  let updated = new Date();
  const report = (/** @type {boolean} */ reached) => {
    if (reached) updated = new Date();
    button.classList.toggle("lost", !reached);
    if (live) button.textContent = reached ? "Live" : "Not updating";
    document.querySelector("#outdated time")?.replaceChildren(updated.toLocaleString());
    document.getElementById("outdated")?.toggleAttribute("hidden", reached);
  };
  const poll = async () => {
    if (getSelection()?.toString()) {
      button.textContent = "Paused";
    } else if (live && !document.hidden) {
      const late = setTimeout(report, lateMs, false);
      report(await refresh(main).then(() => true, () => false));
      clearTimeout(late);
    }
    setTimeout(poll, pollMs);
  };
  setTimeout(poll, pollMs);
}

/** @param {number} step */
function moveFocus(step) {
  const items = [...document.querySelectorAll("[data-item]")].filter((item) => item.checkVisibility());
  const at = items.findLastIndex((item) => item.contains(document.activeElement));
  const next = items[Math.max(0, at + step)];
  if (next instanceof HTMLElement) next.focus();
}

/** @param {string} selector */
function follow(selector) {
  const link = document.querySelector(selector);
  if (link instanceof HTMLElement) link.click();
}

/** Returns a field of the form that rates the focused answer. @param {string} selector */
function ratingField(selector) {
  const field = document.activeElement?.closest(".entry")?.querySelector(`.rating ${selector}`);
  return field instanceof HTMLInputElement ? field : null;
}

/** @param {number} value */
function rate(value) {
  const choice = ratingField(`[name=value][value="${value}"]`);
  if (!choice) return;
  choice.checked = true;
  choice.form?.requestSubmit();
}

function editComment() {
  const field = ratingField("[name=comment]") ?? inputs("#review [name=comment]")[0];
  field?.closest("details")?.setAttribute("open", "");
  field?.focus();
}

/** @param {string} selector @param {ParentNode} parent */
function inputs(selector, parent = document) {
  return [...parent.querySelectorAll(selector)].filter((element) => element instanceof HTMLInputElement);
}

/** Shows how many rows the actions of a list will take. */
function offerSelection() {
  const [all] = inputs("#tick-all");
  const scope = document.getElementById("scope");
  if (!all || !scope) return;
  const rows = inputs("#bulk [name=trace_id]");
  const wholeFilter = scope.textContent;
  const update = () => {
    const ticked = rows.filter((row) => row.checked).length;
    all.checked = ticked === rows.length;
    all.indeterminate = ticked > 0 && !all.checked;
    scope.textContent = ticked ? `${ticked} selected` : wholeFilter;
  };
  all.hidden = false;
  all.addEventListener("change", () => rows.forEach((row) => (row.checked = all.checked)));
  all.form?.addEventListener("change", update);
  window.onpageshow = update; // replaces that of the list before a live update
}

/** In a review, a digit scores the focused criterion and moves to the next, and Enter saves. @param {KeyboardEvent} event */
function handleReviewKey(event) {
  const form = document.getElementById("review");
  const target = event.target;
  if (!(form instanceof HTMLFormElement) || !(target instanceof Element) || event.isComposing) return;
  const modified = event.ctrlKey || event.metaKey || event.altKey;
  if (event.key === "Enter" && (modified ? form.contains(target) : target.matches("body, main, fieldset"))) {
    event.preventDefault();
    if (!event.repeat) form.requestSubmit();
  }
  if (modified || !/^\d$/.test(event.key) || target.matches(textFields)) return;
  const criteria = [...form.querySelectorAll("fieldset")];
  const focused = target.closest("fieldset") ?? criteria[0];
  const after = (/** @type {HTMLFieldSetElement} */ criterion) => criteria[criteria.indexOf(criterion) + 1] ?? criterion;
  // A digit that may begin a longer value keeps the focus. The next digit completes that value, or else scores the next criterion.
  const begun = focused.dataset.begun ?? "";
  const completes = inputs(`[data-key="${begun + event.key}"]`, focused).length > 0;
  const criterion = begun && !completes ? after(focused) : focused;
  const digits = completes ? begun + event.key : event.key;
  const choices = inputs(`[data-key^="${digits}"]`, criterion);
  if (choices.length === 0) return inputs("[type=number]", criterion)[0]?.focus();
  event.preventDefault();
  for (const choice of choices) choice.checked ||= choice.dataset.key === digits;
  const isWhole = choices.every((choice) => choice.dataset.key === digits);
  (isWhole ? after(criterion) : criterion).focus();
  criterion.dataset.begun = isWhole ? "" : digits;
  criterion.onblur = () => (criterion.dataset.begun = "");
}

/** Asks before the reviewer leaves scores or texts that are not saved. */
function guardReview() {
  const form = document.getElementById("review");
  if (!(form instanceof HTMLFormElement)) return;
  const review = () => JSON.stringify([...new FormData(form)].filter(([name]) => name !== "dataset"));
  let settled = form.hasAttribute("data-unsaved") ? "" : review();
  form.addEventListener("submit", () => (settled = review()));
  addEventListener("beforeunload", (event) => {
    if (review() !== settled) event.preventDefault();
  });
  // Safari on iOS has no beforeunload, so Next and Previous ask by themselves.
  for (const link of document.querySelectorAll("a[rel=next], a[rel=prev]")) {
    link.addEventListener("click", (event) => {
      if (review() === settled || opensElsewhere(event)) return;
      if (confirm("Your review of this trace is not saved. Discard it?")) settled = review();
      else event.preventDefault();
    });
  }
}

/** @param {Event} event */
function opensElsewhere(event) {
  return event instanceof MouseEvent && (event.ctrlKey || event.metaKey || event.shiftKey);
}

/** @param {Event} event */
function editMessages(event) {
  const button = event.target instanceof HTMLButtonElement ? event.target : null;
  const message = button?.closest(".message");
  if (!button || !message) return;
  if (button.dataset.edit === "up") {
    message.previousElementSibling?.before(message);
    return button.focus();
  }
  if (button.dataset.edit === "add" || message.matches(":only-child")) {
    const added = /** @type {Element} */ (message.cloneNode(true));
    added.replaceChildren(...added.querySelectorAll(".filters, input, textarea")); // without the preview and its folds
    for (const field of [...added.querySelectorAll("textarea"), ...inputs("input", added)]) field.value = "";
    for (const role of added.querySelectorAll("select")) role.value = "user";
    message.after(added);
  }
  const next = (message.nextElementSibling ?? message.previousElementSibling)?.querySelector("summary, textarea");
  if (next instanceof HTMLElement) next.focus();
  if (button.dataset.edit === "remove") message.remove();
}

function offerMessageButtons() {
  for (const button of document.querySelectorAll("[data-edit]")) button.removeAttribute("hidden");
  document.addEventListener("click", editMessages);
}

/** A server that refuses a large upload closes the connection, and the browser may then show no reason. */
function limitUploads() {
  for (const field of inputs("[data-max-mib]")) {
    field.addEventListener("change", () => {
      const isTooLarge = (field.files?.[0]?.size ?? 0) > Number(field.dataset.maxMib) * 2 ** 20;
      field.setCustomValidity(isTooLarge ? `An upload has at most ${field.dataset.maxMib} MiB. Split the file, or run memory-graph dataset import.` : "");
      field.reportValidity();
    });
  }
}

/** Returns an empty page if the request fails. @param {string | URL} url */
async function fetchPage(url) {
  const text = await fetch(url).then((reply) => reply.text()).catch(() => "");
  return new DOMParser().parseFromString(text, "text/html");
}

function offerKnownValues() {
  const form = document.getElementById("filters");
  const load = async () => form?.append(...(await fetchPage("known-values")).querySelectorAll("datalist"));
  form?.addEventListener("focusin", load, { once: true });
}

/** Shows the step of a span without loading the trace again. @param {MouseEvent} event */
async function selectSpan(event) {
  const row = event.target instanceof Element ? event.target.closest("a") : null;
  if (!row || opensElsewhere(event)) return;
  event.preventDefault();
  document.querySelector(".spans [aria-current]")?.removeAttribute("aria-current");
  row.ariaCurrent = "true";
  const url = new URL(row.href);
  url.searchParams.set("only", "step");
  const step = (await fetchPage(url)).getElementById("step");
  if (!row.ariaCurrent) return; // another span was selected meanwhile
  if (!step) return location.assign(row.href);
  document.getElementById("step")?.replaceWith(step);
  history.replaceState(null, "", row.href);
  step.querySelector("header")?.scrollIntoView({ block: "nearest" });
}

function offerSpans() {
  const tree = document.querySelector(".spans");
  const selected = tree?.querySelector("[aria-current]");
  if (!(tree instanceof HTMLElement) || !(selected instanceof HTMLElement)) return;
  tree.scrollTop = selected.offsetTop - tree.clientHeight / 2;
  tree.addEventListener("click", selectSpan);
}

/** In a session's graph, highlights the edges of the card that is pointed at or focused, and their other ends. */
function offerHighlights() {
  const graph = document.querySelector(".canvas.session-graph");
  if (!graph) return;
  const wires = [...graph.querySelectorAll(".wire")];
  const highlight = (/** @type {Event} */ event) => {
    const pointed = event.type === "focusin" ? null : graph.querySelector(".card:hover");
    const number = (pointed ?? graph.querySelector(".card:focus"))?.getAttribute("data-card");
    for (const element of graph.querySelectorAll(".lit")) element.classList.remove("lit");
    wires[0]?.parentElement?.append(...wires); // in their first order
    for (const wire of graph.querySelectorAll(`[data-from="${number}"], [data-to="${number}"]`)) {
      const ends = ["data-from", "data-to"].map((end) => `[data-card="${wire.getAttribute(end)}"]`);
      for (const element of [wire, ...graph.querySelectorAll(ends.join())]) element.classList.add("lit");
      wire.parentElement?.append(wire); // above the wires that share its lane
    }
  };
  for (const type of ["pointerover", "pointerleave", "focusin", "focusout"]) graph.addEventListener(type, highlight);
}

/** Loads the section that a page has left out because it is slow. If that fails, the link to it stays. */
async function loadSection() {
  const link = document.querySelector("a[data-load]");
  const section = link?.closest("section");
  if (!(link instanceof HTMLAnchorElement) || !section) return;
  const label = link.textContent;
  link.textContent = "Loading…";
  const loaded = (await fetchPage(link.href)).getElementById(section.id);
  link.textContent = label;
  if (loaded) section.replaceWith(loaded);
  const found = Array.from(document.querySelectorAll(".finding"), (finding) => finding.getAttribute("data-chart"));
  for (const chart of document.querySelectorAll(".trend")) {
    chart.classList.toggle("found", found.includes(chart.getAttribute("data-chart")));
  }
  document.querySelector(".trends")?.prepend(...document.querySelectorAll(".trend.found"));
}

/** @type {Record<string, () => void>} */
const keys = {
  j: () => moveFocus(1),
  k: () => moveFocus(-1),
  "+": () => rate(1),
  "-": () => rate(0),
  c: editComment,
  e: () => document.getElementById("review")?.querySelector("textarea")?.focus(),
  x: () => document.activeElement?.closest("tr")?.querySelector("input")?.click(),
  "]": () => follow("a[rel=next]"),
  "[": () => follow("a[rel=prev]"),
  "/": () => (document.getElementById("q") ? document.getElementById("q")?.focus() : follow(".side a[href^=search]")),
};

document.addEventListener("keydown", (event) => {
  const typing = event.target instanceof Element && event.target.matches(textFields);
  if (typing || event.ctrlKey || event.metaKey || event.altKey || !Object.hasOwn(keys, event.key)) return;
  event.preventDefault();
  keys[event.key]();
});

/** Try's tabs send the form, so that what was typed on one is still there on return. @param {MouseEvent} event */
function switchTab(event) {
  const form = document.getElementById("try");
  const tab = event.target;
  if (!(form instanceof HTMLFormElement) || !(tab instanceof HTMLAnchorElement) || opensElsewhere(event)) return;
  event.preventDefault();
  if (tab.ariaCurrent) return;
  const button = Object.assign(document.createElement("button"), { name: "switch", formAction: tab.href, hidden: true });
  form.appendChild(button).click();
}

/** Makes a reload fetch the page, instead of sending again the form whose result it shows, such as a new key. */
function forgetSentForm() {
  if (document.querySelector(".alert.good[role=status]")) history.replaceState(null, "", location.href);
}

function openTarget() {
  for (const fold of document.querySelectorAll("details:target, details:has(:target)")) fold.setAttribute("open", "");
}

document.addEventListener("keydown", handleReviewKey);
document.getElementById("try-tabs")?.addEventListener("click", switchTab);
addEventListener("hashchange", openTarget);
addEventListener("load", openTarget);
reportZone();
offerThemes();
showCurrentEntry();
followUpdates();
offerSelection();
guardReview();
offerMessageButtons();
limitUploads();
forgetSentForm();
offerKnownValues();
offerSpans();
offerHighlights();
loadSection();
