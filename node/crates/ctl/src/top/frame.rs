//! Draws a snapshot according to the view state. Color only repeats what a word or marker shows, and all colors are
//! readable on light and dark backgrounds.

use super::{
    snapshot::{Snapshot, View},
    state::State,
    table::{Row, cut},
};
use ratatui_core::{
    style::{Color, Modifier, Style},
    terminal::Frame,
    text::{Line, Text},
};

/// Number of lines above the rows: title, totals, problems, views, header.
const ABOVE: usize = 5;
/// Number of lines below the rows: details and key bindings.
const BELOW: usize = 3;
/// Width of the markers before a row: `>` selected, `!` needs attention.
const MARKS: usize = 2;

const KEYS: &str = "1-4 view  up/down select  s sort  / find  p pause  ? help  q quit";
const HELP: &[&str] = &[
    "1 2 3 4   Tab  left  right         nodes, shards, moves, deliveries",
    "up  down  PgUp  PgDn  Home  End    select a row and show its details below",
    "Enter                              show the shards of the selected node",
    "s  r                               sort by the next column; reverse the order",
    "/                                  filter rows by text; Esc clears the filter",
    "p                                  pause or resume polling",
    "+  -                               poll more often, less often",
    "Ctrl-L                             redraw the screen",
    "q  Ctrl-C                          quit",
    "",
    "!          needs attention",
    "ENTRIES/S  log entries applied by the leader; rates and means span two polls",
    "WRITE MS   mean time from a write's arrival at the leader to its response",
    "SYNC MS    mean time to sync a log write to disk",
    "LAG        committed entries that a replica has not applied",
    "QUEUE      writes waiting for a quorum",
    "CPU        percentage of one core",
    "unseen     other members follow this leader, but it is unreachable from here",
];

/// Draws the whole screen.
pub(super) fn frame(frame: &mut Frame<'_>, snapshot: &Snapshot, state: &State) {
    let area = frame.area();
    let width = usize::from(area.width);
    let height = usize::from(area.height);
    let room = height.saturating_sub(ABOVE + BELOW);
    let mut lines = above(snapshot, state, width);
    if state.is_helping {
        lines.extend(HELP.iter().map(|line| Line::raw(*line)))
    } else {
        lines.extend(rows(snapshot, state, width, room))
    }
    // On a short screen, truncate the table and keep the key bindings.
    lines.truncate(height.saturating_sub(1));
    lines.resize(height.saturating_sub(1), Line::default());
    lines.push(match (state.is_typing, state.search.is_empty()) {
        (true, _) => Line::styled(format!("find: {}_", state.search), Modifier::BOLD),
        (false, false) => Line::raw(format!("filter \"{}\", Esc: clear  {KEYS}", state.search)),
        (false, true) => Line::raw(KEYS),
    });
    frame.render_widget(Text::from(lines), area);
}

/// Returns the problems and all tables as text, each with at most `rows_max` rows. A longer table starts with the rows
/// that need attention.
pub(super) fn text(snapshot: &Snapshot, rows_max: usize) -> String {
    let mut text = format!("{}\n{}\n", snapshot.title, snapshot.totals);
    for trouble in snapshot.troubles.iter().take(rows_max) {
        text.push_str(&format!("! {trouble}\n"));
    }
    if snapshot.troubles.len() > rows_max {
        text.push_str(&format!("! ... {} more; --all lists them\n", snapshot.troubles.len() - rows_max));
    }
    for view in View::ALL {
        let table = snapshot.table(view);
        if table.rows.is_empty() {
            continue;
        }
        let mut rows: Vec<&Row> = table.rows.iter().collect();
        if rows.len() > rows_max {
            rows.sort_by_key(|row| !row.is_trouble);
        }
        let (first_rows, rest) = rows.split_at(rows.len().min(rows_max));
        let (header, lines) = table.lines(first_rows, usize::MAX / 2);
        text.push_str(&format!("\n{header}\n"));
        lines.iter().for_each(|line| text.push_str(&format!("{line}\n")));
        if !rest.is_empty() {
            let troubled = rest.iter().filter(|row| row.is_trouble).count();
            text.push_str(&format!(
                "... {} more, {troubled} of which need attention; --all lists them\n",
                rest.len()
            ));
        }
    }
    text
}

fn above(snapshot: &Snapshot, state: &State, width: usize) -> Vec<Line<'static>> {
    let every =
        if state.is_paused { "PAUSED".to_owned() } else { format!("every {} s", state.every.as_secs_f64()) };
    let troubles = match snapshot.troubles.as_slice() {
        [] if snapshot.table(View::Nodes).rows.is_empty() => Line::default(),
        [] => Line::raw("every member is ready, every group has a leader"),
        troubles => Line::styled(cut(&format!("! {}", troubles.join("; ")), width), ALARM),
    };
    let views = View::ALL.iter().zip(1..).map(|(view, digit)| {
        if *view == state.view {
            format!("[{digit} {}]", view.name())
        } else {
            format!(" {digit} {} ", view.name())
        }
    });
    let order = state.order();
    let columns = snapshot.table(state.view).columns;
    let sorted = match (order.column, order.is_reversed) {
        (0, false) => String::new(),
        (column, false) => format!("  by {}", columns[column].name),
        (column, true) => format!("  by {}, reversed", columns[column].name),
    };
    vec![
        Line::styled(format!("banyan top  {}  {every}", snapshot.title), Modifier::BOLD),
        Line::raw(snapshot.totals.clone()),
        troubles,
        Line::raw(views.collect::<String>() + &sorted),
    ]
}

const ALARM: Style = Style::new().fg(Color::Red).add_modifier(Modifier::BOLD);

/// Returns the header, the visible rows and the details of the selected one.
fn rows(snapshot: &Snapshot, state: &State, width: usize, room: usize) -> Vec<Line<'static>> {
    let (rows, selected) = state.rows(snapshot);
    let first = selected - selected % room.max(1);
    let page = &rows[first..rows.len().min(first + room)];
    let (header, texts) = snapshot.table(state.view).lines(page, width.saturating_sub(MARKS));
    let mut lines = vec![Line::styled(format!("  {header}"), Modifier::UNDERLINED)];
    lines.extend(page.iter().zip(texts).zip(first..).map(|((row, text), at)| {
        let marks = [if at == selected { '>' } else { ' ' }, if row.is_trouble { '!' } else { ' ' }];
        let style = if row.is_trouble { ALARM } else { Style::new() };
        let style = if at == selected { style.add_modifier(Modifier::REVERSED) } else { style };
        Line::styled(format!("{}{text}", marks.iter().collect::<String>()), style)
    }));
    if rows.is_empty() {
        lines.push(Line::raw("  no rows"));
    }
    lines.resize(room + 1, Line::default());
    let details = rows.get(selected).map(|row| row.details.as_slice()).unwrap_or_default();
    lines.extend(details.iter().map(|detail| Line::raw(cut(detail, width))));
    lines
}
