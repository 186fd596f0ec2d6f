import { sentence } from "../words";

/** The words of an error, with what stands between backticks as code. */
export function Said({ children }: { children: string }) {
  // biome-ignore lint/suspicious/noArrayIndexKey: the parts never change their order
  return children.split("`").map((part, at) => (at % 2 ? <code key={at}>{part}</code> : part));
}

export function Problem({ children }: { children?: string }) {
  if (!children) return null;
  return (
    <p className="note bad" role="alert">
      <Said>{sentence(children)}</Said>
    </p>
  );
}
