// The text of the network file, with the program's own errors and warnings at their lines.
import { defaultKeymap, history, historyKeymap, isolateHistory } from "@codemirror/commands";
import { HighlightStyle, StreamLanguage, syntaxHighlighting } from "@codemirror/language";
import { toml } from "@codemirror/legacy-modes/mode/toml";
import { type Diagnostic, lintGutter, lintKeymap, setDiagnostics } from "@codemirror/lint";
import { searchKeymap } from "@codemirror/search";
import { StateEffect, StateField, type Text } from "@codemirror/state";
import { Decoration, EditorView, highlightSpecialChars, keymap, lineNumbers } from "@codemirror/view";
import { tags } from "@lezer/highlight";
import { useEffect, useEffectEvent, useRef, useState } from "react";
import { call, messageOf } from "../api";
import { Problem, Said } from "../parts/Problem";
import { counted } from "../words";
import type { Draft } from "./draft";

interface Finding {
  /** From 1; 0 for the whole file. */
  line: number;
  field: string;
  message: string;
  is_warning: boolean;
}

const CHECK_AFTER_MS = 400;

const wordsOf = ({ field, message }: Finding) => (field ? `${field}: ${message}` : message);
const lineOf = (doc: Text, { line }: Finding) => doc.line(Math.min(Math.max(line, 1), doc.lines));

/** The styles show these words below their lines. An element there would make the browser join lines as people type. */
function inPlace(doc: Text, findings: Finding[]) {
  const lines = [...new Set(findings.map((finding) => lineOf(doc, finding).from))].map((from) => {
    const here = findings.filter((finding) => lineOf(doc, finding).from === from);
    const tone = here.every((finding) => finding.is_warning) ? "warn" : "bad";
    return Decoration.line({ class: tone, attributes: { "data-message": here.map(wordsOf).join("\n") } }).range(from);
  });
  return Decoration.set(lines, true);
}

const found = StateEffect.define<Finding[]>();
const messages = StateField.define({
  create: () => Decoration.none,
  update(old, { effects, changes, newDoc }) {
    const findings = effects.find((effect) => effect.is(found))?.value as Finding[] | undefined;
    return findings ? inPlace(newDoc, findings) : old.map(changes);
  },
  provide: (field) => EditorView.decorations.from(field),
});

function mark(view: EditorView, findings: Finding[]) {
  const underline = (finding: Finding): Diagnostic => {
    const { from, to } = lineOf(view.state.doc, finding);
    return { from, to, severity: finding.is_warning ? "warning" : "error", message: wordsOf(finding) };
  };
  view.dispatch(setDiagnostics(view.state, findings.map(underline)), { effects: found.of(findings) });
}

// Tab is not bound, so that it leaves the editor.
const extensions = [
  lintGutter(),
  lineNumbers(),
  highlightSpecialChars(),
  history(),
  messages,
  EditorView.lineWrapping,
  EditorView.contentAttributes.of({ "aria-label": "Network file", tabindex: "0" }),
  keymap.of([...defaultKeymap, ...historyKeymap, ...searchKeymap, ...lintKeymap]),
  StreamLanguage.define(toml),
  syntaxHighlighting(
    HighlightStyle.define([
      { tag: tags.comment, color: "var(--quiet)" },
      { tag: tags.string, color: "var(--good)" },
      { tag: [tags.atom, tags.number], color: "var(--accent)" },
    ]),
  ),
];

export function Editor({ draft: { text, loaded }, onChange }: { draft: Draft; onChange: (text: string) => void }) {
  const holder = useRef<HTMLDivElement>(null);
  const [view, setView] = useState<EditorView>();
  const [checked, setChecked] = useState<{ problems?: Finding[]; more?: number; error?: string }>({});
  const changed = useEffectEvent(onChange);
  const latestText = useEffectEvent(() => text);
  useEffect(() => {
    const listener = EditorView.updateListener.of(({ docChanged, state }) => docChanged && changed(`${state.doc}`));
    const parent = holder.current as HTMLElement;
    const made = new EditorView({ parent, doc: latestText(), extensions: [extensions, listener] });
    setView(made);
    return () => made.destroy();
  }, []);
  // While somebody types, `text` is a moment behind the editor, and must not be written back.
  // biome-ignore lint/correctness/useExhaustiveDependencies: a load is the reason to replace the text
  useEffect(() => {
    if (!view || `${view.state.doc}` === latestText()) return;
    const changes = { from: 0, to: view.state.doc.length, insert: latestText() };
    view.dispatch({ changes, annotations: isolateHistory.of("full") });
  }, [view, loaded]);
  useEffect(() => {
    if (!view) return;
    const abort = new AbortController();
    const check = async () => {
      const outcome: typeof checked = await call<typeof checked>("check", { text }, abort.signal).catch((error) => ({
        error: messageOf(error),
      }));
      if (abort.signal.aborted) return;
      mark(view, outcome.problems ?? []);
      setChecked(outcome);
    };
    const timer = setTimeout(check, CHECK_AFTER_MS);
    return () => {
      clearTimeout(timer);
      abort.abort();
    };
  }, [view, text]);
  const goTo = (finding: Finding) => {
    const anchor = view ? lineOf(view.state.doc, finding).from : 0;
    view?.dispatch({ selection: { anchor }, effects: EditorView.scrollIntoView(anchor, { y: "center" }) });
    view?.focus();
  };
  const { problems = [], more, error } = checked;
  const errors = problems.filter((finding) => !finding.is_warning).length;
  return (
    <>
      <div ref={holder} className="editor" />
      <Problem>{error}</Problem>
      <p role="status">
        {checked.problems && `${counted(errors, "error")}, ${counted(problems.length - errors, "warning")}`}
        {more ? ` (${more} more not shown)` : ""}
      </p>
      <ul className="findings" aria-label="Errors and warnings">
        {problems.map((finding) => (
          <li key={`${finding.line} ${wordsOf(finding)}`}>
            <button type="button" className="small" onClick={() => goTo(finding)}>
              {`${finding.is_warning ? "Warning" : "Error"} ${finding.line ? `on line ${finding.line}` : "in file"}`}
            </button>{" "}
            <Said>{wordsOf(finding)}</Said>
          </li>
        ))}
      </ul>
    </>
  );
}
