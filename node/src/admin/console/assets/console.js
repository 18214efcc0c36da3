// Posts forms, opens dialogs and refreshes live pages. All markup comes from the server.

import { upload, droppedFiles } from "./upload.js";

const REFRESH_MS = 2000;
const FOCUSABLE = "a, button, input, select, [tabindex]";

/** @typedef {{message: string, details: string | null, location: string | null}} Done */

/**
 * @param {string} selector
 * @param {ParentNode} [root]
 */
function find(selector, root = document) {
  return /** @type {HTMLElement} */ (root.querySelector(selector));
}

export const csrfHeader = { "X-CSRF-Token": find("meta[name=csrf-token]").getAttribute("content") ?? "" };

/** @param {unknown} error */
export function describe(error) {
  return error instanceof Error && !(error instanceof TypeError) ? error.message : "This node cannot be reached.";
}

/**
 * Shows a message for a few seconds. An error stays until the next message or a click.
 * @param {string} message
 * @param {boolean} [isError]
 */
export function toast(message, isError = false) {
  const note = Object.assign(document.createElement("p"), { textContent: message, className: isError ? "bad" : "" });
  find("#toast").replaceChildren(note);
  note.addEventListener("click", () => note.remove());
  if (!isError) setTimeout(() => note.remove(), 5000);
  return note;
}

/**
 * Asks before a destructive action.
 * @param {string} verb
 * @param {string} consequence
 * @returns {Promise<boolean>}
 */
export function ask(verb, consequence) {
  const dialog = /** @type {HTMLDialogElement} */ (find("#confirm"));
  find("h2", dialog).textContent = `${verb}?`;
  find("p", dialog).textContent = consequence;
  find(".danger", dialog).textContent = verb;
  dialog.returnValue = "";
  dialog.showModal();
  return new Promise((resolve) => {
    dialog.addEventListener("close", () => resolve(dialog.returnValue === "yes"), { once: true });
  });
}

/**
 * @param {string} url
 * @param {URLSearchParams} [body]
 * @returns {Promise<Done>}
 */
export async function post(url, body) {
  const response = await fetch(url, { method: "POST", headers: csrfHeader, body });
  if (response.status === 401) location.assign("login");
  if (!response.ok) throw new Error(await response.text());
  return response.json();
}

/**
 * Replaces the content with a fresh copy, and keeps the focus and scroll positions.
 * @param {() => boolean} [isWanted] Checked again once the copy has arrived.
 */
export async function refresh(isWanted = () => true) {
  const response = await fetch(location.href);
  if (response.redirected) return location.assign(response.url);
  const fresh = new DOMParser().parseFromString(await response.text(), "text/html").querySelector("main");
  const main = find("main");
  if (!fresh) throw new Error("This node is not ready.");
  if (response.status >= 500) throw new Error(find("p", fresh).textContent ?? "");
  if (!isWanted() || fresh.innerHTML === main.innerHTML) return;
  const focused = [...main.querySelectorAll(FOCUSABLE)].findIndex((element) => element === document.activeElement);
  const offsets = [...main.querySelectorAll(".scroll")].map((element) => element.scrollLeft);
  main.replaceChildren(...fresh.childNodes);
  main.querySelectorAll(".scroll").forEach((element, index) => (element.scrollLeft = offsets[index] ?? 0));
  /** @type {HTMLElement | undefined} */ (main.querySelectorAll(FOCUSABLE)[focused])?.focus({ preventScroll: true });
}

/** @param {string} details Markup that the server has escaped. */
function showDetails(details) {
  const dialog = /** @type {HTMLDialogElement} */ (find("#result"));
  find("div", dialog).innerHTML = details;
  const link = /** @type {HTMLInputElement | null} */ (dialog.querySelector("[data-link] input"));
  if (link) link.value = new URL(link.value, location.href).href;
  dialog.addEventListener("close", () => find("div", dialog).replaceChildren(), { once: true });
  dialog.showModal();
}

/**
 * @param {HTMLFormElement} form
 * @param {HTMLElement} button
 */
async function submit(form, button) {
  if (form.dataset.confirm && !(await ask(button.textContent ?? "", form.dataset.confirm))) return;
  button.ariaBusy = "true";
  try {
    const fields = [...new FormData(form)].map(([name, value]) => [name, String(value)]);
    const done = await post(form.action, new URLSearchParams(fields));
    form.closest("dialog")?.close();
    if (done.location) {
      sessionStorage.setItem("message", done.message);
      return location.assign(done.location);
    }
    if (done.details) showDetails(done.details);
    await refresh();
    if (done.message) toast(done.message);
  } catch (error) {
    const place = form.closest("dialog[open]")?.querySelector(".error");
    if (place) place.textContent = describe(error);
    else {
      // The action may have been done in part.
      await refresh().catch(() => {});
      toast(describe(error), true);
    }
  } finally {
    button.ariaBusy = null;
  }
}

document.addEventListener("submit", (event) => {
  const form = /** @type {HTMLFormElement} */ (event.target);
  if (form.method !== "post" || form.getAttribute("action") === "login") return;
  event.preventDefault();
  const button = event.submitter ?? find("button", form);
  if (!button.ariaBusy) void submit(form, button);
});

document.addEventListener("click", (event) => {
  const button = /** @type {Element} */ (event.target).closest("button");
  if (button?.matches("[data-opens]")) /** @type {HTMLDialogElement} */ (button.nextElementSibling).showModal();
  if (button?.matches("[data-closes]")) button.closest("dialog")?.close();
  if (button?.matches("[data-copies]")) {
    /** @type {HTMLInputElement} */ (find("input", button.parentNode ?? button)).select();
    // Unlike navigator.clipboard, this also works over plain HTTP.
    if (document.execCommand("copy")) button.textContent = "Copied";
  }
});

document.addEventListener("change", (event) => {
  const input = /** @type {HTMLInputElement} */ (event.target);
  if (input.type !== "file") return;
  const files = [...(input.files ?? [])].map((file) => ({ file, path: file.webkitRelativePath || file.name }));
  input.value = "";
  void upload(find("[data-upload]").dataset.upload ?? "", files);
});

for (const type of /** @type {const} */ (["dragover", "drop"])) {
  document.addEventListener(type, async (event) => {
    const area = /** @type {Element} */ (event.target).closest?.("[data-upload]");
    if (!(area instanceof HTMLElement) || !event.dataTransfer?.types.includes("Files")) return;
    event.preventDefault();
    if (type === "drop") await upload(area.dataset.upload ?? "", await droppedFiles(event.dataTransfer));
  });
}

/** Whether a refresh would not disturb the user. */
function isIdle() {
  const isEdited = document.querySelector("dialog[open], main :is(input, select):focus, main [aria-busy], main [data-edited]");
  return !document.hidden && !isEdited && !String(getSelection());
}

document.addEventListener("input", (event) => /** @type {Element} */ (event.target).closest(".filters")?.setAttribute("data-edited", ""));

async function keepRefreshing() {
  for (let /** @type {HTMLElement | undefined} */ warning; ; ) {
    await new Promise((resolve) => setTimeout(resolve, REFRESH_MS));
    try {
      if (!isIdle()) continue;
      await refresh(isIdle);
      warning?.remove();
    } catch (error) {
      warning = toast(`This page is out of date. ${describe(error)}`, true);
    }
  }
}

const message = sessionStorage.getItem("message");
sessionStorage.removeItem("message");
if (message && find("#toast")) toast(message);
if (find("main[data-live]")) void keepRefreshing();
