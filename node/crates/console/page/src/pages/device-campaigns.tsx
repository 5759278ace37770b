/** The state of one device in each of its campaigns. */
import { Table, When } from "../parts";
import type { DeviceRecord } from "../registry";
import { to } from "../route";

export function CampaignStates({ of: { campaigns }, base }: { of: DeviceRecord; base: string }) {
  if (!campaigns) return null;
  return (
    <>
      <h2>Campaigns</h2>
      <Table
        label="Campaigns"
        id={({ campaign, since }) => `${campaign} ${since}`}
        rows={campaigns}
        mark={({ state }) => (state === "failed" ? "bad" : undefined)}
        columns={[
          { name: "Campaign", of: ({ campaign }) => <a href={to("devices", `${base}/scls/mgmtObjs/${encodeURIComponent(campaign)}`)}>{campaign}</a>, long: true },
          { name: "State", of: ({ state }) => state },
          { name: "Since", of: ({ since }) => (since ? <When at={since} /> : "–") },
          { name: "Fault", of: ({ fault }) => <bdi>{fault || "–"}</bdi>, long: true },
        ]}
      />
    </>
  );
}
