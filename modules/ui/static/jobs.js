// The list of jobs.

import { OUTCOMES, badge, card, empty, h, link, progress, region, table, time, withPrefix } from "./dom.js";

export function jobs() {
  const list = region((rows) => rows.length ? card("", jobTable(rows))
    : empty("No jobs yet", "Create one with `beehive job create --version v1.23.0 --selector region=north`."));
  return {
    title: "Jobs",
    elements: [h("h1", {}, "Jobs"), list],
    streams: () => ({ jobs: { parameters: {}, update: (parts) => list.show(withPrefix(parts, "job:")) } }),
  };
}

export const release = ({ target, version, isRollback }) => [target, isRollback && "back to", version].filter(Boolean).join(" ");

export const jobProgress = (job) => progress(job.counts, { ...OUTCOMES, Successful: job.outcome });

export function jobTable(rows) {
  const newestFirst = rows.toSorted((one, other) => other.created.localeCompare(one.created) || other.name.localeCompare(one.name));
  return table(["Job", "Version", "Phase", "Nodes", "Created"], newestFirst.map((job) => [
    [link("jobs", job.name), job.stage && h("small", {}, `stage ${job.stage}`), job.kind !== "NodeUpgradeJob" && h("small", {}, job.kind)],
    release(job), badge(job.phase), jobProgress(job), time(job.created),
  ]));
}
