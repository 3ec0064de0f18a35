// The list of rollouts, and one rollout as a pipeline of stages.

import { actionBar } from "./actions.js";
import { badge, card, duration, empty, h, link, look, number, progress, region, table, time, withPrefix } from "./dom.js";
import { jobTable, release } from "./jobs.js";

const OUTCOMES = { Successful: "at the version", Failure: "failed" };

export function rollouts() {
  const list = region((rows) => rows.length ? card("", rolloutTable(rows))
    : empty("No rollouts yet", "Create one with `beehive rollout create north --version v1.23.0 --selector region=north`."));
  return {
    title: "Rollouts",
    elements: [h("h1", {}, "Rollouts"), list],
    streams: () => ({ rollouts: { parameters: {}, update: (parts) => list.show(withPrefix(parts, "rollout:")) } }),
  };
}

function rolloutTable(rows) {
  const byName = rows.toSorted((one, other) => one.name.localeCompare(other.name));
  return table(["Rollout", "Version", "Phase", "Nodes", "Status"], byName.map((one) => [
    link("rollouts", one.name), release(one), badge(one.phase), progress(one.counts, OUTCOMES), one.waiting || "–",
  ]));
}

export function rollout(context) {
  const title = region((one) => [
    h("h1", {}, context.name, " ", one && badge(one.phase)),
    one && h("p", { class: "muted" }, `Rollout to ${release(one)}, revision ${one.revision}`),
  ]);
  const actions = actionBar("rollout", context);
  const summary = region(drawSummary);
  const stages = region((rows) => rows && h("ol", { class: "pipeline", "aria-label": "Stages" }, rows.map(drawStage)));
  const jobs = region((rows) => rows.length > 0 && card("Jobs", jobTable(rows)));
  const update = (parts) => {
    title.show(parts.get("rollout"));
    actions.show(parts.get("actions"));
    summary.show(parts.get("rollout"), parts.get("notes"), parts.get("window"));
    stages.show(parts.get("stages"));
    jobs.show(withPrefix(parts, "job:"));
  };
  return {
    title: `Rollout ${context.name}`,
    elements: [h("div", { class: "heading" }, title, actions), summary, stages, jobs],
    streams: () => ({ rollout: { parameters: { name: context.name }, update } }),
  };
}

function drawSummary(one, notes, window) {
  if (!one) return empty("There is no such rollout", "It may have been deleted. The Rollouts view lists the others.");
  return card("",
    one.waiting && h("p", { class: "lead" }, one.waiting),
    notes.map((note) => h("p", {}, note)),
    window && h("p", {}, drawWindow(window)),
    progress(one.counts, OUTCOMES));
}

function drawWindow({ open, next, closes }) {
  const at = (moment) => [time(moment), ` (${new Date(moment).toLocaleString([], { dateStyle: "medium", timeStyle: "short" })})`];
  if (open) return ["A maintenance window is open", closes && [" and closes ", at(closes)], "."];
  return next ? ["The next maintenance window opens ", at(next), "."] : "No maintenance window will open.";
}

function drawStage(stage, index) {
  const line = (label, ...content) => h("li", {}, h("span", { class: "muted" }, label), h("span", {}, content));
  const approval = stage.isApproved ? badge("Approved") : stage.phase === "AwaitingApproval" ? badge("AwaitingApproval", "Needed now") : "manual";
  return h("li", { class: `card stage ${look(stage.phase).tone}` },
    h("div", { class: "heading" }, h("h2", {}, `${index + 1}. ${stage.name}`), badge(stage.phase)),
    progress(stage.counts),
    h("ul", {},
      stage.soakSeconds > 0 && line("Soak", duration(stage.soakSeconds), stage.soakEnds && [", ends ", time(stage.soakEnds)]),
      stage.prefetched !== null && line("Prefetched", number(stage.prefetched)),
      stage.unhealthy > 0 && line("Nodes", badge("Unhealthy", `${number(stage.unhealthy)} unhealthy`)),
      stage.checks.map((check) => line(h("span", { title: check.query }, `Check ${check.name}`), badge(check.state))),
      stage.needsApproval && line("Approval", approval)));
}
