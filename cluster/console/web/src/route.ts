// The route is kept in the URL fragment, so that Back, reload and bookmarks work.
import { useSyncExternalStore } from "react";

export const href = (page: string, subject?: string) => `#/${page}${subject ? `/${encodeURIComponent(subject)}` : ""}`;

export const leasesHref = (filters: Record<string, string>) => href("leases", `${new URLSearchParams(filters)}`);

function subscribe(changed: () => void) {
  addEventListener("hashchange", changed);
  return () => removeEventListener("hashchange", changed);
}

export function useRoute() {
  const [path = "", query = ""] = useSyncExternalStore(subscribe, () => location.hash).split("?");
  const [, page = "", ...rest] = path.split("/");
  try {
    return { page, query, subject: decodeURIComponent(rest.join("/")) };
  } catch {
    return { page, query, subject: rest.join("/") };
  }
}
