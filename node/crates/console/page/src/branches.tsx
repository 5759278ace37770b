/** The tree as a tree: branches are asked for when they are opened. */
import { useEffect, useRef, useState } from "preact/hooks";
import type { View } from "./app";
import { isRefusal, read } from "./asking";
import { useLive } from "./live";
import { many } from "./parts";
import { children } from "./resource";
import { reveal } from "./reveal";
import { to } from "./route";

/** Members of one branch that are shown; the resource itself has them all, with a filter. */
const SHOWN = 100;
/** What is looked at beside the tree. */
const leaf = (path: string) => /\/(contentInstances|discovery)$/.test(path);

interface Place {
  at: string;
  as: string;
  scl: View["scl"];
}

export function Branches({ root, ...place }: Place & { root: string }) {
  return (
    <ul class="tree" role="tree" aria-label="Resources" onKeyDown={move}>
      <Branch path={root} name={root} depth={0} {...place} />
    </ul>
  );
}

const opened = new Set<string>();

function Branch({ path, name, depth, ...place }: Place & { path: string; name: string; depth: number }) {
  const { at } = place;
  const [open, setOpen] = useState(opened.has(path) || at === path || at.startsWith(`${path}/`));
  useEffect(() => {
    if (at === path || at.startsWith(`${path}/`)) setOpen(true);
  }, [at]);
  useEffect(() => {
    if (open) opened.add(path);
    else opened.delete(path);
  }, [open]);
  const item = useRef<HTMLAnchorElement>(null);
  useEffect(() => {
    if (at === path) reveal(item.current);
  }, [at]);
  const isLeaf = leaf(path);
  return (
    <li role="none">
      <div class="branch" style={{ paddingLeft: `${depth * 0.8}rem` }}>
        <button type="button" tabIndex={-1} aria-hidden="true" class={`twig ${isLeaf ? "leaf" : open ? "open" : ""}`} onClick={() => setOpen(!open)} />
        <a
          ref={item}
          role="treeitem"
          href={to("tree", path)}
          tabIndex={at === path ? 0 : -1}
          aria-level={depth + 1}
          aria-expanded={isLeaf ? undefined : open}
          aria-selected={at === path}
        >
          {name}
        </a>
      </div>
      {open && !isLeaf && <Below path={path} depth={depth + 1} {...place} />}
    </li>
  );
}

function Below({ path, depth, ...place }: Place & { path: string; depth: number }) {
  const { as, scl, at } = place;
  const { data, error } = useLive(
    async signal => children(await read(path, as, signal), scl),
    10_000,
    `${path} ${as}`,
  );
  const style = { paddingLeft: `${depth * 0.8 + 1.2}rem` };
  if (!data) {
    return error ? (
      <p class="none" style={style}>
        {isRefusal(error.status) ? "not accessible" : error.message}
      </p>
    ) : null;
  }
  const shown = data.filter((child, index) => index < SHOWN || at.startsWith(child.path));
  return (
    <ul role="group">
      {shown.map(child => (
        <Branch key={child.path} path={child.path} name={child.name} depth={depth} {...place} />
      ))}
      {data.length > shown.length && (
        <li role="none" class="none" style={style}>
          and {many(data.length - shown.length, "more", "more")}
        </li>
      )}
    </ul>
  );
}

/** Arrows move as in any tree: up, down, into and out of a branch. */
function move(event: KeyboardEvent) {
  const item = (event.target as Element).closest<HTMLElement>("[role=treeitem]");
  if (!item) return;
  const items = [...(event.currentTarget as Element).querySelectorAll<HTMLElement>("[role=treeitem]")];
  const index = items.indexOf(item);
  const twig = item.previousElementSibling as HTMLElement;
  const [isOpen, isShut] = [item.ariaExpanded === "true", item.ariaExpanded === "false"];
  const above = items.slice(0, index).findLast(other => Number(other.ariaLevel) < Number(item.ariaLevel));
  const steps: Record<string, () => void> = {
    ArrowDown: () => items[index + 1]?.focus(),
    ArrowUp: () => items[index - 1]?.focus(),
    ArrowRight: () => (isShut ? twig.click() : isOpen && items[index + 1]?.focus()),
    ArrowLeft: () => (isOpen ? twig.click() : above?.focus()),
    Home: () => items[0]?.focus(),
    End: () => items.at(-1)?.focus(),
  };
  const step = steps[event.key];
  if (!step) return;
  event.preventDefault();
  step();
}
