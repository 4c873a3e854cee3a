//! A precise timer for the event loop. The poll timeout only has millisecond resolution.

#[cfg(target_os = "linux")]
pub(crate) use precise::Timer;
#[cfg(not(target_os = "linux"))]
pub(crate) use rough::Timer;

#[cfg(target_os = "linux")]
mod precise {
    use std::io;
    use std::os::fd::{AsRawFd as _, OwnedFd};
    use std::time::Duration;

    use mio::unix::SourceFd;
    use mio::{Interest, Registry, Token};
    use rustix::time::{
        Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
        timerfd_settime,
    };

    /// A timer that is polled together with the sockets.
    #[derive(Debug)]
    pub(crate) struct Timer(OwnedFd);

    impl Timer {
        pub(crate) fn new(registry: &Registry, token: Token) -> io::Result<Timer> {
            let timer = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::NONBLOCK)?;
            registry.register(&mut SourceFd(&timer.as_raw_fd()), token, Interest::READABLE)?;
            Ok(Timer(timer))
        }

        /// Arms the timer to wake the next poll after `wait`. The timer never has to be read,
        /// because the poll is edge-triggered.
        pub(crate) fn set(&self, wait: Duration) -> io::Result<()> {
            let never = Timespec { tv_sec: 0, tv_nsec: 0 };
            // Zero would disarm the timer.
            let wait = wait.max(Duration::from_nanos(1));
            let value = Timespec::try_from(wait).map_err(io::Error::other)?;
            let once = Itimerspec { it_interval: never, it_value: value };
            timerfd_settime(&self.0, TimerfdTimerFlags::empty(), &once)?;
            Ok(())
        }
    }
}

#[cfg(not(target_os = "linux"))]
mod rough {
    use std::io;
    use std::time::Duration;

    use mio::{Registry, Token};

    /// A no-op fallback timer. Waits are then limited to the resolution of the poll timeout.
    #[derive(Debug)]
    pub(crate) struct Timer;

    impl Timer {
        pub(crate) fn new(_: &Registry, _: Token) -> io::Result<Timer> {
            Ok(Timer)
        }

        pub(crate) fn set(&self, _: Duration) -> io::Result<()> {
            Ok(())
        }
    }
}
