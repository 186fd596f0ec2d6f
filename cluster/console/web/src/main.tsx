import "uplot/dist/uPlot.min.css";
import "./styles/base.css";
import "./styles/cluster.css";
import "./styles/editor.css";
import { createRoot } from "react-dom/client";
import { App } from "./App";
import { connection, isLocal, storeKey } from "./api";
import { SessionProvider } from "./session";

storeKey();
// Read once, so that this tab cannot switch to another cluster if a new console reuses the port.
if (isLocal) connection.bearer = localStorage.getItem("key");
// After a restart on the same port, the new link differs only in its fragment, so the browser would not reload.
addEventListener("hashchange", () => storeKey() && location.reload());
createRoot(document.getElementById("page") as HTMLElement).render(
  <SessionProvider>
    <App />
  </SessionProvider>,
);
