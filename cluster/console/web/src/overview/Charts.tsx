import { useEffect, useRef, useState } from "react";
import uPlot from "uplot";
import { useCluster } from "../cluster";
import { count, LATENCY_MAX_US, micros } from "../format";

/** The number of `--series-N` colours in the stylesheet. */
const COLOURS = 6;
const MINUTES = [1, 5, 15, 60];

type Values = (number | null)[];

export function Charts() {
  const { points: all, frontends } = useCluster();
  const [minutes, setMinutes] = useState(1);
  const until = (all.at(-1)?.unix_ms ?? Date.now()) / 1000;
  const range: [number, number] = [until - minutes * 60, until];
  const points = all.filter((point) => point.unix_ms / 1000 >= range[0]);
  const times = points.map((point) => point.unix_ms / 1000);
  const replyRates = frontends.map(({ info: { name } }): [string, Values] => [
    name,
    points.map(({ rates }) => rates.get(name)?.answers ?? null),
  ]);
  const latencies = ["p50", "p99"].map((name, at): [string, Values] => [
    name,
    points.map(({ rates }) => {
      const slowest = Math.max(0, ...[...rates.values()].map((rates) => rates?.waits_us[at] ?? 0));
      return Math.min(slowest, LATENCY_MAX_US) || null;
    }),
  ]);
  return (
    <section className="card" aria-labelledby="curves">
      <div className="row spread">
        <h2 id="curves">Traffic and latency</h2>
        <select aria-label="Time range" value={minutes} onChange={(event) => setMinutes(+event.target.value)}>
          {MINUTES.map((minutes) => (
            <option key={minutes} value={minutes}>{`Last ${minutes} min`}</option>
          ))}
        </select>
      </div>
      <div className="halves">
        <Chart title="Replies/s" {...{ times, range }} series={replyRates} format={count} />
        <Chart title="Response time (slowest frontend)" {...{ times, range }} series={latencies} format={micros} />
      </div>
    </section>
  );
}

interface ChartProps {
  title: string;
  times: number[];
  range: [number, number];
  series: [string, Values][];
  format: (value: number) => string;
}

const HEIGHT = 150;
const clock = (seconds: number) => new Date(seconds * 1000).toLocaleTimeString("sv");

function Chart({ title, times, range, series, format }: ChartProps) {
  const container = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(null);
  const [hovered, setHovered] = useState<number | null>(null);
  const seriesCount = series.length;
  useEffect(() => {
    const element = container.current as HTMLElement;
    // A canvas cannot use CSS variables. Resolve them on every redraw so that the colours follow the theme.
    const colour = (name: string) => () => {
      element.style.color = `var(--${name})`;
      return getComputedStyle(element).color;
    };
    const line = { stroke: colour("line"), width: 1 };
    const axis = { stroke: colour("quiet"), grid: line, ticks: line };
    const options: uPlot.Options = {
      width: element.clientWidth,
      height: HEIGHT,
      legend: { show: false },
      cursor: { y: false, drag: { x: false }, points: { show: false } },
      hooks: { setCursor: [({ cursor }) => setHovered(cursor.idx ?? null)] },
      scales: { y: { range: (_plot, _min, max) => [0, Math.max(max * 1.1, 5)] } },
      axes: [
        { ...axis, size: 30, space: 90, values: (_, ticks) => ticks.map(clock) },
        { ...axis, size: 66, values: (_, ticks) => ticks.map(format) },
      ],
      series: [
        {},
        ...Array.from({ length: seriesCount }, (_, at) => ({
          stroke: colour(`series-${at % COLOURS}`),
          width: 2,
          points: { show: false },
        })),
      ],
    };
    const chart = new uPlot(options, undefined, element);
    plot.current = chart;
    const observer = new ResizeObserver(() => chart.setSize({ width: element.clientWidth, height: HEIGHT }));
    observer.observe(element);
    return () => {
      observer.disconnect();
      chart.destroy();
    };
  }, [seriesCount, format]);
  useEffect(() => {
    plot.current?.setData([times, ...series.map(([, values]) => values)], false);
    plot.current?.setScale("x", { min: range[0], max: range[1] });
  }, [times, series, range]);
  const label = (value?: number | null) => (value === null || value === undefined ? "–" : format(value));
  const highest = (values: Values) => (values.some((v) => v !== null) ? Math.max(...values.map(Number)) : null);
  const summary = series.map(([name, values]) => `${name}: max ${label(highest(values))}`).join("; ");
  const at = hovered ?? times.length - 1;
  return (
    <figure className="chart">
      <figcaption>{title}</figcaption>
      <div ref={container} role="img" aria-label={`${title}. ${summary}`} />
      <ul className="legend">
        {series.map(([name, values], index) => (
          <li key={name}>
            <i style={{ background: `var(--series-${index % COLOURS})` }} /> {name}: {label(values[at])}
          </li>
        ))}
        {hovered !== null && <li className="quiet">at {clock(times[at] ?? 0)}</li>}
      </ul>
    </figure>
  );
}
