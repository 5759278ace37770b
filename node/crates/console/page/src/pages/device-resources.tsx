/** The resources of an LwM2M device with their names and units, and the operations on them. */
import { useState } from "preact/hooks";
import { useChange } from "../asking";
import type { Execution, ResourceValue } from "../command";
import { type ObjectDefinition, useDefinitions } from "../definitions";
import { OPERATIONS } from "../lwm2m";
import { Table, Trouble, When } from "../parts";
import type { Resource } from "../resource";

/** The additional field of the operations that need more than a path. */
const FIELDS: Record<string, { label: string; example: string }> = {
  observe: { label: "Attributes", example: "pmin=60" },
  attributes: { label: "Attributes", example: "pmin=60\npmax=3600" },
  write: { label: "Values", example: "5750=roof\n/1/0/1=60" },
  execute: { label: "Arguments", example: "0='on'" },
  create: { label: "Values", example: "5750=roof" },
};
const PARAMETER = /^\{urn:banyan:oma-dm\}((?:i\d+\.)?r[\d.]+)$/;

type Known = Partial<ResourceValue> & { path: string; at?: string };

interface Given {
  /** The paths of the registered objects and instances. */
  registered: string[];
  objects: (Resource & { path: string })[];
  executions: Execution[];
  as: string;
  readOnly: boolean;
  done: () => void;
}

const idsOf = (path: string) => (path.match(/\d+/g) ?? []).map(Number);

export function DeviceResources({ registered, objects, executions, as, readOnly, done }: Given) {
  const { data: definitions, error } = useDefinitions(registered.flatMap(path => idsOf(path).slice(0, 1)));
  const [chosen, setChosen] = useState("/3/0");
  const choices = registered.filter(path => idsOf(path).length > 1 || !registered.some(other => other.startsWith(`${path}/`)));
  const instance = choices.includes(chosen) ? chosen : (choices[0] ?? "");
  const objectOf = (path: string) => definitions?.find(({ id }) => id === idsOf(path)[0]);
  const resourceOf = (path: string) => objectOf(path)?.resources.find(({ id }) => id === idsOf(path)[2]);
  const commands = new Map(objects.filter(({ type }) => type === "mgmtCmd").map(({ path }) => [path.slice(path.lastIndexOf("/") + 1), path]));
  return (
    <section class="resources" aria-label="LwM2M resources">
      <h2>Resources</h2>
      <Trouble error={error} />
      <div class="fields">
        <label>
          Object
          <select value={instance} onChange={event => setChosen(event.currentTarget.value)}>
            {choices.map(path => (
              <option key={path} value={path}>
                {path} {objectOf(path)?.name}
              </option>
            ))}
          </select>
        </label>
      </div>
      {definitions && instance && !objectOf(instance) && (
        <p class="notice">
          This object has no definition. Add its XML file with <code>banyan ctl object add</code>.
        </p>
      )}
      <div class="scroll">
        <Table
          label="Resources"
          plain
          id={({ path }) => path}
          rows={rowsOf(instance, objectOf(instance), knownValues(objects, executions))}
          none="No values have been read."
          columns={[
            { name: "Path", of: ({ path }) => <code>{path}</code> },
            { name: "Name", of: ({ path, name }) => resourceOf(path)?.name ?? name ?? "–", long: true },
            { name: "Value", of: ({ value }) => <bdi>{value ?? "–"}</bdi>, long: true },
            { name: "Unit", of: ({ path, unit }) => unit ?? resourceOf(path)?.unit },
            { name: "Type", of: ({ path }) => resourceOf(path)?.type, extra: true },
            { name: "Access", of: ({ path }) => resourceOf(path)?.operations, extra: true },
            { name: "Read", of: ({ at }) => at && <When at={at} />, extra: true },
          ]}
        />
      </div>
      {!readOnly && <OperationForm key={instance} instance={instance} commands={commands} as={as} done={done} />}
    </section>
  );
}

/** Returns the newest value of each resource, from the results of commands and from management objects. */
function knownValues(objects: Resource[], executions: Execution[]): Known[] {
  const returned = executions.flatMap(({ values = [], modified }) => values.map(value => ({ ...value, at: modified })));
  const mirrored = objects.flatMap(({ attributes }) =>
    Object.entries(attributes).flatMap(([key, value]) => {
      const name = PARAMETER.exec(key)?.[1];
      if (!name) return [];
      const ids = [...idsOf(String(attributes.originalMO)).slice(0, name.startsWith("i") ? 1 : 2), ...idsOf(name)];
      return [{ path: `/${ids.join("/")}`, value: String(value), at: String(attributes.lastModifiedTime) }];
    }),
  );
  const oldestFirst = [...returned, ...mirrored].sort((one, other) => Date.parse(one.at) - Date.parse(other.at));
  return [...new Map(oldestFirst.map(value => [value.path, value])).values()];
}

/** Returns the known values of an instance, and a row for each other resource of its definition. */
function rowsOf(instance: string, definition: ObjectDefinition | undefined, known: Known[]): Known[] {
  const own = known.filter(({ path }) => path.startsWith(`${instance}/`));
  const read = new Set(own.map(({ path }) => idsOf(path)[2]));
  const defined = definition && idsOf(instance).length === 2 ? definition.resources : [];
  const unread = defined.filter(({ id }) => !read.has(id)).map(({ id }) => ({ path: `${instance}/${id}` }));
  return [...own, ...unread].sort((one, other) => one.path.localeCompare(other.path, "en", { numeric: true }));
}

function OperationForm({ instance, commands, as, done }: { instance: string; commands: Map<string, string> } & Pick<Given, "as" | "done">) {
  const { busy, error, change } = useChange(as, done);
  const [chosen, setChosen] = useState<string>();
  const [problem, setProblem] = useState("");
  const offered = OPERATIONS.filter(name => commands.has(name));
  const operation = chosen ?? offered[0];
  if (!operation) return null;
  const field = FIELDS[operation];
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    const form = new FormData(event.currentTarget as HTMLFormElement);
    const path = String(form.get("path")).trim();
    const execReqArg = argumentsOf(operation, path, String(form.get("details") ?? ""));
    setProblem(execReqArg ? "" : "Enter one name=value on each line.");
    if (!execReqArg || (["delete", "execute"].includes(operation) && !confirm(`Run ${operation} on ${path}?`))) return;
    const body = JSON.stringify({ execReqArgs: { execReqArg } });
    change({ method: "POST", path: `${commands.get(operation)}/execEnable`, headers: { "Content-Type": "application/json" }, body });
  };
  return (
    <>
      <form class="fields operation" onSubmit={submit}>
        <label class="medium">
          Operation
          <select value={operation} onChange={event => setChosen(event.currentTarget.value)}>
            {offered.map(name => (
              <option key={name}>{name}</option>
            ))}
          </select>
        </label>
        <label>
          Path
          <input name="path" required defaultValue={instance} spellcheck={false} />
        </label>
        {field && (
          <label class="all" key={operation}>
            {field.label}
            <textarea name="details" rows={2} placeholder={field.example} spellcheck={false} />
          </label>
        )}
        <button type="submit" disabled={busy}>
          Run
        </button>
      </form>
      {problem && (
        <p class="notice bad" role="alert">
          {problem}
        </p>
      )}
      <Trouble error={error} />
    </>
  );
}

/** Returns the execReqArgs of an operation, or undefined if `details` is invalid. */
function argumentsOf(operation: string, path: string, details: string) {
  if (operation === "execute") return [{ name: "resource", value: path }, ...(details ? [{ name: "arguments", value: details }] : [])];
  const lines = details.split(/\r?\n/).filter(line => line.trim());
  if (lines.some(line => line.indexOf("=") < 1) || (operation === "write" && !lines.length)) return undefined;
  const pairs = lines.map(line => ({ name: line.slice(0, line.indexOf("=")).trim(), value: line.slice(line.indexOf("=") + 1) }));
  if (operation !== "write") return [{ name: "path", value: path }, ...pairs];
  return pairs.map(({ name, value }) => ({ name: name.startsWith("/") ? name : `${path}/${name}`, value }));
}
