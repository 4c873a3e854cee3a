//! The `flin top` command, a terminal version of the console's overview.

mod activity;
mod sample;
mod screen;
mod tables;

use std::io::{self, IsTerminal as _};
use std::time::Duration;

use clap::Args;
use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event};
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};

use crate::connection::{Connection, Target};
use crate::failure::Result;
use crate::output::{Format, print_item};
use crate::watch::parse_interval;
use sample::Sample;
use screen::Screen;

/// How long the screen waits for a key press before it checks for a new sample.
const KEY_POLL_TIMEOUT: Duration = Duration::from_millis(100);

/// The options for `flin top`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// The refresh interval, such as 2s
    #[arg(long = "every", value_name = "TIME", default_value = "1s", value_parser = parse_interval)]
    every_ms: u64,
    /// Print this many summaries and exit, even on a terminal
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Show the users, commands or keys whose requests have run for the longest time in the last 5
    /// to 10 seconds
    #[arg(long, value_enum)]
    by: Option<activity::By>,
}

type Samples = Receiver<Result<Sample>>;

/// Shows the cluster until the user quits. If the cluster stops responding, shows the error and
/// keeps polling.
///
/// # Errors
/// Fails if the first request fails, or on a terminal error.
pub(crate) async fn run(target: &Target, format: Format, options: &Options) -> Result<()> {
    let connection = Connection::open(target).await?;
    if let Some(by) = options.by {
        return activity::show(&connection, format, options, by).await;
    }

    let first = match Sample::take(&connection).await {
        Ok(first) => first,
        Err(failure) => return Err(connection.explain(failure).await),
    };

    let (sender, samples) = mpsc::channel(1);
    let mut sampler = JoinSet::new();
    let every = Duration::from_millis(options.every_ms);
    sampler.spawn(take_samples(connection, every, sender));

    if !io::stdout().is_terminal() || format != Format::Table || options.count.is_some() {
        print_item(&first.summary(), format)?;
        return print_summaries(samples, format, options.count.unwrap_or(u64::MAX) - 1).await;
    }

    let mut terminal = ratatui::try_init()?;
    let shown = show(&mut terminal, Screen::new(target.address(), first), samples);
    ratatui::restore();
    Ok(shown?)
}

async fn take_samples(connection: Connection, every: Duration, samples: Sender<Result<Sample>>) {
    let mut ticks = interval(every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks.reset();
    while !samples.is_closed() {
        ticks.tick().await;
        let _ = samples.send(Sample::take(&connection).await).await;
    }
}

async fn print_summaries(mut samples: Samples, format: Format, count: u64) -> Result<()> {
    for _ in 0..count {
        match samples.recv().await {
            Some(Err(failure)) if failure.is_transient() => failure.report(),
            Some(sample) => print_item(&sample?.summary(), format)?,
            None => break,
        }
    }
    Ok(())
}

fn show(
    terminal: &mut DefaultTerminal,
    mut screen: Screen,
    mut samples: Samples,
) -> io::Result<()> {
    loop {
        terminal.draw(|frame| screen.draw(frame))?;
        loop {
            if let Ok(sample) = samples.try_recv() {
                break screen.update(sample.map_err(|failure| failure.to_string()));
            }
            if event::poll(KEY_POLL_TIMEOUT)? {
                match event::read()? {
                    Event::Key(key) if screen.press(key).is_break() => return Ok(()),
                    _ => break,
                }
            }
        }
    }
}
