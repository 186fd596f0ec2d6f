// Editor for the network file, with inline errors and warnings from the server.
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
import { Message, Problem } from "../components/Problem";
import { plural } from "../format";
import type { Draft, SourceFile } from "./draft";

interface Finding {
  file: string;
  /** 1-based; 0 means the whole file. */
  line: number;
  field: string;
  message: string;
  is_warning: boolean;
}

const CHECK_AFTER_MS = 400;

const describe = ({ field, message }: Finding) => (field ? `${field}: ${message}` : message);
const lineOf = (doc: Text, { line }: Finding) => doc.line(Math.min(Math.max(line, 1), doc.lines));

/** CSS renders the messages below their lines. A DOM element there would make the browser join lines during typing. */
function inlineMessages(doc: Text, findings: Finding[]) {
  const lines = [...new Set(findings.map((finding) => lineOf(doc, finding).from))].map((from) => {
    const here = findings.filter((finding) => lineOf(doc, finding).from === from);
    const tone = here.every((finding) => finding.is_warning) ? "warn" : "bad";
    return Decoration.line({ class: tone, attributes: { "data-message": here.map(describe).join("\n") } }).range(from);
  });
  return Decoration.set(lines, true);
}

const setFindings = StateEffect.define<Finding[]>();
const messages = StateField.define({
  create: () => Decoration.none,
  update(old, { effects, changes, newDoc }) {
    const findings = effects.find((effect) => effect.is(setFindings))?.value as Finding[] | undefined;
    return findings ? inlineMessages(newDoc, findings) : old.map(changes);
  },
  provide: (field) => EditorView.decorations.from(field),
});

function mark(view: EditorView, findings: Finding[]) {
  const underline = (finding: Finding): Diagnostic => {
    const { from, to } = lineOf(view.state.doc, finding);
    return { from, to, severity: finding.is_warning ? "warning" : "error", message: describe(finding) };
  };
  view.dispatch(setDiagnostics(view.state, findings.map(underline)), { effects: setFindings.of(findings) });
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

interface Props {
  draft: Draft;
  file: SourceFile;
  onChange: (text: string) => void;
  onChoose: (file: string) => void;
}

export function Editor({ draft: { files, loaded }, file: { name, text }, onChange, onChoose }: Props) {
  const container = useRef<HTMLDivElement>(null);
  const [view, setView] = useState<EditorView>();
  const [checked, setChecked] = useState<{ problems?: Finding[]; more?: number; error?: string }>({});
  const changed = useEffectEvent(onChange);
  const latestText = useEffectEvent(() => text);
  useEffect(() => {
    const listener = EditorView.updateListener.of(({ docChanged, state }) => docChanged && changed(`${state.doc}`));
    const parent = container.current as HTMLElement;
    const editor = new EditorView({ parent, doc: latestText(), extensions: [extensions, listener] });
    setView(editor);
    return () => editor.destroy();
  }, []);
  // `text` lags behind the editor during typing, so it must not be written back.
  // biome-ignore lint/correctness/useExhaustiveDependencies: `loaded` triggers the replacement
  useEffect(() => {
    if (!view || `${view.state.doc}` === latestText()) return;
    const changes = { from: 0, to: view.state.doc.length, insert: latestText() };
    const lines = latestText().split("\n");
    const differs = [...view.state.doc.iterLines(), null].findIndex((line, at) => line !== lines[at]);
    const effects = EditorView.scrollIntoView(lines.slice(0, differs).join("\n").length, { y: "center" });
    view.dispatch({ changes, effects, annotations: isolateHistory.of("full") });
  }, [view, loaded]);
  useEffect(() => {
    if (!view) return;
    const abort = new AbortController();
    const check = async () => {
      const outcome: typeof checked = await call<typeof checked>("POST", "network/check", {
        body: { files },
        signal: abort.signal,
      }).catch((error) => ({
        error: messageOf(error),
      }));
      if (abort.signal.aborted) return;
      mark(view, outcome.problems?.filter(({ file }) => file === name) ?? []);
      setChecked(outcome);
    };
    const timer = setTimeout(check, CHECK_AFTER_MS);
    return () => {
      clearTimeout(timer);
      abort.abort();
    };
  }, [view, files, name]);
  const goTo = (finding: Finding) => {
    if (finding.file !== name) return onChoose(finding.file);
    const anchor = view ? lineOf(view.state.doc, finding).from : 0;
    view?.dispatch({ selection: { anchor }, effects: EditorView.scrollIntoView(anchor, { y: "center" }) });
    view?.focus();
  };
  const { problems = [], more, error } = checked;
  const errors = problems.filter((finding) => !finding.is_warning).length;
  return (
    <>
      <div ref={container} className="editor" />
      <Problem>{error}</Problem>
      <p role="status">
        {checked.problems && `${plural(errors, "error")}, ${plural(problems.length - errors, "warning")}`}
        {more ? ` (${more} more not shown)` : ""}
      </p>
      <ul className="findings" aria-label="Errors and warnings">
        {problems.map((finding) => (
          <li key={`${finding.file} ${finding.line} ${describe(finding)}`}>
            <button type="button" className="small" onClick={() => goTo(finding)}>
              {`${finding.is_warning ? "Warning" : "Error"} ${finding.line ? `on line ${finding.line}` : "in file"}`}
              {files.length > 1 && ` (${finding.file})`}
            </button>{" "}
            <Message>{describe(finding)}</Message>
          </li>
        ))}
      </ul>
    </>
  );
}
