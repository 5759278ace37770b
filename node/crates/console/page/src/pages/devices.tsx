/** The fleet, and the campaigns that execute a command on many devices. */
import type { View } from "../app";
import { As, find, read, useAs } from "../asking";
import { CAMPAIGN, beginning, element, progress } from "../campaign";
import { useLive } from "../live";
import { Table, Trouble, count, decoded, many } from "../parts";
import type { Attributes } from "../resource";
import { to } from "../route";
import { Bar, Campaign, state } from "./campaign";
import { Device } from "./device";
import { Fleet, Scls } from "./fleet";

/** Maximum number of campaigns listed. Each costs two requests. */
const LISTED = 50;

export function Devices(view: View) {
  const { scl, route } = view;
  if (!route.path) return <Lists {...view} />;
  const Shown = route.path.startsWith(`${scl.base}/scls/mgmtObjs/`) ? Campaign : Device;
  return <Shown key={`${route.path} ${route.query.get("as")}`} {...view} />;
}

function Lists(view: View) {
  const { scl, session } = view;
  const as = useAs(scl);
  const scls = `${scl.base}/scls`;
  return (
    <>
      <h1>Devices</h1>
      <As scl={scl} />
      {as === scl.base ? <Fleet {...view} /> : <Scls scl={scl} as={as} why={`Only SCLs are listed, because only ${scl.base} may read the device registry.`} />}
      <div class="bar section">
        <h2>Campaigns</h2>
        <span class="actions">
          {!session.read_only && (
            <a href={to("request", `${scls}/mgmtObjs`, { method: "POST", body: JSON.stringify(beginning(scl.base), null, 2) })}>New campaign</a>
          )}
        </span>
      </div>
      <Campaigns within={`${scls}/mgmtObjs`} as={as} scl={scl} />
    </>
  );
}

function Campaigns({ within, as, scl }: { within: string; as: string; scl: View["scl"] }) {
  const { data, error } = useLive(
    async signal => {
      const query = new URLSearchParams({ searchString: CAMPAIGN, searchPrefix: within });
      const found = await read(`${scl.base}/discovery?${query}`, as, signal);
      const paths = ((found.attributes.discoveryURI as Attributes | undefined)?.reference ?? []) as string[];
      const one = async (path: string) => {
        const [campaign, state] = await Promise.all([find(path, as, signal), find(`${path}/progress`, as, signal)]);
        return campaign ? [{ path, campaign: campaign.attributes, progress: progress(state?.attributes ?? {}) }] : [];
      };
      const listed = (await Promise.all(paths.slice(0, LISTED).map(one))).flat();
      const created = ({ campaign }: (typeof listed)[number]) => String(campaign.creationTime);
      return { listed: listed.sort((one, other) => created(other).localeCompare(created(one))), more: paths.length - LISTED };
    },
    5000,
    as,
  );
  if (!data) return <Trouble error={error} />;
  return (
    <>
      <Trouble error={error} stale />
      <Table
        label="Campaigns"
        id={({ path }) => path}
        rows={data.listed}
        none="No campaigns. A campaign executes a command on the devices of a group or a selector, in stages."
        mark={({ progress }) => (progress.why || progress.end === "stopped" ? "bad" : undefined)}
        columns={[
          { name: "Campaign", of: ({ path }) => <a href={to("devices", path)}>{decoded(path.slice(within.length + 1))}</a>, long: true },
          { name: "State", of: ({ campaign, progress }) => <State of={state(campaign, progress)} /> },
          { name: "Command", of: ({ campaign }) => element(campaign, "command") || "–" },
          { name: "Progress", of: ({ progress }) => <Bar of={progress} />, long: true },
          { name: "Devices", of: ({ progress }) => count(progress.devices), figure: true },
          { name: "Failed", of: ({ progress }) => count(progress.failed), figure: true },
        ]}
      />
      {data.more > 0 && (
        <p class="none">
          <a href={to("search", "", { for: CAMPAIGN })}>{many(data.more, "more campaign")}</a>
        </p>
      )}
    </>
  );
}

const signs: Record<string, string> = { running: "moving", paused: "asleep", finished: "awake", incomplete: "silent", stopped: "silent", stuck: "silent" };

const State = ({ of }: { of: string }) => <span class={`state ${signs[of]}`}>{of}</span>;
