"""Valid PromQL queries, each with the metrics that it names."""

QUERIES = {
    "up == 0": "up",
    'rate(errors_total{code=~"5..", path!="}a{"}[5m]) > 1e3': "errors_total",
    "sum by (site, rack) (rate(a[1h30m:1m] offset 5m)) / SUM(b) WITHOUT (node) > bool .5": "a b",
    "job:errors:rate5m > on (job) group_left (team) limits unless ignoring () c": "job:errors:rate5m limits c",
    "a * on (job) group_left b or a < Inf and a != NaN": "a b",
    '{__name__="a", job=\'b\'} or {__name__=~"c.*"} or {job="d", __name__!="e"}': "a",
    'label_replace(a @ start(), "b", `c\\`, "d\\"e", "f") # g {\n > 0x1F': "a",
    "vector(1) > time()": "",
}
