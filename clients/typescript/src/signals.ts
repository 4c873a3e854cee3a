/** Decides when workers and consumers stop. */

import { constants } from "node:os";
import type { Cluster } from "./cluster.js";
import { Notice, type Report } from "./errors.js";
import { checkBoolean, checkSignal } from "./validation.js";
import { onAbort } from "./waiting.js";

export interface StopOptions {
  /** Stops gracefully when it aborts. */
  signal?: AbortSignal;
  /**
   * Whether SIGTERM and SIGINT cause a graceful stop, and a second signal ends the process. The
   * default is true unless `signal` is given.
   */
  handleSignals?: boolean;
}

/** The workers and consumers that handle the process's signals. They share one listener. */
const subscribers = new Map<AbortController, Report>();
let wasSignalled = false;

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
    for (const cleanup of cleanups) cleanup();
  }
}

function subscribe(stop: AbortController, report: Report): () => void {
  if (subscribers.size === 0) process.on("SIGTERM", onSignal).on("SIGINT", onSignal);
  subscribers.set(stop, report);
  if (wasSignalled) stop.abort();

  return () => {
    subscribers.delete(stop);
    if (subscribers.size > 0) return;

    process.off("SIGTERM", onSignal).off("SIGINT", onSignal);
    wasSignalled = false;
  };
}

function onSignal(signal: NodeJS.Signals): void {
  const [report] = subscribers.values();
  if (wasSignalled) {
    report?.(new Notice(`received ${signal} again, exiting immediately`));
    // Raising the signal again would not end a process that has other listeners, or that is PID 1.
    process.exit(128 + constants.signals[signal]);
  }

  wasSignalled = true;
  report?.(new Notice(`received ${signal}, stopping after the running handlers; a second signal exits now`));
  for (const stop of subscribers.keys()) stop.abort();
}
