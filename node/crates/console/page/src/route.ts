/**
 * Where one is: `#/<page>/<path of a resource>?<query>`. Every view has such an address, to be kept or sent to a colleague.
 * `as`, the entity in whose name the tree is read, goes along from view to view.
 */
import { useEffect, useState } from "preact/hooks";

export interface Route {
  page: string;
  /** With sclBase and as it is escaped, or empty. */
  path: string;
  query: URLSearchParams;
}

export function here(hash = location.hash): Route {
  const [way = "", query = ""] = hash.replace(/^#\/?/, "").split(/\?(.*)/s);
  const [page = "", ...segments] = way.split("/");
  return { page: page || "cluster", path: segments.length ? `/${segments.join("/")}` : "", query: new URLSearchParams(query) };
}

/** The address of a view. What is undefined or empty is left out. */
export function to(page: string, path = "", query: Record<string, string | undefined> = {}): string {
  const pairs = Object.entries({ as: here().query.get("as") ?? undefined, ...query });
  const set = pairs.filter((pair): pair is [string, string] => !!pair[1]);
  return `#/${page}${path}${set.length ? `?${new URLSearchParams(set)}` : ""}`;
}

export function go(address: string, replace = false) {
  if (replace) history.replaceState(null, "", address);
  else location.hash = address;
  if (replace) dispatchEvent(new HashChangeEvent("hashchange"));
}

export function useRoute(): Route {
  const [route, setRoute] = useState(here);
  const rendered = location.hash;
  useEffect(() => {
    const changed = () => setRoute(here());
    addEventListener("hashchange", changed);
    // Effects run after the first paint, so the address may have changed since it was read.
    if (location.hash !== rendered) changed();
    return () => removeEventListener("hashchange", changed);
  }, []);
  return route;
}
