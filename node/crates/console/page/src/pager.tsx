/** Buttons that turn the pages of a table. */
import { count } from "./parts";

interface PagerProps {
  label: string;
  /** Counted from 1. */
  page: number;
  pages: number;
  /** False while the next page cannot be requested. */
  hasNext?: boolean;
  turn: (page: number) => void;
}

export function Pager({ label, page, pages, hasNext = page < pages, turn }: PagerProps) {
  if (page === 1 && pages <= 1) return null;
  const button = (name: string, target: number, isEnabled: boolean) => (
    <button type="button" class="quiet" disabled={!isEnabled} onClick={() => turn(target)}>
      {name}
    </button>
  );
  return (
    <fieldset class="bar pages" aria-label={label}>
      {button("First", 1, page > 1)}
      {button("Previous", page - 1, page > 1)}
      {button("Next", page + 1, hasNext)}
      <span>{`Page ${count(page)} of ${count(Math.max(page, pages))}`}</span>
    </fieldset>
  );
}
