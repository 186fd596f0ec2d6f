// Shows and edits a link's DHCP options.
import { useCluster } from "../cluster";
import { Field, listOf, type Values } from "../components/Form";

export type Options = Record<string, unknown>;

/** Defined by build.js. */
declare const STANDARD_OPTIONS: { name: string; code: number }[];

/** These lists have an input even if they are not set. */
const COMMON: Record<string, string> = { dns_servers: "DNS servers", domain_search: "Domain search list" };

const isWordList = (value: unknown): value is string[] =>
  Array.isArray(value) &&
  value.length > 0 &&
  value.every((item) => typeof item === "string" && listOf(item)[0] === item);

function optionText(value: unknown): string {
  if (isWordList(value)) return value.join(", ");
  return typeof value === "string" ? value : (JSON.stringify(value) ?? "");
}

/** The name, value and scope of each option. Later scopes override earlier ones. */
export function optionRows(scopes: Record<string, Options | undefined>): string[][] {
  const rows = new Map<string, string[]>();
  for (const [scope, { unset, ...options } = {}] of Object.entries(scopes)) {
    for (const [name, value] of Object.entries(options)) rows.set(name, [name, optionText(value), scope]);
    for (const name of isWordList(unset) ? unset : []) rows.set(name, [name, "not sent", scope]);
  }
  return [...rows.values()];
}

/** Reads text in the form that `old` had. */
function parse(name: string, text: string, old: unknown): unknown {
  if (typeof old === "string") return text;
  const isList = name in COMMON || isWordList(old);
  if (isList && !text.startsWith("[")) return listOf(text);
  try {
    return JSON.parse(text);
  } catch {
    if (/^[[{"]/.test(text)) throw new Error(`${name}: write a list as ["a", "b"], and a table as {"key": "value"}`);
    return text;
  }
}

const namesOf = (options: Options) => [...new Set([...Object.keys(COMMON), ...Object.keys(options)])];

export function OptionFields({ options }: { options: Options }) {
  const custom = useCluster().network.option?.filter(({ enterprise }) => !enterprise) ?? [];
  const suggested = [...custom, ...STANDARD_OPTIONS].filter(({ name }) => !namesOf(options).includes(name));
  return (
    <>
      {namesOf(options).map((name) => (
        <Field
          key={name}
          name={`options.${name}`}
          label={COMMON[name] ?? name}
          placeholder="As for the whole network"
          defaultValue={optionText(options[name])}
        />
      ))}
      <Field name="option" label="Another option" placeholder="e.g. sntp_servers" list="option-names" />
      <Field name="value" label="Its value" placeholder="e.g. 2001:db8::123" />
      <datalist id="option-names">
        {suggested.map(({ name, code }) => (
          <option key={name} value={name}>{`${name} (${code})`}</option>
        ))}
      </datalist>
    </>
  );
}

/** `isList` is how to read the value of an option that is added. */
export function editedOptions(old: Options, values: Values, isList: boolean): Options | undefined {
  const options = { ...old };
  for (const name of namesOf(old)) {
    const text = values[`options.${name}`] ?? "";
    // Untouched options keep their exact value.
    if (text === optionText(old[name]).trim()) continue;
    if (text) options[name] = parse(name, text, old[name]);
    else delete options[name];
  }
  const { option, value } = values;
  if (!option !== !value) throw new Error("give both the name and the value of the other option");
  if (option && value) options[option] = isList ? listOf(value) : parse(option, value, undefined);
  return Object.keys(options).length > 0 ? options : undefined;
}
