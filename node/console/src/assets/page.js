// Refreshes and leaves the page, without closing a dialog or losing what the user has typed or ticked.

import { dialogsClosed } from "./dialogs.js";
import { showDependentFields } from "./forms.js";
import { copySelection, prepareListings } from "./listing.js";
import { carryMessages, describe, showPanel } from "./messages.js";
import { prepareSorting } from "./sorting.js";

const REFRESH_MS = 2000;
/** A live page that is older than this says so. */
const STALE_MS = 7000;
const TIMEOUT_MS = 30000;
const FOCUSABLE = "a, button, input, select, textarea, summary, [tabindex]";

let refreshes = 0;
/** @type {HTMLElement | undefined} */
let warning;

/** @param {ParentNode} root Html that has just come from the server. */
export function prepare(root) {
  showDependentFields(root);
  prepareListings(root);
  prepareSorting(root);
}

/**
 * Goes to another page once no dialog is open.
 * @param {string} url
 * @param {string} [message] Shown there.
 */
export async function leave(url, message = "") {
  await dialogsClosed();
  carryMessages(message);
  location.assign(url);
}

/** @param {string} [reason] Why the page is out of date; nothing if it is not. */
function warn(reason) {
  const text = reason && `This page is out of date. ${reason}`;
  if (text === warning?.textContent) return;
  warning?.remove();
  warning = text ? Object.assign(showPanel(text), { role: "alert", className: "card warn" }) : undefined;
}

/**
 * Identifies a fold across refreshes. One whose summary changes has a `data-key`.
 * @param {HTMLDetailsElement} details
 */
function foldKey(details) {
  return details.dataset.key ?? details.querySelector("summary")?.textContent;
}

/**
 * @param {Element} main
 * @param {Element} fresh
 */
function replaceContent(main, fresh) {
  const focused = [...main.querySelectorAll(FOCUSABLE)].findIndex((element) => element === document.activeElement);
  const offsets = [...main.querySelectorAll(".scroll")].map((element) => element.scrollLeft);
  copySelection(main, fresh);
  // An edited form keeps its own action, whose revision then guards against the changes that it does not show.
  const identity = (/** @type {Element} */ form) => form.getAttribute("action")?.replace(/[?&]seen=[^&]*/, "");
  for (const edited of main.querySelectorAll("form.fields[data-edited]")) {
    [...fresh.querySelectorAll("form.fields")].find((form) => identity(form) === identity(edited))?.replaceWith(edited);
  }
  main.replaceChildren(...fresh.childNodes);
  main.querySelectorAll(".scroll").forEach((element, index) => (element.scrollLeft = offsets[index] ?? 0));
  /** @type {HTMLElement | undefined} */ (main.querySelectorAll(FOCUSABLE)[focused])?.focus({ preventScroll: true });
}

/**
 * The sidebar shows the login's role, and the sections that it may open.
 * @param {Document} copy
 */
function replaceSidebar(copy) {
  const side = document.querySelector(".side");
  const fresh = copy.querySelector(".side");
  if (side && fresh && side.textContent !== fresh.textContent) side.replaceWith(fresh);
}

/**
 * Replaces the content with a fresh copy, or says that this failed. An open form or question postpones it.
 * @param {() => boolean} [isWanted] Checked once the copy has arrived.
 * @returns {Promise<boolean>} Whether the content is now current.
 */
export async function refresh(isWanted = () => true) {
  // A fresh copy would not have the next step of a running restore.
  if (document.querySelector("[data-continues]")) return false;
  const number = ++refreshes;
  const late = setTimeout(() => number === refreshes && warn("This node does not respond."), STALE_MS - REFRESH_MS);
  try {
    const response = await fetch(location.href, { signal: AbortSignal.timeout(TIMEOUT_MS) });
    const copy = new DOMParser().parseFromString(await response.text(), "text/html");
    const fresh = copy.querySelector("main");
    if (response.redirected) void leave(response.url);
    if (response.redirected || number !== refreshes || !isWanted()) return false;
    if (!fresh) throw new Error("This node is not ready.");
    if (response.status >= 500) throw new Error(fresh.querySelector("p")?.textContent ?? "");
    if (document.querySelector("dialog[open]:not(#result)")) {
      void dialogsClosed().then(() => refresh());
      return false;
    }
    const main = /** @type {HTMLElement} */ (document.querySelector("main"));
    prepare(fresh);
    const unfolded = [...main.querySelectorAll("details")].filter((details) => details.open).map(foldKey);
    for (const details of fresh.querySelectorAll("details")) details.open ||= unfolded.includes(foldKey(details));
    if (fresh.innerHTML !== main.innerHTML) replaceContent(main, fresh);
    replaceSidebar(copy);
    warn();
    return true;
  } catch (error) {
    if (number === refreshes) warn(error instanceof DOMException ? "This node does not respond." : describe(error));
    return false;
  } finally {
    clearTimeout(late);
  }
}

/** Whether a refresh would not disturb the user. */
function isIdle() {
  const isEdited = document.querySelector("dialog[open], main :is(input, select, textarea):focus, main [aria-busy], main [data-edited]");
  return !document.hidden && !isEdited && !String(getSelection());
}

export async function keepRefreshing() {
  let refreshedAt = performance.now();
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, REFRESH_MS));
    if (isIdle()) {
      if (await refresh(isIdle)) refreshedAt = performance.now();
    } else if (performance.now() - refreshedAt > STALE_MS && !document.hidden && !document.querySelector("dialog[open]")) {
      warn("Updates are paused while you select text or edit a field.");
    }
  }
}
