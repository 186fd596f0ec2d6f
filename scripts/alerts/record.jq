# Turns the raw samples of scripts/alerts/fire.sh into a test for promtool. A second of the run becomes $speed seconds,
# so the test runs against the rules as they are shipped.

def series: .metric | (.__name__ // "") + "{" + (del(.__name__) | to_entries | map("\(.key)=\"\(.value)\"") | join(",")) + "}";
def moment: "\((. - $from) * $speed)s";

# promtool's clock begins at 0, so times of day keep their distance from the scrape. Rounding keeps the file small.
def replayed($name; $step):
    .[0] as $at | .[1] as $text
    | if $text == "+Inf" then "Inf"
      else $text | tonumber
        | if $name == "leasehold_time_seconds" then (. - $at | round) + $step * $speed
          elif $name | test("timestamp_seconds$") then . - $from
          elif $name | test("_sum$") then . * 100 | round / 100
          elif $name | test("free_bytes$") then (. / 1048576 | round) * 1048576
          elif $name | test("left_seconds$") then round
          else . end
        | if . == 0 then 0 else . end
      end;

# One value for each second. Where a series ends, Prometheus marks it as stale. Other holes are scrapes that came late.
def steps:
    .metric.__name__ as $name
    | (reduce .values[] as $sample ([]; ($sample[0] - $from | ceil) as $step
        | if $step < 0 then . else .[$step] = ($sample | replayed($name; $step)) end)) as $values
    | [range($until - $from) | $values[.] // if . > 0 and $values[. - 1] != null and $values[. + 1] == null then "stale" else "_" end];

# Runs of equal steps, in promtool's notation: 5+2x3 is 5 7 9 11.
def packed:
    reduce .[] as $value ([];
        .[-1] as $run
        | if $run == null then [{first: $value, last: $value, more: 0}]
          elif ([$value, $run.last] | all(type == "number" and . == floor and . < 1e15)) and ($run.more == 0 or $value - $run.last == $run.by)
          then .[-1] += {by: ($value - $run.last), last: $value, more: ($run.more + 1)}
          elif $value == $run.last and $value != "Inf" and ($run.by // 0) == 0 then .[-1] += {by: 0, more: ($run.more + 1)}
          else . + [{first: $value, last: $value, more: 0}] end)
    | map(if .more == 0 then "\(.first)"
          elif .first == "_" then "_x\(.more + 1)"
          elif .more == 1 then "\(.first) \(.last)"
          else "\(.first)\(if .by < 0 then "" else "+" end)\(.by)x\(.more)" end)
    | join(" ");

def test_of($expr; $at; $labels):
    "      - expr: '\($expr)'\n        eval_time: \($at | moment)\n        exp_samples:"
    + if $labels == [] then " []" else $labels | map("\n          - {labels: '\(.)', value: 1}") | add end;

add | unique_by(.metric) | map(select(.metric.__name__ == "ALERTS")) as $alerts
| "# Written by `scripts/alerts/fire.sh PROGRAM --record`: the series of a real run, and the alerts that fired in it.",
  "rule_files: [../alerts.yml]",
  "evaluation_interval: \($speed)s",
  "tests:",
  "  - interval: \($speed)s",
  "    promql_expr_test:",
  "      # A drained frontend and another leader fire nothing. Nor does the healthy cluster.",
  test_of("count_over_time(ALERTS{alertstate=\"firing\"}[1d])"; $healthy; []),
  test_of("count_over_time(ALERTS{alertstate=\"firing\",job!=\"leasehold\"}[1d])"; $until - 2; []),
  ($fired | split("\n")[] | select(. != "") | split(" ") as [$alert, $began, $at]
    | "ALERTS{alertname=\"\($alert)\",alertstate=\"firing\"}" as $expr
    # The set of alerts is compared at a moment around which it stood still.
    | def firing($when): [$alerts[] | select(.metric.alertname == $alert and any(.values[]; (.[0] - $when | fabs) < 0.6)) | series];
      (($at | tonumber) + 2) as $soon
    | (first(range($soon; $soon + 20) | select(firing(.) != [] and firing(. - 2) == firing(.) and firing(. + 1) == firing(.))) // $soon) as $later
    | "      # Before and after: \(split(" ")[3:] | join(" "))",
      test_of($expr; ($began | tonumber) - 1; []),
      test_of($expr; $later; firing($later))),
  "    input_series:",
  (.[] | select(.metric.__name__ != "ALERTS") | "      - series: '\(series)'\n        values: \(steps | packed)")
