// The fleet: counts, versions by target, and a searchable list of nodes.

import { badge, card, empty, h, number, region, stat, sum, table, time } from "./dom.js";

export function fleet({ setParameters }) {
  const counts = region(drawCounts, { class: "stats" });
  const versions = region(drawVersions, { class: "columns" });
  const list = region((...data) => drawList(setParameters, ...data));
  const inputs = {};
  const field = (name, label, placeholder) => {
    let timer;
    const input = () => {
      clearTimeout(timer);
      timer = setTimeout(() => inputs[name].isConnected && setParameters({ [name]: inputs[name].value, page: "" }), 200);
    };
    inputs[name] = h("input", { type: "search", placeholder, spellcheck: "false", autocapitalize: "none", input });
    return h("label", {}, label, inputs[name]);
  };
  const filters = h("div", { class: "filters", role: "search" },
    field("q", "Search", "Name or version"), field("labels", "Labels", "region=north,gpu"));
  const update = (parts) => {
    counts.show(parts.get("counts"));
    versions.show(parts.get("versions"));
    list.show(parts.get("list"), parts.get("list").names.map((name) => parts.get(`node:${name}`)), parts.get("counts").all);
  };
  return {
    title: "Fleet",
    elements: [h("div", { class: "heading" }, h("h1", {}, "Fleet"), filters), counts, versions, list],
    streams(search) {
      for (const [name, input] of Object.entries(inputs)) {
        if (input !== document.activeElement) input.value = search.get(name) ?? "";
      }
      return { fleet: { parameters: Object.fromEntries(search), update } };
    },
  };
}

function drawCounts({ all, selected, connected, disconnected, ready }) {
  return all > 0 && [
    stat(number(selected), selected === all ? "nodes" : `of ${number(all)} nodes match`),
    stat(number(connected), ["connected", disconnected > 0 && h("div", {}, `${number(disconnected)} disconnected`)]),
    stat(number(ready), ["Ready", ready < selected && h("div", {}, `${number(selected - ready)} not Ready`)]),
  ];
}

function drawVersions(targets) {
  return targets.map(({ target, versions }) => {
    const total = sum(Object.fromEntries(versions));
    return card(target, h("div", { class: "versions" }, versions.map(([version, count]) => {
      const share = h("span", { class: "share" });
      share.style.width = `${(100 * count) / total}%`;
      return [h("span", {}, version), h("div", { class: "bar" }, share), h("span", {}, number(count))];
    })));
  });
}

function drawList(setParameters, { page, pages, problem }, nodes, all) {
  if (problem) return h("p", { class: "notice" }, problem);
  if (!all) return empty("No nodes are visible", "Create a token with `beehive token create`, and install the agent on a host with it.");
  if (!nodes.length) return empty("No node matches", "Change the search or the labels. `kubectl get nodes --show-labels` lists the labels.");
  const turn = (label, to) => h("button", { disabled: to < 1 || to > pages, click: () => setParameters({ page: to }) }, label);
  return card("Nodes",
    table(["Node", "Agent", "Node status", "Targets", "Current job", "Last result"], nodes.map(row)),
    pages > 1 && h("div", { class: "pager" }, turn("Previous", page - 1), `Page ${page} of ${number(pages)}`, turn("Next", page + 1)));
}

function row(node) {
  const entry = (one) => one ? [
    badge(one.phase),
    h("small", {}, h("a", { href: `/jobs/${encodeURIComponent(one.job)}?node=${encodeURIComponent(node.name)}` }, one.job)),
  ] : "–";
  const agent = node.connected === null ? badge("None", "Never connected")
    : node.connected ? badge("Connected") : [badge("Disconnected"), h("small", {}, time(node.connectedChanged))];
  return [
    h("b", {}, node.name),
    agent,
    [badge(node.ready ? "Ready" : "NotReady"), node.cordoned && h("small", {}, "cordoned")],
    Object.keys(node.targets).length ? Object.entries(node.targets).map(([name, version]) => h("div", {}, h("span", { class: "muted" }, name), ` ${version}`)) : "–",
    entry(node.currentJob),
    entry(node.lastResult),
  ];
}
