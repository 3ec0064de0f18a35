// What needs a person, the most urgent first.

import { badge, card, h, link, number, prose, time, words } from "./dom.js";

const NOUNS = { jobs: "Job ", rollouts: "Rollout ", policies: "Reboot policy ", nodes: "Node " };
const MAX_NODES = 20;

export function attentionBadge({ state, severity }) {
  const isBad = severity !== "warning" || ["Failed", "Invalid"].includes(state);
  return badge(isBad ? "Failed" : "Stuck", words(state));
}

export function drawAttention(items = []) {
  const unnamed = new Set(items.filter(({ severity }) => severity === "critical").slice(MAX_NODES));
  const drawItem = (item) => h("li", {},
    h("span", {}, attentionBadge(item)),
    h("b", {}, item.view === "etcd" ? h("a", { href: "/etcd" }, "etcd") : [NOUNS[item.view], link(item.view, item.name)]),
    h("span", {}, prose(item.text),
      item.command && h("small", {}, item.since && ["It began ", time(item.since), ". "], "Next: ", h("code", {}, item.command))));
  return items.length > 0 && card("Needs attention",
    h("ul", { class: "attention" }, items.filter((item) => !unnamed.has(item)).map(drawItem)),
    unnamed.size > 0 && h("p", {}, `${number(unnamed.size)} more nodes are broken.`));
}

export const drawWarnings = (lines = []) => lines.length > 0 && card(badge("Stuck", "Warnings from the hosts"), lines.map((line) => h("p", {}, line)));
