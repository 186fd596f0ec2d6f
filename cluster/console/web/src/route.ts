// The route is kept in the URL fragment, so that Back, reload and bookmarks work.
import { useSyncExternalStore } from "react";

export const href = (page: string, subject?: string) => `#/${page}${subject ? `/${encodeURIComponent(subject)}` : ""}`;

export const leasesHref = (filters: Record<string, string>) => href("leases", `${new URLSearchParams(filters)}`);

function subscribe(changed: () => void) {
  addEventListener("hashchange", changed);
  return () => removeEventListener("hashchange", changed);
}

export function useRoute() {
  const [, page = "", ...rest] = useSyncExternalStore(subscribe, () => location.hash).split("/");
  try {
    return { page, subject: decodeURIComponent(rest.join("/")) };
  } catch {
    return { page, subject: rest.join("/") };
  }
}
