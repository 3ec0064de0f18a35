// The list of jobs.

import { OUTCOMES, badge, card, empty, h, link, progress, region, searchField, sortedTable, time, withPrefix } from "./dom.js";

export function jobs({ setParameters }) {
  let rows, search;
  const field = searchField("q", "Search", "Name, version, phase", setParameters);
  const list = region((all, text, by) => {
    if (!all.length) return empty("No jobs yet", "Create one with `beehive job create --version v1.23.0 --selector region=north`.");
    const found = all.filter((job) => [job.name, job.kind, job.title, job.phase, job.rollout].join(" ").toLowerCase().includes(text));
    if (!found.length) return empty("No job matches", "Change the search.");
    return card("", jobTable(found, { by, change: (sort) => setParameters({ sort }) }));
  });
  const show = () => rows && list.show(rows, (search.get("q") ?? "").trim().toLowerCase(), search.get("sort") ?? "-Created");
  const update = (parts) => {
    rows = withPrefix(parts, "job:");
    show();
  };
  return {
    title: "Jobs",
    elements: [h("div", { class: "heading" }, h("h1", {}, "Jobs"), h("div", { class: "filters", role: "search" }, field)), list],
    streams(parameters) {
      field.follow(search = parameters);
      show();
      return { jobs: { parameters: {}, update } };
    },
  };
}

export const jobProgress = (job) => progress(job.counts, { ...OUTCOMES, Successful: job.outcome });

const COLUMNS = {
  Job: [(job) => [link("jobs", job.name), job.stage && h("small", {}, `stage ${job.stage}`)], (job) => job.name],
  Change: [(job) => job.title, (job) => job.title],
  Phase: [(job) => badge(job.phase), (job) => job.phase],
  Nodes: [jobProgress, (job) => job.counts.Failure + job.counts.Unknown],
  Created: [(job) => time(job.created), (job) => job.created],
};

export const jobTable = (rows, sorting = { by: "-Created" }) => sortedTable(COLUMNS, rows, sorting);
