// The locks card: voters, quorum and holders. It appears once a member is a voter.

import { read } from "./api.js";
import { byId, el, setText } from "./dom.js";
import { visible } from "./format.js";

const PAUSE_MS = 2000;

export class Locks {
  #hasVoters = false;
  #polling = false;
  #shown = null;

  follow({ members }) {
    this.#hasVoters = members.some((member) => member.attributes?.["_rumord.voter"]);
    if (this.#hasVoters && !this.#polling) {
      this.#poll();
    }
  }

  async #poll() {
    this.#polling = true;
    while (this.#hasVoters) {
      try {
        const group = await read("v1/voters");
        this.#render(group, group.state === "ready" ? (await read("v1/locks")).locks : []);
      } catch (error) {
        // An embedded node has no lock routes, so it is never asked again.
        if (error.status === 404) {
          return;
        }
        this.#render({ state: "unknown", problem: error.message, voters: [] }, []);
      }
      await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
    }
    byId("locks").hidden = true;
    this.#polling = false;
  }

  #render({ state, problem, voters }, locks) {
    byId("locks").hidden = false;
    const roles = voters.map(({ name, role }) => `${visible(name)} ${role}`);
    // Rebuilding unchanged rows would clear the user's selection.
    const shown = JSON.stringify([problem, roles, locks.map(({ token }) => token)]);
    if (shown === this.#shown) {
      return;
    }
    this.#shown = shown;
    const summary = state === "ready" ? `quorum, ${locks.length} held` : state.replace("-", " ");
    setText(byId("locks-state"), summary);
    byId("holders").replaceChildren(
      el("li", {}, "Voters: ", roles.map((role) => el("span", { class: "chip" }, role)),
        problem ? el("p", {}, visible(problem)) : null),
      ...locks.map(({ name, member, token, value }) => el("li", {},
        el("b", {}, visible(name)), ` on ${visible(member)}`,
        el("code", {}, `token ${token}`), visible(value))));
  }
}
