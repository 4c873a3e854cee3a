// Polls API calls to keep their replies up to date. Polls are independent of each other, so any
// node can serve the next one.

import { createContext } from "preact";
import { useContext, useEffect, useRef, useState } from "preact/hooks";
import { ApiError, call } from "./api";

/** Whether the user has paused live updates. */
export const Paused = createContext(false);

/** The state of a polled call. `data` keeps the last reply even if a later poll fails. */
export type Polled<Reply> = { data?: Reply; error?: ApiError; reload: () => void };

type Options = {
  /** The polling interval. If omitted, the call is made only once. */
  everyMs?: number;
  /** The call is made again whenever this value changes. */
  version?: string;
};

const RETRY_MS = 2_000;
/**
 * The pause between polls is at least this multiple of the last reply's latency, so that a slow
 * node is polled less often.
 */
const BACKOFF = 4;
const BACKOFF_MS_MAX = 10_000;

const NO_RESPONSE = new ApiError("The node does not respond. Trying again.", 0);

/**
 * Makes a read-only call, and repeats it while the tab is visible. At most one call is in flight at
 * a time.
 */
export function usePolled<Reply>(name: string, request: object = {}, options: Options = {}): Polled<Reply> {
  const key = JSON.stringify([name, request]);
  const everyMs = useContext(Paused) ? undefined : options.everyMs;
  const [state, setState] = useState<{ key: string; data?: Reply; error?: ApiError }>({ key });
  const loop = useRef<Loop>(null);
  const version = useRef(options.version);

  useEffect(() => {
    const [name, request]: [string, object] = JSON.parse(key);
    const own = new Loop(async () => {
      try {
        const data = await call<Reply>(name, request);
        if (!own.hasEnded) setState({ key, data });
        return everyMs;
      } catch (cause) {
        const error = cause instanceof ApiError && cause.status > 0 ? cause : NO_RESPONSE;
        const isTransient = error.status === 0 || error.status >= 500;
        const keep = (last: typeof state) => (isTransient && last.key === key ? last.data : undefined);
        if (!own.hasEnded) setState((last) => ({ key, data: keep(last), error }));
        return isTransient ? RETRY_MS : error.status === 404 ? everyMs : undefined;
      }
    });
    loop.current = own;
    return () => own.end();
  }, [key, everyMs]);

  useEffect(() => {
    if (version.current !== options.version) loop.current?.hurry();
    version.current = options.version;
  }, [options.version]);

  const current = state.key === key ? state : undefined;
  return { data: current?.data, error: current?.error, reload: () => loop.current?.hurry() };
}

/** Calls `poll` repeatedly, waiting for the pause that it returns or until `hurry` is called. */
class Loop {
  hasEnded = false;
  hurry = () => {};

  constructor(poll: () => Promise<number | undefined>) {
    void this.run(poll);
  }

  end(): void {
    this.hasEnded = true;
    this.hurry();
  }

  private async run(poll: () => Promise<number | undefined>): Promise<void> {
    const sleep = (ms: number) => new Promise((wake) => setTimeout(wake, ms));
    while (!this.hasEnded) {
      const hurried = new Promise<void>((wake) => {
        this.hurry = wake;
      });
      const began = performance.now();
      const pauseMs = await poll();
      const backoff = sleep(Math.min(BACKOFF * (performance.now() - began), BACKOFF_MS_MAX));
      // The jitter keeps a team's open tabs from all polling a restarted node at the same moment.
      const due = pauseMs === undefined ? [] : [sleep(pauseMs * (0.9 + Math.random() / 5))];
      await Promise.all([backoff, Promise.race([hurried, ...due])]);
      while (document.hidden && !this.hasEnded) {
        await new Promise((wake) => document.addEventListener("visibilitychange", wake, { once: true }));
      }
    }
  }
}
