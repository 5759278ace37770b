/** One campaign: how far it is, and whom it failed. */
import type { View } from "../app";
import { Refused, scl as send } from "../api";
import { As, Because, find, isRefusal, said, useAs, useChange } from "../asking";
import { type Progress, element, elements, inState, progress, stageEnd } from "../campaign";
import { useLive } from "../live";
import { Path, Table, Trouble, When, count, decoded, many } from "../parts";
import { type Attributes, local, parse, writable } from "../resource";
import { to } from "../route";

export function Campaign({ scl, session, route: { path } }: View) {
  const as = useAs(scl);
  const { data, error, again } = useLive(
    async signal => {
      const [answer, state] = await Promise.all([send({ method: "GET", path, as }, signal), find(`${path}/progress`, as, signal)]);
      if (answer.status !== 200) throw new Refused(answer.status, said(answer));
      const etag = answer.headers.find(([name]) => name === "etag")?.[1] ?? "";
      return { resource: parse(answer.body), etag, progress: progress(state?.attributes ?? {}), changed: state?.attributes.lastModifiedTime };
    },
    2000,
    `${path} ${as}`,
  );
  const { busy, error: refused, change } = useChange(as, again);
  const name = decoded(path.slice(path.lastIndexOf("/") + 1));
  if (!data) {
    return error && isRefusal(error.status) ? (
      <Because scl={scl} from={as} method="RETRIEVE" target={path} said={`${error.status} ${error.message}`} />
    ) : (
      <Trouble error={error} />
    );
  }
  const { attributes } = data.resource;
  const { devices, succeeded, failed, unreached, skipped, running, end, failures } = data.progress;
  const isPaused = element(attributes, "state") === "paused";
  const turn = () => {
    // An UPDATE without an element removes it, so all of them go back. The eTag guards what somebody else changes meanwhile.
    const whole = writable(data.resource) as { mgmtObj: Attributes };
    const body = JSON.stringify({ mgmtObj: { ...whole.mgmtObj, ...inState(isPaused ? "running" : "paused") } });
    change({ method: "PUT", path, headers: { "Content-Type": "application/json", "If-Match": data.etag }, body });
  };
  return (
    <>
      <div class="bar">
        <h1>{name}</h1>
        {!session.read_only && !end && (
          <button type="button" disabled={busy} onClick={turn}>
            {isPaused ? "Resume" : "Pause"}
          </button>
        )}
        <span class="actions">
          <a href={to("tree", path)}>Resource</a>
          <a href={to("devices")}>All campaigns</a>
        </span>
      </div>
      <As scl={scl} />
      <Trouble error={refused} />
      <Trouble error={error} stale />
      <Standing campaign={attributes} progress={data.progress} />
      <Bar of={data.progress} />
      <dl class="figures">
        {Object.entries({ Devices: devices, Succeeded: succeeded, Failed: failed, "Not reached": unreached, ...(skipped ? { Skipped: skipped } : {}), Running: running }).map(([name, number]) => (
          <div key={name} class={name === "Failed" && number ? "bad" : undefined}>
            <dt>{name}</dt>
            <dd>{count(number)}</dd>
          </div>
        ))}
        {typeof data.changed === "string" && (
          <div>
            <dt>Last change</dt>
            <dd>
              <When at={data.changed} />
            </dd>
          </div>
        )}
      </dl>
      {!!failures.length && (
        <>
          <h2>Newest failures</h2>
          <Table
            label="Newest failures"
            id={failure => failures.indexOf(failure)}
            rows={failures}
            columns={[
              { name: "Device", of: ({ device }) => member(device, scl), long: true },
              { name: "Why", of: ({ fault }) => <>{fault.words} <small>{fault.code}</small></>, long: true },
            ]}
          />
        </>
      )}
      <h2>Settings</h2>
      <Settings of={attributes} scl={scl} />
    </>
  );
}

/** Hides a password from whoever looks over the shoulder. */
const hidden = (argument: string) => argument.replace(/^(\s*password\s*=).*/s, "$1 …");

function Settings({ of: attributes, scl }: { of: Attributes; scl: View["scl"] }) {
  const settings = {
    Group: <Path path={element(attributes, "group")} scl={scl} />,
    Command: element(attributes, "command") || "the members of the group",
    Arguments: elements(attributes, "argument").map(hidden).join(", ") || "those of the command",
    ...(element(attributes, "version") ? { "Target version": element(attributes, "version") } : {}),
    Stages: `${(element(attributes, "stages") || "100").split(/[ ,;]+/).join(", ")} % of the group`,
    "At once": many(Number(element(attributes, "atOnce") || 50), "device"),
    "Stops above": `${element(attributes, "stopAbove") || 5} % failures`,
    Tries: element(attributes, "tries") || "1",
    "Time for each": many(Number(element(attributes, "minutes") || 60), "minute"),
    "Time of day": element(attributes, "window") ? `${element(attributes, "window")} UTC` : "any",
  };
  return (
    <dl class="attributes">
      {Object.entries(settings).map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

/** A member of the group, which may be a mgmtCmd of the device. */
function member(uri: string, scl: View["scl"]) {
  const path = local(uri, scl)?.replace(/\/mgmtObjs\/.*/, "");
  return path ? <a href={to("devices", path)}>{decoded(uri)}</a> : uri;
}

/** One word for a campaign. */
export function state(campaign: Attributes, { end, why }: Progress): string {
  return end || (why ? "stuck" : element(campaign, "state") || "running");
}

/** Its end, or why it does not go on. */
function Standing({ campaign, progress }: { campaign: Attributes; progress: Progress }) {
  const { devices, succeeded, failed, running, why } = progress;
  const [stage, window] = [stageEnd(progress, element(campaign, "stages")), element(campaign, "window")];
  const waits = running > 0 && succeeded + failed + running === stage && stage < devices;
  const now = state(campaign, progress);
  const [kind, text] = {
    finished: [failed ? "" : "good", `Finished: ${count(succeeded)} of ${many(devices, "device")} succeeded.`],
    stopped: ["bad", `Stopped: ${count(failed)} of ${many(succeeded + failed, "device")} failed. The others do not get the command.`],
    stuck: ["bad", `It does not go on: ${why}.`],
    paused: ["", "Paused: no further device gets the command."],
    running: ["", waits ? `The next stage begins when the first ${many(stage, "device has", "devices have")} ended.` : "Running."],
  }[now] ?? ["", now];
  return (
    <p class={`notice ${kind}`} role="status">
      {text}
      {running > 0 && now !== "running" && ` ${many(running, "device still carries", "devices still carry")} it out.`}
      {window && now === "running" && ` Devices get the command between ${window} UTC only.`}
    </p>
  );
}

/** The shares of devices that succeeded, failed and run. */
export function Bar({ of: { devices, succeeded, failed, running } }: { of: Progress }) {
  const parts = { succeeded, failed, running };
  const words = Object.entries(parts).map(([name, number]) => `${count(number)} ${name}`);
  return (
    <div class="share" role="img" aria-label={`Of ${many(devices, "device")}: ${words.join(", ")}`}>
      {Object.entries(parts).map(([name, number]) => (
        <span key={name} class={name} style={{ width: `${devices ? (100 * number) / devices : 0}%` }} />
      ))}
    </div>
  );
}
