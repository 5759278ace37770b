/** Resources by parts of their names, and by their searchStrings. */
import type { View } from "../app";
import { Refused, scl as send } from "../api";
import { As, said, useAs } from "../asking";
import { useLive } from "../live";
import { Path, Trouble, decoded, many } from "../parts";
import { type Attributes, children, parse } from "../resource";
import { go, to } from "../route";

/** Collections whose members are listed whole. */
const LISTS = ["applications", "scls", "containers", "groups", "accessRights"];
/** Names that are shown; with more of them the search was too wide. */
const SHOWN = 200;

interface Found {
  references: string[];
  truncated: boolean;
  millis: number;
}

export function Search({ scl, route }: View) {
  const as = useAs(scl);
  const [strings, below, most] = [route.query.get("for") ?? "", route.query.get("below") ?? "", route.query.get("most") ?? ""];
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    const entered = new FormData(event.currentTarget as HTMLFormElement);
    const query = Object.fromEntries(["for", "below", "most"].map(name => [name, String(entered.get(name)).trim()]));
    go(to("search", "", query));
  };
  return (
    <>
      <h1>Search</h1>
      <form class="fields" onSubmit={submit} key={route.query.toString()}>
        <label class="wide">
          Partial name or searchStrings
          <input type="search" name="for" defaultValue={strings} placeholder="meter  or  unit/celsius floor/3" autofocus spellcheck={false} autocapitalize="off" />
        </label>
        <label>
          Path prefix
          <input name="below" defaultValue={below} placeholder={scl.base} spellcheck={false} autocapitalize="off" />
        </label>
        <label class="narrow">
          Limit
          <input name="most" type="number" min="1" defaultValue={most} placeholder="1000" />
        </label>
        <button>Search</button>
      </form>
      <As scl={scl} />
      {strings || below ? (
        <>
          {strings && <Named words={strings.toLowerCase().split(/\s+/).filter(Boolean)} below={below} as={as} scl={scl} />}
          <Results strings={strings.split(/\s+/).filter(Boolean)} below={below} most={most} as={as} scl={scl} />
        </>
      ) : (
        <p class="none">
          For example, search for <a href={to("search", "", { for: "meter" })}>meter</a> to find names that contain it, or{" "}
          <a href={to("search", "", { for: "unit/celsius" })}>unit/celsius</a> to find resources with that searchString.
        </p>
      )}
    </>
  );
}

/** Resources whose names contain all words. */
function Named({ words, below, as, scl }: { words: string[]; below: string; as: string; scl: View["scl"] }) {
  const { data, error } = useLive(
    async signal => {
      const get = async (path: string) => {
        const answer = await send({ method: "GET", path, as }, signal);
        return answer.status === 200 ? parse(answer.body) : undefined;
      };
      const lists = await Promise.all(below ? [] : LISTS.map(name => get(`${scl.base}/${name}`)));
      const listed = lists.flatMap(list => (list ? children(list, scl).flatMap(child => (child.of ? [child.path] : [])) : []));
      // What stands deeper in the tree.
      const deeper = await get(`${scl.base}/discovery?${new URLSearchParams({ searchPrefix: below || scl.base })}`);
      const references = ((deeper?.attributes.discoveryURI as Attributes | undefined)?.reference ?? []) as string[];
      const paths = [...new Set([...listed, ...references])];
      const fits = (path: string) => words.every(word => decoded(path.slice(path.lastIndexOf("/") + 1)).toLowerCase().includes(word));
      return { paths: paths.filter(fits), truncated: deeper?.attributes.truncated === true };
    },
    0,
    `${words.join(" ")} ${below} ${as}`,
  );
  if (!data) return <Trouble error={error} />;
  return (
    <section aria-label="Names">
      <h2>Names</h2>
      <p class="quiet" role="status">
        {many(data.paths.length, "resource")}
        {data.truncated && ". Only part of the tree was searched; enter a path prefix to narrow the search"}
      </p>
      <ul class="found">
        {data.paths.slice(0, SHOWN).map(path => (
          <li key={path}>
            <Path path={path} scl={scl} />
          </li>
        ))}
      </ul>
      {data.paths.length > SHOWN && <p class="none">{many(data.paths.length - SHOWN, "more result")}. Refine the search.</p>}
    </section>
  );
}

function Results({ strings, below, most, as, scl }: { strings: string[]; below: string; most: string; as: string; scl: View["scl"] }) {
  const query = new URLSearchParams(strings.map(text => ["searchString", text]));
  if (below) query.set("searchPrefix", below);
  if (most) query.set("maxSize", most);
  const path = `${scl.base}/discovery?${query}`;
  const { data, error } = useLive<Found>(
    async signal => {
      const answer = await send({ method: "GET", path, as }, signal);
      if (answer.status !== 200) throw new Refused(answer.status, said(answer));
      const { attributes } = parse(answer.body);
      const references = ((attributes.discoveryURI as Attributes | undefined)?.reference ?? []) as string[];
      return { references, truncated: attributes.truncated === true, millis: answer.millis };
    },
    0,
    `${path} ${as}`,
  );
  if (!data) return <Trouble error={error} />;
  const { references, truncated, millis } = data;
  return (
    <section aria-label="Discovery results">
      <h2>{strings.length ? "searchStrings" : "Resources"}</h2>
      <p class="quiet" role="status">
        {many(references.length, "resource")}
        {truncated && " (truncated)"} in {Math.round(millis)} ms
      </p>
      <ul class="found">
        {references.map(reference => (
          <li key={reference}>
            <Path path={reference} scl={scl} />
          </li>
        ))}
      </ul>
    </section>
  );
}
