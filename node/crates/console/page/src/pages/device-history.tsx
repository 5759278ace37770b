/** The connections, rejections and command results of one device. */
import { Table, When, count } from "../parts";
import type { DeviceEvent, DeviceRecord } from "../registry";

const id = ({ event, cause }: DeviceEvent) => `${event} ${cause}`;
const title = ({ event }: DeviceEvent) => event.replace("-", " ").replace(/^./, first => first.toUpperCase());

/** Shows the parts between backticks as code. */
const withCode = (text: string) => text.split("`").map((part, index) => (index % 2 ? <code key={part}>{part}</code> : part));

export function Problems({ of: { problems } }: { of: DeviceRecord }) {
  if (!problems.length) return null;
  return (
    <section aria-label="Problems">
      {problems.map(problem => (
        <p key={id(problem)} class="notice bad long">
          <strong>{title(problem)}</strong> <When at={problem.last} />: <bdi>{problem.cause}</bdi>
          <br />
          Remedy: {withCode(problem.remedy)}
        </p>
      ))}
    </section>
  );
}

export function History({ of: { history, problems } }: { of: DeviceRecord }) {
  return (
    <>
      <h2>History</h2>
      <Table
        label="History"
        id={id}
        rows={history}
        none="No connection, rejection or command result has been recorded."
        mark={event => (problems.some(problem => id(problem) === id(event)) ? "bad" : undefined)}
        columns={[
          { name: "Last time", of: ({ last }) => <When at={last} /> },
          { name: "Event", of: title },
          { name: "Count", of: event => count(event.count), figure: true },
          { name: "Cause", of: ({ cause }) => <bdi>{cause || "–"}</bdi>, long: true },
          { name: "From", of: ({ source }) => source || "–" },
          { name: "Edge", of: ({ edge }) => edge || "–", long: true, extra: true },
        ]}
      />
    </>
  );
}
