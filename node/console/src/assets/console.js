// Posts forms, opens dialogs and refreshes live pages. All markup comes from the server.

import { clearError, showDependentFields, showError } from "./forms.js";
import { prepareListings, selectedFields, selectionLink } from "./listing.js";
import { prepareSorting } from "./sorting.js";
import { continueSteps } from "./steps.js";
import { createFolder, droppedFiles, upload } from "./upload.js";

const REFRESH_MS = 2000;
const FOCUSABLE = "a, button, input, select, textarea, summary, [tabindex]";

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
  if (response.status === 401) location.assign(`login?${new URLSearchParams({ next: location.pathname.split("/").pop() + location.search })}`);
  if (!response.ok) throw new Error(await response.text());
  return response.json();
}

/** @param {ParentNode} root Html that has just come from the server. */
function prepare(root) {
  showDependentFields(root);
  prepareListings(root);
  prepareSorting(root);
}

/**
 * Identifies a fold across refreshes. One whose summary changes has a `data-key`.
 * @param {HTMLDetailsElement} details
 */
function foldKey(details) {
  return details.dataset.key ?? find("summary", details).textContent;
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
  prepare(fresh);
  const unfolded = [...main.querySelectorAll("details")].filter((details) => details.open).map(foldKey);
  for (const details of fresh.querySelectorAll("details")) details.open ||= unfolded.includes(foldKey(details));
  if (!isWanted() || fresh.innerHTML === main.innerHTML) return;
  const focused = [...main.querySelectorAll(FOCUSABLE)].findIndex((element) => element === document.activeElement);
  const offsets = [...main.querySelectorAll(".scroll")].map((element) => element.scrollLeft);
  main.replaceChildren(...fresh.childNodes);
  main.querySelectorAll(".scroll").forEach((element, index) => (element.scrollLeft = offsets[index] ?? 0));
  /** @type {HTMLElement | undefined} */ (main.querySelectorAll(FOCUSABLE)[focused])?.focus({ preventScroll: true });
}

/** @param {string} details Html that the server has escaped. */
function showDetails(details) {
  const dialog = /** @type {HTMLDialogElement} */ (find("#result"));
  find("div", dialog).innerHTML = details;
  prepare(dialog);
  const link = /** @type {HTMLInputElement | null} */ (dialog.querySelector("[data-link] input"));
  if (link) link.value = new URL(link.value, location.href).href;
  dialog.addEventListener("close", () => find("div", dialog).replaceChildren(), { once: true });
  dialog.showModal();
}

/**
 * @param {HTMLFormElement} form
 * @param {HTMLElement} button
 */
function send(form, button) {
  // A field named `action` would shadow `form.action`.
  const target = button.dataset.previews ?? button.getAttribute("formaction") ?? form.getAttribute("action") ?? "";
  const data = new FormData(form, button.dataset.previews ? null : button);
  if (data.has("new_folder")) return createFolder(new URL(target, location.href).searchParams, String(data.get("new_folder")));
  const fields = [...data].map(([name, value]) => [name, String(value)]);
  if (form.closest(".selection")) fields.push(...selectedFields());
  return post(target, new URLSearchParams(fields));
}

/**
 * @param {HTMLFormElement} form
 * @param {HTMLElement} button
 */
async function submit(form, button) {
  if (form.dataset.confirm && !(await ask(button.textContent ?? "", form.dataset.confirm))) return;
  button.ariaBusy = "true";
  clearError(form);
  try {
    const done = await send(form, button);
    if (button.dataset.previews) {
      find(".result", form).innerHTML = done.details ?? "";
      prepare(form);
      return find(".result", form).scrollIntoView({ block: "nearest" });
    }
    const steps = form.closest("[data-steps]");
    if (steps instanceof HTMLElement) {
      steps.innerHTML = done.details ?? "";
      prepare(steps);
      return continueSteps(steps);
    }
    form.closest("dialog")?.close();
    if (done.details) showDetails(done.details);
    if (done.location) {
      // Leaving the page would discard the warnings unread.
      if (done.details) await new Promise((resolve) => find("#result").addEventListener("close", resolve, { once: true }));
      sessionStorage.setItem("message", done.message);
      return location.assign(done.location);
    }
    await refresh();
    if (done.message) toast(done.message);
  } catch (error) {
    if (!showError(form, describe(error))) {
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
  if (form.getAttribute("method") !== "post" || form.getAttribute("action")?.startsWith("login")) return;
  event.preventDefault();
  const button = event.submitter ?? find("button:not([type=button])", form);
  if (!button.ariaBusy) void submit(form, button);
});

/** @param {HTMLElement} button */
function copy(button) {
  const source = find("input, pre", button.parentNode ?? button);
  if (source instanceof HTMLInputElement) source.select();
  else getSelection()?.selectAllChildren(source);
  // Unlike navigator.clipboard, this also works over plain HTTP.
  if (document.execCommand("copy")) button.textContent = "Copied";
}

/** @param {string} folder */
function downloadSelected(folder) {
  try {
    location.assign(selectionLink(folder));
  } catch (error) {
    toast(describe(error), true);
  }
}

document.addEventListener("click", (event) => {
  const button = /** @type {Element} */ (event.target).closest("button");
  if (button?.matches("[data-opens]")) /** @type {HTMLDialogElement} */ (button.nextElementSibling).showModal();
  if (button?.matches("[data-closes]")) button.closest("dialog")?.close();
  if (button?.matches("[data-copies]")) copy(button);
  if (button?.dataset.downloads) downloadSelected(button.dataset.downloads);
  if (button?.dataset.previews && !button.ariaBusy && button.form?.reportValidity()) void submit(button.form, button);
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
  const isEdited = document.querySelector("dialog[open], main :is(input, select, textarea):focus, main [aria-busy], main [data-edited]");
  return !document.hidden && !isEdited && !String(getSelection());
}

document.addEventListener("input", (event) => /** @type {Element} */ (event.target).closest(".filters, form.fields")?.setAttribute("data-edited", ""));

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

prepare(document);
const message = sessionStorage.getItem("message");
sessionStorage.removeItem("message");
if (message && find("#toast")) toast(message);
if (find("main[data-live]")) void keepRefreshing();
