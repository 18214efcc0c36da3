// Runs a long action as a series of forms in `[data-steps]`. A form in `[data-continues]` is posted at once.

/** @returns {HTMLFormElement | null} */
function pendingStep() {
  return document.querySelector("[data-continues] form");
}

/** @returns {HTMLButtonElement | null} */
function stopButton() {
  return document.querySelector("[data-stops]");
}

function postPendingStep() {
  const form = pendingStep();
  if (stopButton()?.ariaBusy) form?.append(Object.assign(document.createElement("input"), { type: "hidden", name: "stop" }));
  form?.requestSubmit();
}

/** @param {HTMLElement} region Holds a step that has just come from the server. */
export function continueSteps(region) {
  stopButton()?.toggleAttribute("hidden", !pendingStep());
  if (pendingStep()) postPendingStep();
  else region.focus();
}

document.addEventListener("click", (event) => {
  const button = stopButton();
  if (!button || event.target !== button) return;
  button.ariaBusy = "true";
  // Ignored while a step is in flight. The next one then carries the request to stop.
  postPendingStep();
});

addEventListener("beforeunload", (event) => {
  if (pendingStep()) event.preventDefault();
});
