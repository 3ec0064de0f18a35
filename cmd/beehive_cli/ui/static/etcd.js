// The etcd members, and whether a node may go down or a member may be added.

import { badge, card, empty, h, number, region, stat, table, time } from "./dom.js";

export function etcd() {
  const content = region(draw);
  const update = (parts) => content.show(parts.get("report"), parts.get("stale"), parts.get("missing"), parts.get("isOff"));
  return { title: "etcd", elements: [h("h1", {}, "etcd"), content], streams: () => ({ etcd: { parameters: {}, update } }) };
}

function draw(report, isStale, missing, isOff) {
  if (isOff) return empty("Beehive does not observe etcd here", "That is fine if no job upgrades an etcd node, as on a managed cluster. Otherwise set the chart value `etcd.distribution`, so that such a node starts only when the quorum can spare it.");
  if (!report) return empty("There is no etcd report", `${missing}. On a server, \`beehive etcd status --direct\` asks etcd itself.`);
  const [answer, ...reason] = report.mayGoDown.split(": ");
  const stale = () => [badge("Stale", "Unknown"), " The report is stale. On a server, run ", h("code", {}, "beehive etcd status --direct"), "."];
  const verdict = isStale ? stale()
    : [badge(report.unknown ? "Stale" : answer === "No" ? "Failed" : "Passed", answer), " ", reason.join(": ")];
  return [
    card("May a node go down now?", h("p", { class: "lead" }, verdict),
      [...report.alarms, ...report.troubles, ...report.warnings, ...report.unobserved].map((text) => h("p", { class: "notice" }, text)),
      h("small", {}, `Probed by ${report.observer} `, time(report.asOf), report.observing && `. Beehive only observes: ${report.observing}`, ".")),
    card("May a member be added?", h("p", { class: "lead" }, isStale ? stale() : mayAdd(report))),
    h("div", { class: "stats" },
      stat(`${report.living} of ${report.voters}`, "voters respond"), stat(report.needed, "needed for the quorum"),
      stat(report.leader || "none", `leader in term ${report.term}`)),
    card("Members", table(["Node", "Member", "Role", "EtcdIsVoter", "Health", "Lag", "Database", "Details"], report.members.map(row))),
  ].slice(0, report.members.length ? undefined : 1);
}

function mayAdd(report) {
  if (report.mayAdd === "yes") return badge("Passed", "Yes");
  const isUnknown = report.mayAdd === report.unknown;
  return [isUnknown ? badge("Stale", "Unknown") : badge("Failed", "No"), ` ${report.mayAdd}.`];
}

function health(member) {
  if (member.reason === "NotAMember") return badge("NotAMember");
  if (member.isDoubtful || member.reason === "Unhealthy") return badge("Unhealthy");
  return badge(member.status === "True" || member.reason === "MemberIsLearner" ? "Healthy" : "Unknown");
}

function row(member) {
  return [
    h("b", {}, member.node), member.member, member.role,
    member.status === "-" ? "–" : [member.status, h("small", {}, member.reason)],
    health(member),
    member.lag === null ? "–" : number(member.lag),
    member.dbSize === null ? "–" : `${(member.dbSize / 1e6).toFixed(1)} MB`,
    [member.why || "–", member.lastSeen && h("small", {}, "last seen ", time(member.lastSeen))],
  ];
}
