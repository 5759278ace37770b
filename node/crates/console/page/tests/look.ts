import { type Page, expect } from "@playwright/test";

const looks = [
  ["light", 1280, 900],
  ["dark", 1280, 900],
  ["light", 390, 844],
  ["dark", 390, 844],
] as const;

/** Takes screenshots of a view in the light and dark themes, at desktop and phone size. */
export async function pictures(page: Page, name: string) {
  for (const [colorScheme, width, height] of looks) {
    await page.emulateMedia({ colorScheme, reducedMotion: "reduce" });
    await page.setViewportSize({ width, height });
    // Plots resize shortly after the window does.
    const wide = () => page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
    await expect.poll(wide, `${name} is wider than a screen of ${width}`).toBeLessThanOrEqual(0);
    await page.screenshot({ path: `tests/shots/${name}-${width < 500 ? "phone-" : ""}${colorScheme}.png`, fullPage: true });
  }
}

export const open = (page: Page, view: string) =>
  page.evaluate(hash => {
    location.hash = hash;
  }, view);
