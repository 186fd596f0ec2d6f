import { useId, useMemo, useState } from "react";
import { useCluster } from "../cluster";
import { naturally } from "../format";
import { Choice, Field } from "./Form";

/** A longer menu is hard to use, and slow to display. */
const MENU_MAX = 200;
const SUGGESTIONS_MAX = 20;

interface Props {
  label: string;
  /** Also the name of the form's field. */
  kind: "link" | "pool";
  chosen?: string;
}

/** Chooses one of the network's links or pools, or all. On a large site, it suggests names that contain the input. */
export function NameChoice({ label, kind, chosen = "" }: Props) {
  const { network } = useCluster();
  const names = useMemo(() => network[kind]?.map(({ name }) => name).sort(naturally) ?? [], [network, kind]);
  const [text, setText] = useState(chosen);
  const suggestions = useMemo(() => {
    const wanted = text.trim().toLowerCase();
    return names.filter((name) => name.includes(wanted)).slice(0, SUGGESTIONS_MAX);
  }, [names, text]);
  const id = useId();
  if (names.length <= MENU_MAX) return <Choice label={label} name={kind} none="All" options={names} chosen={chosen} />;
  return (
    <>
      <Field
        label={label}
        name={kind}
        placeholder="All"
        list={id}
        value={text}
        onChange={(event) => setText(event.target.value)}
      />
      <datalist id={id}>
        {suggestions.map((name) => (
          <option key={name} value={name} />
        ))}
      </datalist>
    </>
  );
}
