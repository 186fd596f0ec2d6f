import { useLayoutEffect, useState } from "react";

export function Theme() {
  const [scheme, setScheme] = useState(localStorage.getItem("scheme") ?? "light dark");
  useLayoutEffect(() => {
    document.documentElement.style.colorScheme = scheme;
    localStorage.setItem("scheme", scheme);
  }, [scheme]);
  return (
    <label>
      Theme{" "}
      <select value={scheme} onChange={(event) => setScheme(event.target.value)}>
        <option value="light dark">System</option>
        <option value="light">Light</option>
        <option value="dark">Dark</option>
      </select>
    </label>
  );
}
