import { useLayoutEffect, useRef, useState } from "react";

export interface Line {
  /** Both ends are values of `data-box`. */
  from: string;
  to: string;
  kind: "heard" | "answers" | "stands-by" | "broken";
}

/** Draws lines between sibling boxes at their rendered positions. */
export function Lines({ lines }: { lines: Line[] }) {
  const svg = useRef<SVGSVGElement>(null);
  const [paths, setPaths] = useState<{ id: string; kind: string; d: string }[]>([]);
  useLayoutEffect(() => {
    const container = svg.current?.parentElement as HTMLElement;
    const draw = () => {
      const { left, top } = container.getBoundingClientRect();
      const all = [...container.querySelectorAll<HTMLElement>("[data-box]")];
      const boxes = new Map(all.map((box) => [box.dataset.box, box.getBoundingClientRect()]));
      const path = ({ from, to, kind }: Line) => {
        const [a, b] = [boxes.get(from), boxes.get(to)];
        if (!a || !b) return [];
        const [x0, y0] = [a.right - left, a.top + a.height / 2 - top];
        const [x1, y1] = [b.left - left, b.top + b.height / 2 - top];
        const middle = (x0 + x1) / 2;
        return { id: `${from} ${to}`, kind, d: `M${x0} ${y0}C${middle} ${y0} ${middle} ${y1} ${x1} ${y1}` };
      };
      setPaths(lines.flatMap(path));
    };
    // The observer also fires once initially.
    const observer = new ResizeObserver(draw);
    observer.observe(container);
    return () => observer.disconnect();
  }, [lines]);
  return (
    <svg ref={svg} className="lines" aria-hidden="true">
      {paths.map(({ id, kind, d }) => (
        <path key={id} className={kind} d={d} />
      ))}
    </svg>
  );
}
