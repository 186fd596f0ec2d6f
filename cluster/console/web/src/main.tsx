import "uplot/dist/uPlot.min.css";
import "./styles/base.css";
import "./styles/cluster.css";
import "./styles/editor.css";
import { createRoot } from "react-dom/client";
import { App } from "./App";
import { storeKey } from "./api";

storeKey();
// After a restart on the same port, the new link differs only in its fragment, so the browser would not reload.
addEventListener("hashchange", () => storeKey() && location.reload());
createRoot(document.getElementById("page") as HTMLElement).render(<App />);
