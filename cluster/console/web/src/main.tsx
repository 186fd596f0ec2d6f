import "uplot/dist/uPlot.min.css";
import "./styles/base.css";
import "./styles/cluster.css";
import "./styles/editor.css";
import { createRoot } from "react-dom/client";
import { App } from "./App";
import { takeKey } from "./api";

takeKey();
// The link of a new run on the same port differs only after the `#`, so the browser would not load it.
addEventListener("hashchange", () => takeKey() && location.reload());
createRoot(document.getElementById("page") as HTMLElement).render(<App />);
