/** A household's electricity meter with realistic quarter-hour readings. */
import { expect } from "@playwright/test";
import { send } from "./cluster";

const QUARTER_HOUR = 900_000;

/** Registers an application with one container, and returns the container's path. */
export async function createContainer(application: string, container: string): Promise<string> {
  const path = `/m2m/applications/${application}`;
  expect(await send("POST", "/m2m/applications", { application: { appId: application } }, path)).toBe(201);
  expect(await send("POST", `${path}/containers`, { container: { id: container } }, path)).toBe(201);
  return `${path}/containers/${container}`;
}

export async function store(container: string, body: unknown, type = "application/json"): Promise<void> {
  expect(await send("POST", `${container}/readings`, body, "/m2m", { "Content-Type": type })).toBe(201);
}

/** Returns readings in SenML: the load as `power`, and the meter's counter as `energy`. */
export function household(since: string, until: string): { n: string; u: string; t: number; v: number }[] {
  const readings = [];
  let energy = 18_204;
  for (let time = Date.parse(since); time < Date.parse(until); time += QUARTER_HOUR) {
    const date = new Date(time);
    const hour = date.getUTCHours() + date.getUTCMinutes() / 60;
    const peak = (at: number, width: number) => Math.exp(-(((hour - at) / width) ** 2));
    const noise = Math.abs(Math.sin(time / 7919) * 43_758.5) % 1;
    const daytime = date.getUTCDay() % 6 === 0 ? 1.1 : 0.2;
    const power = 0.14 + 0.1 * noise + (0.6 + 0.8 * noise) * (0.9 * peak(6, 0.9) + daytime * peak(11, 2.5) + 1.7 * peak(18, 1.9));
    energy += power / 4;
    readings.push({ n: "power", u: "kW", t: time / 1000, v: Number(power.toFixed(3)) }, { n: "energy", u: "kWh", t: time / 1000, v: Number(energy.toFixed(3)) });
  }
  return readings;
}
