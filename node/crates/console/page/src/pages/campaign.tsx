/** The view of one campaign: its progress and the devices that failed. */
import type { View } from "../app";
import { Refused, scl as send } from "../api";
import { As, Because, find, isRefusal, said, useAs, useChange } from "../asking";
import { type Progress, element, elements, inState, progress, stageEnd } from "../campaign";
import { useLive } from "../live";
import { Path, Table, Trouble, When, count, decoded, many } from "../parts";
import { quoted } from "../registry";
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
  const { devices, succeeded, failed, unreached, skipped, running, pending, end, failures } = data.progress;
  const isPaused = element(attributes, "state") === "paused";
  const turn = () => {
    // An UPDATE removes the elements that it omits, so send all of them. The eTag guards against concurrent changes.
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
        {Object.entries({ Devices: devices, Succeeded: succeeded, Failed: failed, ...(pending === undefined ? { "Not reached": unreached } : { Pending: pending }), ...(skipped ? { Skipped: skipped } : {}), Running: running }).map(([name, number]) => (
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
      {pending !== undefined && (
        <p class="actions">
          {["failed", "running", "pending"].map(state => (
            <a key={state} href={to("devices", "", { find: quoted(`campaign:${name}=${state}`) })}>
              List the {state} devices
            </a>
          ))}
        </p>
      )}
      {!!failures.length && (
        <>
          <h2>Recent failures</h2>
          <Table
            label="Recent failures"
            id={failure => failures.indexOf(failure)}
            rows={failures}
            columns={[
              { name: "Device", of: ({ device }) => member(device, scl), long: true },
              { name: "Reason", of: ({ fault }) => <>{fault.words} <small>{fault.code}</small></>, long: true },
            ]}
          />
        </>
      )}
      <h2>Settings</h2>
      <Settings of={attributes} scl={scl} />
    </>
  );
}

/** Masks a password, to protect it from onlookers. */
const hidden = (argument: string) => argument.replace(/^(\s*password\s*=).*/s, "$1 …");

function Settings({ of: attributes, scl }: { of: Attributes; scl: View["scl"] }) {
  const conditions = elements(attributes, "where").map(text => text.trim());
  const selector = conditions.map(quoted).join(" ");
  const settings = {
    ...(selector
      ? { Selector: <a href={to("devices", "", { find: selector })}>{selector}</a> }
      : { Group: <Path path={element(attributes, "group")} scl={scl} /> }),
    Command: element(attributes, "command") || "the group's members",
    Arguments: elements(attributes, "argument").map(hidden).join(", ") || "the command's own arguments",
    ...(element(attributes, "version") ? { "Target version": element(attributes, "version") } : {}),
    Stages: `${(element(attributes, "stages") || "100").split(/[ ,;]+/).join(", ")} % of the ${selector ? "selected devices" : "group"}`,
    Concurrency: many(Number(element(attributes, "atOnce") || 50), "device"),
    "Stop threshold": `${element(attributes, "stopAbove") || 5} % failures`,
    Attempts: element(attributes, "tries") || "1",
    "Timeout per device": many(Number(element(attributes, "minutes") || 60), "minute"),
    "Time window": element(attributes, "window") ? `${element(attributes, "window")} UTC` : "any",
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

/** Links a group member, which may be a device's mgmtCmd, to its device. */
function member(uri: string, scl: View["scl"]) {
  const path = local(uri, scl)?.replace(/\/mgmtObjs\/.*/, "");
  return path ? <a href={to("devices", path)}>{decoded(uri)}</a> : uri;
}

/** Returns the state of a campaign as one word. */
export function state(campaign: Attributes, { end, unreached, why }: Progress): string {
  if (end === "finished" && unreached > 0) return "incomplete";
  return end || (why ? "stuck" : element(campaign, "state") || "running");
}

/** Shows the campaign's outcome, or why it is not progressing. */
function Standing({ campaign, progress }: { campaign: Attributes; progress: Progress }) {
  const { devices, succeeded, failed, unreached, running, why } = progress;
  const [stage, window] = [stageEnd(progress, element(campaign, "stages")), element(campaign, "window")];
  const waits = running > 0 && succeeded + failed + running === stage && stage < devices;
  const now = state(campaign, progress);
  const [kind, text] = {
    finished: [failed ? "" : "good", `Finished: ${count(succeeded)} of ${many(devices, "device")} succeeded.`],
    incomplete: ["bad", `Incomplete: ${count(succeeded)} of ${many(devices, "device")} succeeded. Start another campaign for the ${many(unreached, "device")} that it did not reach.`],
    stopped: ["bad", `Stopped: ${count(failed)} of ${many(succeeded + failed, "device")} failed. The remaining devices will not receive the command${progress.pending === undefined ? "" : " until you resume or retry the campaign with banyan ctl"}.`],
    stuck: ["bad", `Stuck: ${why}.`],
    paused: ["", "Paused: no more devices will receive the command."],
    running: ["", waits ? `The next stage starts when the first ${many(stage, "device has", "devices have")} finished.` : "Running."],
  }[now] ?? ["", now];
  return (
    <p class={`notice ${kind}`} role="status">
      {text}
      {running > 0 && now !== "running" && ` ${many(running, "device is", "devices are")} still executing the command.`}
      {window && now === "running" && ` The command is only sent during ${window} UTC.`}
    </p>
  );
}

/** Shows the proportions of succeeded, failed and running devices. */
export function Bar({ of: { devices, succeeded, failed, running } }: { of: Progress }) {
  const parts = { succeeded, failed, running };
  const words = Object.entries(parts).map(([name, number]) => `${count(number)} ${name}`);
  return (
    <div class="share" role="img" aria-label={`${many(devices, "device")}: ${words.join(", ")}`}>
      {Object.entries(parts).map(([name, number]) => (
        <span key={name} class={name} style={{ width: `${devices ? (100 * number) / devices : 0}%` }} />
      ))}
    </div>
  );
}
