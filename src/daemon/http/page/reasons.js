// Rewords the `reason` of an instance for people, as the agent's `problems/reason.rs` does.

const PAGE_AS_BODY =
  / Output:\s*(<(!doctype html|html|head|title|meta|body|h1|div|p|pre|!--)[>\s].*|$)/is;
const XML_PROLOGUE = /<\?xml\s.*?(?=<!doctype html|<html)/is;
const PAGE = /:?\s*<(!doctype html[>\s]|html[>\s].*<).*/is;

/** The operator's note, if the `reason` of the instance `id` is a drain. It may be empty. */
export function drainNote(reason, id) {
  const check = ["_node_maintenance", `_service_maintenance:${id}`]
    .find((it) => reason.startsWith(`${it}: `) || reason === `${it} is critical`);
  return check && reason.slice(check.length).replace(/^: |^ is critical$/, "");
}

/** The note of a drain, or else the reason without an error page. */
export function brief(reason, id) {
  return drainNote(reason, id)
    ?? reason.replace(XML_PROLOGUE, "").replace(PAGE_AS_BODY, "").replace(PAGE, "");
}
