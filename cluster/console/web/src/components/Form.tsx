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

/** In an error such as `valid_lifetime: …`, replaces the API's name of a field with its label in `form`. */
export function withLabel(message: string, form: HTMLFormElement): string {
  return message.replace(/^[\w.]+(?=: )/, (name) => {
    const input = form.elements.namedItem(name);
    return (input instanceof HTMLInputElement && input.labels?.[0]?.textContent.trim()) || name;
  });
}

interface ChoiceProps {
  label: string;
  name: string;
  /** Labels the empty value. */
  none: string;
  options: string[];
  labels?: Record<string, string>;
  chosen?: string;
}

export function Choice({ label, name, none, options, labels, chosen = "" }: ChoiceProps) {
  return (
    <label>
      {label}{" "}
      <select name={name} defaultValue={chosen}>
        {[...new Set(["", ...options, chosen])].map((option) => (
          <option key={option} value={option}>
            {labels?.[option] ?? (option || none)}
          </option>
        ))}
      </select>
    </label>
  );
}
