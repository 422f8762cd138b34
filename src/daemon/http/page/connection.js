// The state of the connection to the node, and the form that asks for a token.

import { ApiError, hasToken, setToken } from "./api.js";
import { byId, setText } from "./dom.js";
import { length, visible } from "./format.js";

export class Connection {
  #heardAt = 0;
  #retryAt = 0;

  /** Calls `retry()` when the user asks for it, enters a token or comes back online. */
  constructor(retry) {
    byId("retry").addEventListener("click", retry);
    addEventListener("online", retry);
    for (const form of [byId("sign-in"), byId("events-sign-in")]) {
      form.addEventListener("submit", (event) => {
        event.preventDefault();
        setToken(form.querySelector("input").value.trim());
        form.reset();
        retry();
      });
    }
  }

  live() {
    this.#heardAt = Date.now();
    show("live", "live");
  }

  /** `name` is the node's name, if it is known. */
  lost(error, retryAt, name = "the node") {
    this.#retryAt = retryAt;
    const needsToken = error.needsToken === true;
    const reason = error instanceof ApiError ? `: ${error.message}` : "";
    const refused = hasToken() ? "The token was refused. " : "";
    setText(byId("lost-what"), needsToken
      ? `${refused}Enter a token with the scope “read”.`
      : visible(`Cannot load data from ${name}${reason}.`));
    const appears = needsToken && (byId("sign-in").hidden || byId("lost").hidden);
    show("lost", needsToken ? "token needed" : "connection lost");
    byId("sign-in").hidden = !needsToken;
    byId("retry").hidden = byId("lost-age").hidden = needsToken;
    if (appears) {
      byId("token").focus();
    }
    this.tick();
  }

  /** Updates the age of the data and the time until the next attempt. */
  tick() {
    if (!byId("lost").hidden) {
      const left = Math.max(0, Math.ceil((this.#retryAt - Date.now()) / 1000));
      const age = `The data shown is ${length(Date.now() - this.#heardAt)} old. `;
      const next = left ? `Retrying in ${left} s.` : "Retrying.";
      setText(byId("lost-age"), this.#heardAt ? age + next : next);
    }
  }
}

function show(state, words) {
  document.body.dataset.connection = state;
  setText(byId("link"), words);
  byId("lost").hidden = state !== "lost";
}
