import type { ComponentProps } from "react";

export type Values = Record<string, string | undefined>;

export const valuesOf = (form: HTMLFormElement): Values =>
  Object.fromEntries([...new FormData(form)].map(([name, value]) => [name, `${value}`.trim()]));

/** Splits a list as people type it. */
export const listOf = (text = "") => text.split(/[\s,;]+/).filter(Boolean);

export function Field({ label, ...input }: { label: string } & ComponentProps<"input">) {
  return (
    <label>
      {label} <input spellCheck={false} autoCapitalize="none" autoComplete="off" {...input} />
    </label>
  );
}

/** `none` labels the empty value. */
export function Choice(props: { label: string; name: string; none: string; options: string[]; chosen?: string }) {
  const { label, name, none, options, chosen = "" } = props;
  return (
    <label>
      {label}{" "}
      <select name={name} defaultValue={chosen}>
        {[...new Set(["", ...options, chosen])].map((option) => (
          <option key={option} value={option}>
            {option || none}
          </option>
        ))}
      </select>
    </label>
  );
}
