import { capitalize } from "../format";

/** Renders a message, with backticked text as code. */
export function Message({ children }: { children: string }) {
  // biome-ignore lint/suspicious/noArrayIndexKey: the parts never change their order
  return children.split("`").map((part, at) => (at % 2 ? <code key={at}>{part}</code> : part));
}

export function Problem({ children }: { children?: string }) {
  if (!children) return null;
  return (
    <p className="note bad" role="alert">
      <Message>{capitalize(children)}</Message>
    </p>
  );
}

export function Notes({ label, lines, tone }: { label: string; lines: string[]; tone: string }) {
  if (lines.length === 0) return null;
  return (
    <ul aria-label={label} className={`note ${tone}`}>
      {[...new Set(lines)].map((line) => (
        <li key={line}>
          <Message>{capitalize(line)}</Message>
        </li>
      ))}
    </ul>
  );
}
