/** Scrolls the tree to the open resource. */

/** Centers an item in its side panel unless it is visible. `scrollIntoView` would also scroll the page. */
export function reveal(item: HTMLElement | null): void {
  const panel = item?.closest("aside");
  if (!item || !panel) return;
  const { top, bottom } = item.getBoundingClientRect();
  const frame = panel.getBoundingClientRect();
  if (top < frame.top || bottom > Math.min(frame.bottom, innerHeight)) panel.scrollTop += top - frame.top - panel.clientHeight / 2;
}
