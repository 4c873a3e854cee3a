//! The `flin top` screen and its key bindings.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::ops::ControlFlow;

use flin_proto::admin::Backlog;
use ratatui::Frame;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::{Layout, Rect};
use ratatui::style::{Style, Stylize as _};
use ratatui::text::Line;
use ratatui::widgets::{self, Block, Paragraph, RenderDirection, Row, Sparkline, Wrap};

use super::sample::Sample;
use super::tables::{Cell, Table, tables};

/// The maximum number of samples in the chart. No terminal is wider than this.
const CHART_SAMPLES_MAX: usize = 1_000;
/// The minimum terminal width at which two tables are shown side by side.
const TWO_COLUMNS_WIDTH: u16 = 120;
const HELP: &str = "Tab table  ↑↓ scroll  s sort  / filter  q quit";

/// The latest sample, and the user's view settings.
#[derive(Default)]
pub(super) struct Screen {
    address: String,
    sample: Sample,
    earlier_backlog: Backlog,
    /// The history of operations per second, newest first.
    operations: VecDeque<u64>,
    /// The error that prevented the sample from being refreshed.
    failure: Option<String>,
    selected: usize,
    views: [TableView; 4],
    filter: String,
    is_typing: bool,
}

#[derive(Clone, Copy, Default)]
struct TableView {
    /// The number of times that the user has moved the sort to the next column.
    sort_steps: usize,
    first_row: usize,
}

impl Screen {
    pub(super) fn new(address: &str, sample: Sample) -> Screen {
        let mut screen = Screen { address: address.to_owned(), ..Screen::default() };
        screen.update(Ok(sample));
        screen
    }

    /// Replaces the current sample. If sampling failed, keeps the previous sample and records the
    /// error.
    pub(super) fn update(&mut self, sample: Result<Sample, String>) {
        self.failure = sample.as_ref().err().cloned();
        let Ok(sample) = sample else { return };
        let summary = sample.summary();
        self.operations.truncate(CHART_SAMPLES_MAX - 1);
        self.operations.push_front(summary.reads_per_second + summary.writes_per_second);
        let before = std::mem::replace(&mut self.sample, sample).backlog;
        // A node returns the same backlog until it has computed a new one, so only keep the
        // previous backlog if it is actually older.
        if before.time_ms != self.sample.backlog.time_ms {
            self.earlier_backlog = before;
        }
    }

    /// Handles a key press. Returns `Break` if the user quits.
    pub(super) fn press(&mut self, key: KeyEvent) -> ControlFlow<()> {
        let view = self.selected;
        let tables = self.views.len();
        let view = &mut self.views[view];

        match key.code {
            KeyCode::Char('c') if key.modifiers == KeyModifiers::CONTROL => {
                return ControlFlow::Break(());
            }
            KeyCode::Char(character) if self.is_typing => self.filter.push(character),
            KeyCode::Backspace if self.is_typing => drop(self.filter.pop()),
            KeyCode::Enter => self.is_typing = false,
            KeyCode::Esc => (self.filter, self.is_typing) = Default::default(),
            KeyCode::Char('/') => self.is_typing = true,
            KeyCode::Char('q') => return ControlFlow::Break(()),
            KeyCode::Char('s') => {
                *view = TableView { sort_steps: view.sort_steps + 1, first_row: 0 }
            }
            KeyCode::Tab => self.selected = (self.selected + 1) % tables,
            KeyCode::BackTab => self.selected = (self.selected + tables - 1) % tables,
            KeyCode::Down | KeyCode::Char('j') => view.first_row += 1,
            KeyCode::Up | KeyCode::Char('k') => view.first_row = view.first_row.saturating_sub(1),
            _ => {}
        }
        ControlFlow::Continue(())
    }

    pub(super) fn draw(&mut self, frame: &mut Frame<'_>) {
        let summary = self.sample.summary();
        let hints = summary.raft_groups.hints.join(". ");
        let hint_lines = hints.len().div_ceil(usize::from(frame.area().width.max(1))) as u16;
        let rows = [Length(1), Length(1), Length(2), Fill(1), Length(hint_lines), Length(1)];
        let [health, load, chart, body, advice, footer] =
            Layout::vertical(rows).areas(frame.area());

        let state = match &self.failure {
            Some(failure) => format!("no new data: {}", failure.replace('\n', "; ")).red(),
            None if summary.problems.is_empty() => summary.health().green(),
            None => summary.health().red(),
        };
        let title = Line::from(vec![self.address.as_str().bold(), "  ".into(), state]);
        frame.render_widget(title, health);
        let groups = summary.raft_groups.summary();
        frame.render_widget(Line::from(format!("{}  Raft groups {groups}", summary.load())), load);
        frame.render_widget(Paragraph::new(hints).wrap(Wrap { trim: true }).yellow(), advice);

        let shown = self.operations.iter().take(chart.width.into());
        let operations = Sparkline::default().data(shown).direction(RenderDirection::RightToLeft);
        frame.render_widget(operations.cyan(), chart);

        let areas = if body.width >= TWO_COLUMNS_WIDTH {
            let halves = Layout::vertical([Fill(1); 2]).areas::<2>(body);
            let [[a, b], [c, d]] = halves.map(|half| Layout::horizontal([Fill(1); 2]).areas(half));
            [a, b, c, d]
        } else {
            Layout::vertical([Fill(1); 4]).areas(body)
        };
        for (index, table) in tables(&self.sample, &self.earlier_backlog).into_iter().enumerate() {
            self.draw_table(frame, index, table, areas[index]);
        }

        let line = match self.is_typing || !self.filter.is_empty() {
            true => format!("filter: {}  (Enter keeps it, Esc clears it)", self.filter),
            false => format!("{HELP}  {}", self.sample.backlog.gaps.join(" ")),
        };
        frame.render_widget(Line::from(line).dim(), footer);
    }

    fn draw_table(&mut self, frame: &mut Frame<'_>, index: usize, table: Table, area: Rect) {
        let Table { title, columns, first_sort, mut rows } = table;
        let view = &mut self.views[index];
        let sorted = (first_sort + view.sort_steps) % columns.len();
        rows.retain(|row| row.iter().any(|cell| cell.text.contains(&self.filter)));
        rows.sort_by_cached_key(|row| (Reverse(row[sorted].number), row[sorted].text.clone()));
        // The border and the header take two lines.
        view.first_row =
            view.first_row.min(rows.len().saturating_sub(area.height.saturating_sub(2).into()));

        let is_number =
            |column: usize| rows.first().is_some_and(|row| row[column].number.is_some());
        let header = columns.iter().enumerate().map(|(column, name)| {
            let line = aligned(name, is_number(column));
            if column == sorted { line.underlined() } else { line }
        });
        let widths = columns.iter().enumerate().map(|(column, name)| {
            let widest = rows.iter().map(|row| row[column].text.chars().count()).max().unwrap_or(0);
            if is_number(column) { Length(widest.max(name.len()) as u16) } else { Fill(1) }
        });

        let border = if index == self.selected { Style::new().cyan() } else { Style::new().dim() };
        let block = Block::new().borders(widgets::Borders::TOP).border_style(border);
        let block = block.title(format!("{title} ({}) ", rows.len()));
        let shown = rows.iter().skip(view.first_row).map(|row| Row::new(row.iter().map(cell)));
        let widget =
            widgets::Table::new(shown, widths).header(Row::new(header).bold()).column_spacing(2);
        frame.render_widget(widget.block(block.padding(widgets::Padding::right(2))), area);
    }
}

fn cell(cell: &Cell) -> Line<'_> {
    let line = aligned(&cell.text, cell.number.is_some());
    if cell.needs_attention { line.red() } else { line }
}

fn aligned(text: &str, is_number: bool) -> Line<'_> {
    if is_number { Line::from(text).right_aligned() } else { Line::from(text) }
}

#[cfg(test)]
mod tests {
    use flin_proto::admin::QueueBacklog;
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;

    use super::*;
    use crate::cluster::tests::healthy;

    fn sample(time_ms: u64, ready: [u64; 2]) -> Sample {
        let queue = |(name, ready): (&str, u64)| QueueBacklog {
            name: name.into(),
            ready,
            ..Default::default()
        };
        let queues = ["mails", "photos\x1b[2J"].into_iter().zip(ready).map(queue).collect();
        let backlog = Backlog { queues, time_ms, ..Backlog::default() };
        Sample { cluster: healthy(), partitions: Vec::new(), backlog }
    }

    /// Returns the lines on the screen, with whitespace collapsed to single spaces.
    fn lines(screen: &mut Screen, width: u16, height: u16) -> Vec<String> {
        let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
        terminal.draw(|frame| screen.draw(frame)).unwrap();
        let rows = terminal.backend().buffer().content.chunks(width.into());
        let rows = rows.map(|row| row.iter().map(|cell| cell.symbol()).collect::<String>());
        rows.map(|row| row.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
    }

    fn queues(screen: &mut Screen) -> Vec<String> {
        let lines = lines(screen, 80, 30).into_iter().skip_while(|line| !line.starts_with("QUEUE"));
        lines.skip(1).take_while(|line| !line.is_empty()).collect()
    }

    fn press(screen: &mut Screen, keys: &str) {
        for key in keys.chars() {
            let code = if key == '\t' { KeyCode::Tab } else { KeyCode::Char(key) };
            assert!(screen.press(code.into()).is_continue());
        }
    }

    #[test]
    fn queues_are_ordered_by_growth_until_the_user_sorts_or_filters() {
        let mut screen = Screen::new("demo:6381", sample(1_000, [900, 0]));
        screen.update(Ok(sample(3_000, [800, 40])));
        screen.update(Ok(sample(3_000, [800, 40])));
        let [mails, photos] = ["mails -50 800 0 0 0", "photos\\u{1b}[2J +20 40 0 0 0"];
        assert_eq!(queues(&mut screen), [photos, mails]);
        press(&mut screen, "\t\ts");
        assert_eq!(queues(&mut screen), [mails, photos]);
        press(&mut screen, "/pho");
        assert_eq!(queues(&mut screen), [photos]);
        press(&mut screen, "q");
        assert!(screen.press(KeyCode::Esc.into()).is_continue());
        assert!(screen.press(KeyCode::Char('q').into()).is_break());
    }

    #[test]
    fn last_sample_stays_visible_with_the_error_and_fits_any_terminal() {
        let mut screen = Screen::new("demo:6381", sample(1_000, [1, 1]));
        assert_eq!(lines(&mut screen, 160, 40)[0], "demo:6381 healthy");
        screen.update(Err("connection refused".into()));
        assert_eq!(lines(&mut screen, 80, 24)[0], "demo:6381 no new data: connection refused");
        assert_eq!(queues(&mut screen).len(), 2);
        assert_eq!(lines(&mut screen, 1, 1).len(), 1);
    }
}
