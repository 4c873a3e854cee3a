/** Decides when workers and consumers stop. */

import { constants } from "node:os";
import type { Cluster } from "./cluster.js";
import { STOP_GRACE_MS } from "./constants.js";
import { Notice, type Report } from "./errors.js";
import { checkBoolean, checkSignal } from "./validation.js";
import { onAbort } from "./waiting.js";

export interface StopOptions {
  /** Stops gracefully when it aborts. */
  signal?: AbortSignal;
  /**
   * Whether SIGTERM and SIGINT cause a graceful stop, and a second signal ends the process. The
   * default is true unless `signal` is given.
   *
   * If a handler that ignores `job.lost` is still running five seconds after such a stop, the
   * process exits too, unless the application has its own listener for the signal.
   */
  handleSignals?: boolean;
}

/** The workers and consumers that handle the process's signals. They share one listener. */
const subscribers = new Map<AbortController, Report>();
let wasSignalled = false;
/** Whether the application also listened for the signal, and thus decides when to exit. */
let wasSignalShared = false;
/** The number of handlers that are still running, although their workers no longer wait. */
let abandonedHandlers = 0;

export function noteAbandonedHandler(): void {
  abandonedHandlers++;
}

export function noteAbandonedHandlerEnded(): void {
  abandonedHandlers--;
}

/** Calls `run` with a controller that aborts when there is any reason to stop. */
export async function untilStopped(
  cluster: Cluster,
  options: StopOptions,
  run: (stop: AbortController) => Promise<void>,
): Promise<void> {
  const signal = checkSignal(options.signal);
  const handleSignals = checkBoolean("handleSignals", options.handleSignals ?? !signal);
  cluster.checkOpen();

  const stop = new AbortController();
  const cleanups = [onAbort(cluster.closed, () => stop.abort())];
  if (signal) cleanups.push(onAbort(signal, () => stop.abort()));
  if (handleSignals) cleanups.push(subscribe(stop, cluster.report));

  try {
    if (!stop.signal.aborted) await run(stop);
  } finally {
    for (const cleanup of cleanups) {
      cleanup();
    }
  }
}

function subscribe(stop: AbortController, report: Report): () => void {
  // This listener runs first, so that it can count the listeners that were added with `once`.
  if (subscribers.size === 0) {
    process.prependListener("SIGTERM", onSignal).prependListener("SIGINT", onSignal);
  }
  subscribers.set(stop, report);
  if (wasSignalled) stop.abort();

  return () => {
    subscribers.delete(stop);
    if (subscribers.size > 0) return;

    process.off("SIGTERM", onSignal).off("SIGINT", onSignal);
    if (wasSignalled && !wasSignalShared && abandonedHandlers > 0) scheduleExit(report);
    wasSignalled = false;
  };
}

/**
 * Ends a process that was told to stop, but that an abandoned handler keeps alive with its timers
 * or sockets. The delay lets the application clean up, and does not keep the process alive.
 */
function scheduleExit(report: Report): void {
  const timer = setTimeout(() => {
    if (abandonedHandlers === 0 || subscribers.size > 0) return;

    report(new Notice("exiting, although a handler that ignores job.lost is still running"));
    process.exit();
  }, STOP_GRACE_MS);
  timer.unref();
}

function onSignal(signal: NodeJS.Signals): void {
  const [report] = subscribers.values();
  if (wasSignalled) {
    report?.(new Notice(`received ${signal} again, exiting immediately`));
    // Raising the signal again would not end a process that has other listeners, or that is PID 1.
    process.exit(128 + constants.signals[signal]);
  }

  wasSignalled = true;
  wasSignalShared = process.listenerCount(signal) > 1;
  report?.(
    new Notice(
      `received ${signal}, stopping after the running handlers; a second signal exits now`,
    ),
  );
  for (const stop of subscribers.keys()) {
    stop.abort();
  }
}
