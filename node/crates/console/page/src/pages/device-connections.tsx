/** The open MQTT connections of one device. */
import type { View } from "../app";
import { Table, Trouble, When, count } from "../parts";
import { type DeviceRecord, get, useScan } from "../registry";

/** Maximum number of connections listed, and of subscriptions for each. */
const LISTED = 10;

interface Client {
  client_id: string;
  session: string;
  address: string;
  edge: string;
  version: string;
  connected: string;
  subscription_count: number;
  subscriptions: { filter: string }[];
  in_flight: number;
  in_flight_max: number;
  backlog: number;
  backlog_exact: boolean;
}

interface ClientPage {
  clients: Client[];
  next: string | null;
  unresponsive: string[];
}

function filters({ subscriptions, subscription_count }: Client) {
  const listed = subscriptions.slice(0, LISTED).map(({ filter }) => filter);
  const others = subscription_count - listed.length;
  return listed.join(", ") + (others ? ` and ${count(others)} more` : "");
}

export function Connections({ of: { name }, scl }: { of: DeviceRecord; scl: View["scl"] }) {
  const query = new URLSearchParams({ device: name, details: "true", limit: String(LISTED) });
  const { data, error } = useScan(signal => get<ClientPage>(scl, `mqtt/clients?${query}`, signal), name);
  return (
    <>
      <h2>Connections</h2>
      <Trouble error={error} stale={!!data} />
      {!!data?.unresponsive.length && <p class="notice long">Connections may be missing: {data.unresponsive.join("; ")}.</p>}
      {data && (
        <Table
          label="Connections"
          id={({ session, address }) => `${session} ${address}`}
          rows={data.clients}
          none="No open MQTT connection was found."
          columns={[
            { name: "Client ID", of: ({ client_id }) => <bdi>{client_id}</bdi>, long: true },
            { name: "Connected", of: ({ connected }) => <When at={connected} /> },
            { name: "From", of: ({ address }) => address },
            { name: "Edge", of: ({ edge }) => edge, long: true, extra: true },
            { name: "MQTT", of: ({ version }) => version, extra: true },
            { name: "Subscriptions", of: client => <bdi>{filters(client) || "–"}</bdi>, long: true },
            { name: "In flight", of: client => `${count(client.in_flight)} of ${count(client.in_flight_max)}`, figure: true },
            { name: "Backlog", of: client => count(client.backlog) + (client.backlog_exact ? "" : "+"), figure: true },
          ]}
        />
      )}
      {data?.next && (
        <p class="notice">
          The device has more connections. <code>banyan ctl client list --device</code> lists all of them.
        </p>
      )}
    </>
  );
}
