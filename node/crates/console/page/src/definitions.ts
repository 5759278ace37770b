/** LwM2M object definitions: the names, types and units of resources (docs/lwm2m-objects.md). */
import { createContext } from "preact";
import { useCallback } from "preact/hooks";
import { ask } from "./api";
import { useLive } from "./live";

export interface ObjectDefinition {
  id: number;
  name: string;
  resources: { id: number; name: string; operations: string; type: string | null; unit: string }[];
}

/** Loads the definitions of these objects. An object without a definition is missing from the result. */
export function useDefinitions(ids: number[]) {
  const list = [...new Set(ids)].join(",");
  return useLive(async signal => (list ? (await ask<{ objects: ObjectDefinition[] }>(`lwm2m-objects?ids=${list}`, { signal })).objects : []), list ? 30_000 : 0, list);
}

/** Converts the name of a reading into the text that the page shows. */
export const ReadingLabel = createContext((name: string) => name);

/** Labels the readings of an LwM2M device: `r1` in the container `object3424` becomes `r1 Cumulated water volume`. */
export function useReadingLabel(container: string) {
  const id = Number(/\/scls\/[^/]+\/containers\/(?:[^/]+-)?object(\d+)(?:-\d+)?$/.exec(container)?.[1]);
  const { data, error } = useDefinitions(id < 2 ** 16 ? [id] : []);
  const label = useCallback(
    (name: string) => {
      const resource = Number(/^r(\d+)(\.\d+)?$/.exec(name)?.[1]);
      const definition = data?.[0]?.resources.find(({ id }) => id === resource);
      return definition ? `${name} ${definition.name}` : name;
    },
    [data],
  );
  return { label, error };
}
