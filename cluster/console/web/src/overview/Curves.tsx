import { useEffect, useRef, useState } from "react";
import uPlot from "uplot";
import { useCluster } from "../cluster";
import { count, micros, WAIT_MAX_US } from "../words";

/** So many colours the styles have, as --series-0 and so on. */
const COLOURS = 6;
const MINUTES = [1, 5, 15, 60];

type Values = (number | null)[];

export function Curves() {
  const { points: all, frontends } = useCluster();
  const [minutes, setMinutes] = useState(1);
  const until = (all.at(-1)?.unix_ms ?? Date.now()) / 1000;
  const range: [number, number] = [until - minutes * 60, until];
  const points = all.filter((point) => point.unix_ms / 1000 >= range[0]);
  const times = points.map((point) => point.unix_ms / 1000);
  const answers = frontends.map(({ info: { name } }): [string, Values] => [
    name,
    points.map((point) => (Object.hasOwn(point.answers, name) ? (point.answers[name] ?? null) : null)),
  ]);
  const waits = ["p50", "p99"].map((name, at): [string, Values] => [
    name,
    points.map(({ waits_us }) => (waits_us[at] ? Math.min(waits_us[at], WAIT_MAX_US) : null)),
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
        <Chart title="Replies/s" {...{ times, range }} series={answers} words={count} />
        <Chart title="Response time (slowest frontend)" {...{ times, range }} series={waits} words={micros} />
      </div>
    </section>
  );
}

interface ChartProps {
  title: string;
  times: number[];
  range: [number, number];
  series: [string, Values][];
  words: (value: number) => string;
}

const HEIGHT = 150;
const clock = (seconds: number) => new Date(seconds * 1000).toLocaleTimeString("sv");

function Chart({ title, times, range, series, words }: ChartProps) {
  const holder = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(null);
  const [pointed, setPointed] = useState<number | null>(null);
  const curves = series.length;
  useEffect(() => {
    const element = holder.current as HTMLElement;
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
      hooks: { setCursor: [({ cursor }) => setPointed(cursor.idx ?? null)] },
      scales: { y: { range: (_plot, _min, max) => [0, Math.max(max * 1.1, 5)] } },
      axes: [
        { ...axis, size: 30, space: 90, values: (_, ticks) => ticks.map(clock) },
        { ...axis, size: 66, values: (_, ticks) => ticks.map(words) },
      ],
      series: [
        {},
        ...Array.from({ length: curves }, (_, at) => ({
          stroke: colour(`series-${at % COLOURS}`),
          width: 2,
          points: { show: false },
        })),
      ],
    };
    const made = new uPlot(options, undefined, element);
    plot.current = made;
    const observer = new ResizeObserver(() => made.setSize({ width: element.clientWidth, height: HEIGHT }));
    observer.observe(element);
    return () => {
      observer.disconnect();
      made.destroy();
    };
  }, [curves, words]);
  useEffect(() => {
    plot.current?.setData([times, ...series.map(([, values]) => values)], false);
    plot.current?.setScale("x", { min: range[0], max: range[1] });
  }, [times, series, range]);
  const told = (value?: number | null) => (value === null || value === undefined ? "–" : words(value));
  const highest = (values: Values) => (values.some((v) => v !== null) ? Math.max(...values.map(Number)) : null);
  const summary = series.map(([name, values]) => `${name}: max ${told(highest(values))}`).join("; ");
  const at = pointed ?? times.length - 1;
  return (
    <figure className="chart">
      <figcaption>{title}</figcaption>
      <div ref={holder} role="img" aria-label={`${title}. ${summary}`} />
      <ul className="legend">
        {series.map(([name, values], index) => (
          <li key={name}>
            <i style={{ background: `var(--series-${index % COLOURS})` }} /> {name}: {told(values[at])}
          </li>
        ))}
        {pointed !== null && <li className="quiet">at {clock(times[at] ?? 0)}</li>}
      </ul>
    </figure>
  );
}
