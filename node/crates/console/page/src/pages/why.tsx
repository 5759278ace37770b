/** Whether somebody may do something, and which rule decides. */
import type { View } from "../app";
import { Because } from "../asking";
import { go, to } from "../route";

const methods = ["RETRIEVE", "CREATE", "UPDATE", "DELETE", "EXECUTE", "NOTIFY"];

export function Why({ scl, route }: View) {
  const [from, method] = [route.query.get("from") ?? "", route.query.get("method") ?? "RETRIEVE"];
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    const entered = new FormData(event.currentTarget as HTMLFormElement);
    const text = (name: string) => String(entered.get(name)).trim();
    go(to("why", text("target"), { from: text("from"), method: text("method") }));
  };
  return (
    <>
      <h1>Why denied</h1>
      <form class="fields" onSubmit={submit} key={location.hash}>
        <label>
          Requesting entity
          <input name="from" required defaultValue={from} placeholder={`${scl.base}/applications/meter`} spellcheck={false} autocapitalize="off" />
        </label>
        <label class="narrow">
          Method
          <select name="method" defaultValue={method}>
            {methods.map(name => (
              <option key={name} selected={name === method}>
                {name}
              </option>
            ))}
          </select>
        </label>
        <label class="wide">
          Target resource
          <input name="target" required defaultValue={route.path} placeholder={`${scl.base}/applications/meter/containers/DATA`} spellcheck={false} autocapitalize="off" />
        </label>
        <button>Explain</button>
      </form>
      {from && route.path && <Because scl={scl} from={from} method={method} target={route.path} />}
      <p class="quiet">For CREATE, enter the collection that would contain the new resource. The request is not executed.</p>
    </>
  );
}
