//! Virtual time and a deterministic task executor. They replace the operating system and the async
//! runtime that Flin normally runs on.
//!
//! Nothing here runs on its own. The simulator advances time from one event to the next, and runs
//! the woken tasks until all of them are blocked again.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};

use crate::ids::MachineId;
use crate::prng::Prng;

/// The virtual clock, in microseconds since the start of the run, and its timers. Clones share
/// both.
#[derive(Clone, Default)]
pub struct Time(Arc<Mutex<Timers>>);

#[derive(Default)]
struct Timers {
    now_us: u64,
    waiting: BTreeMap<(u64, u64), Waker>,
    next: u64,
}

impl Time {
    /// Returns the current time.
    pub fn now_us(&self) -> u64 {
        self.timers().now_us
    }

    /// Advances the time to `to_us`, which must not be in the past.
    pub fn advance(&self, to_us: u64) {
        let mut timers = self.timers();
        debug_assert!(timers.now_us <= to_us, "time never goes back");
        timers.now_us = to_us;
    }

    /// Returns when the next timer is due.
    pub fn next_us(&self) -> Option<u64> {
        self.timers().waiting.first_key_value().map(|((at, _), _)| *at)
    }

    /// Wakes all tasks whose timers are due.
    pub fn wake(&self) {
        loop {
            let mut timers = self.timers();
            let now_us = timers.now_us;
            let due = timers.waiting.first_entry().filter(|entry| entry.key().0 <= now_us);
            let Some(due) = due else { return };
            let waker = due.remove();
            drop(timers);
            waker.wake();
        }
    }

    /// Returns a timer that completes at `at_us`.
    pub fn sleep_until(&self, at_us: u64) -> Timer {
        Timer { time: self.clone(), at_us, timer: None }
    }

    /// Returns a timer that completes after `for_us`.
    pub fn sleep(&self, for_us: u64) -> Timer {
        self.sleep_until(self.now_us() + for_us)
    }

    fn timers(&self) -> std::sync::MutexGuard<'_, Timers> {
        self.0.lock().expect("only one thread uses the time")
    }
}

/// A future that completes at a given time.
pub struct Timer {
    time: Time,
    at_us: u64,
    timer: Option<u64>,
}

impl Future for Timer {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let at_us = self.at_us;
        let mut timers = self.time.timers();
        if timers.now_us >= at_us {
            return Poll::Ready(());
        }

        let timer = self.timer.unwrap_or_else(|| {
            timers.next += 1;
            timers.next
        });
        timers.waiting.insert((at_us, timer), context.waker().clone());
        drop(timers);
        self.timer = Some(timer);
        Poll::Pending
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        if let Some(timer) = self.timer {
            self.time.timers().waiting.remove(&(self.at_us, timer));
        }
    }
}

/// The owner of a task. A task is dropped when its owner stops, and is paused while its owner is
/// paused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Owner {
    /// Clients, the operator, and everything else outside the cluster.
    External,
    /// The process that runs on a machine.
    Process(MachineId),
}

type Task = Pin<Box<dyn Future<Output = ()>>>;

/// A handle for spawning tasks from anywhere. Clones spawn into the same executor.
#[derive(Clone, Default)]
pub struct Spawner(Rc<RefCell<Vec<(Owner, Task)>>>);

impl Spawner {
    /// Spawns a task.
    pub fn spawn(&self, owner: Owner, task: impl Future<Output = ()> + 'static) {
        self.0.borrow_mut().push((owner, Box::pin(task)));
    }
}

/// The executor that runs all of a simulation's tasks.
#[derive(Default)]
pub struct Tasks {
    spawner: Spawner,
    tasks: BTreeMap<u64, (Owner, Task)>,
    next: u64,
    woken: Arc<Mutex<BTreeSet<u64>>>,
}

struct TaskWaker {
    task: u64,
    woken: Arc<Mutex<BTreeSet<u64>>>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.woken.lock().expect(POISON).insert(self.task);
    }
}

impl Tasks {
    /// Returns a handle for spawning tasks.
    pub fn spawner(&self) -> Spawner {
        self.spawner.clone()
    }

    /// Runs woken tasks in random order until all of them are blocked, skipping the tasks of
    /// `paused` owners. Returns the owners of the tasks that ran.
    pub fn run(&mut self, prng: &mut Prng, paused: &BTreeSet<Owner>) -> BTreeSet<Owner> {
        let mut ran = BTreeSet::new();
        loop {
            self.register_spawned_tasks();

            let owner = |task: &u64| self.tasks.get(task).map(|(owner, _)| *owner);
            let awake = self.woken.lock().expect(POISON);
            let runnable: Vec<u64> = awake
                .iter()
                .filter(|task| owner(task).is_none_or(|owner| !paused.contains(&owner)))
                .copied()
                .collect();
            drop(awake);

            let Some(task) = prng.pick(&runnable).copied() else { return ran };
            self.woken.lock().expect(POISON).remove(&task);
            let Some((owner, mut future)) = self.tasks.remove(&task) else { continue };
            ran.insert(owner);

            let waker = Waker::from(Arc::new(TaskWaker { task, woken: self.woken.clone() }));
            if future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
                self.tasks.insert(task, (owner, future));
            }
        }
    }

    /// Drops all tasks of `owner`.
    pub fn drop_tasks(&mut self, owner: Owner) {
        self.register_spawned_tasks();
        self.tasks.retain(|_, (task_owner, _)| *task_owner != owner);
    }

    fn register_spawned_tasks(&mut self) {
        for task in std::mem::take(&mut *self.spawner.0.borrow_mut()) {
            self.next += 1;
            self.tasks.insert(self.next, task);
            self.woken.lock().expect(POISON).insert(self.next);
        }
    }
}

const POISON: &str = "only one thread runs the tasks";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_run_when_their_timers_are_due() {
        let time = Time::default();
        let mut tasks = Tasks::default();
        let mut prng = Prng::new(1);
        let seen = Rc::new(RefCell::new(Vec::new()));
        for wait_us in [30, 10, 20] {
            let time = time.clone();
            let seen = seen.clone();
            tasks.spawner().spawn(Owner::External, async move {
                time.sleep(wait_us).await;
                seen.borrow_mut().push((wait_us, time.now_us()));
            });
        }
        let none = BTreeSet::new();
        tasks.run(&mut prng, &none);
        while let Some(at_us) = time.next_us() {
            time.advance(at_us);
            time.wake();
            tasks.run(&mut prng, &none);
        }
        assert_eq!(*seen.borrow(), [(10, 10), (20, 20), (30, 30)]);
    }

    #[test]
    fn paused_tasks_continue_where_they_stopped() {
        let mut tasks = Tasks::default();
        let mut prng = Prng::new(1);
        let seen = Rc::new(RefCell::new(0));
        let owner = Owner::Process(MachineId(1));
        let count = seen.clone();
        tasks.spawner().spawn(owner, async move { *count.borrow_mut() += 1 });
        assert!(tasks.run(&mut prng, &BTreeSet::from([owner])).is_empty());
        assert_eq!(*seen.borrow(), 0);
        assert_eq!(tasks.run(&mut prng, &BTreeSet::new()), BTreeSet::from([owner]));
        assert_eq!(*seen.borrow(), 1);
    }

    #[test]
    fn tasks_stop_with_their_owner() {
        let mut tasks = Tasks::default();
        let mut prng = Prng::new(1);
        let alive = Rc::new(());
        let held = Owner::Process(MachineId(1));
        let inside = alive.clone();
        tasks.spawner().spawn(held, async move {
            std::future::pending::<()>().await;
            drop(inside);
        });
        tasks.run(&mut prng, &BTreeSet::new());
        assert_eq!(Rc::strong_count(&alive), 2);
        tasks.drop_tasks(held);
        assert_eq!(Rc::strong_count(&alive), 1);
    }
}
