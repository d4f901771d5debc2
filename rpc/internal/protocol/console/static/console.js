// @ts-check
// Live updates, keys, the theme and the time zone. Every page also works without this script.
"use strict";

const pollMs = 2000;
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
  const scrolled = current.querySelector(".timeline")?.scrollTop ?? 0;
  for (const details of fresh.querySelectorAll("details")) details.open = open.get(details.id) ?? details.open;
  current.replaceWith(fresh);
  fresh.querySelector(".timeline")?.scrollTo(0, scrolled);
  const again = owner && document.getElementById(owner.id);
  const target = again && (items(again)[position] ?? again);
  if (target instanceof HTMLElement) target.focus({ preventScroll: true });
}

/** @param {HTMLElement} main */
async function refresh(main) {
  const reply = await fetch(location.href, { headers: { "Console-Version": main.dataset.version ?? "" } });
  if (reply.redirected) location.reload(); // to the sign-in page
  if (!reply.ok) throw new Error(reply.statusText);
  if (reply.status !== 200) return;
  const page = new DOMParser().parseFromString(await reply.text(), "text/html");
  const [current, fresh] = [document.getElementById("updates"), page.getElementById("updates")];
  if (!current || !fresh || current.querySelector(".rating[open]")) return; // an update would drop what is being typed
  main.dataset.version = page.getElementById("main")?.dataset.version;
  replace(current, fresh);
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
  const poll = async () => {
    if (live && !document.hidden && !getSelection()?.toString()) {
      const reached = await refresh(main).then(() => true, () => false);
      button.classList.toggle("lost", !reached);
      if (live) button.textContent = reached ? "Live" : "Not updating";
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
  const field = ratingField("[name=comment]");
  field?.closest("details")?.setAttribute("open", "");
  field?.focus();
}

/** @type {Record<string, () => void>} */
const keys = {
  j: () => moveFocus(1),
  k: () => moveFocus(-1),
  "+": () => rate(1),
  "-": () => rate(0),
  c: editComment,
  "]": () => follow("a[rel=next]"),
  "[": () => follow("a[rel=prev]"),
  "/": () => (document.getElementById("q") ? document.getElementById("q")?.focus() : follow(".side a[href=search]")),
};

document.addEventListener("keydown", (event) => {
  const typing = event.target instanceof Element && event.target.matches("input, select, textarea");
  if (typing || event.ctrlKey || event.metaKey || event.altKey || !Object.hasOwn(keys, event.key)) return;
  event.preventDefault();
  keys[event.key]();
});

function openTarget() {
  const target = document.querySelector(":target");
  if (target instanceof HTMLDetailsElement) target.open = true;
}

addEventListener("hashchange", openTarget);
addEventListener("load", openTarget);
reportZone();
offerThemes();
followUpdates();
