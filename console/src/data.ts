// Loads the data of all pages, and keeps it up to date. Polls are independent of each other, so any
// node can serve the next one. `Loaded` shows the result.

import { createContext } from "preact";
import { useContext, useEffect, useRef, useState } from "preact/hooks";
import { type ApiError, read } from "./api";

/** Whether the user has paused live updates. */
export const Paused = createContext(false);

export type Data<Reply> = {
  /** The last reply. It outlasts an outage, but no other error. */
  reply?: Reply;
  error?: ApiError;
  /** The age of the reply, or how long the first one has taken so far. */
  ageMs: number;
  /** Whether there should be a newer reply by now. */
  isOld: boolean;
};

type State<Reply> = Pick<Data<Reply>, "reply" | "error"> & { key: string; loadedAt: number; dueAt: number };

const DEFAULT_INTERVAL_MS = 3_000;
/** How long a reply may take before the previous one counts as old. */
const GRACE_MS = 3_000;
/** The age from which data that the node has cached counts as old. */
const CACHED_MS_MAX = 15_000;
/** The pause between polls is at least this multiple of their latency, to spare a slow node. */
const BACKOFF = 4;
const BACKOFF_MS_MAX = 10_000;
/** How often a hidden or paused page checks whether it may poll again. */
const IDLE_CHECK_MS = 250;

const reloads = new EventTarget();

/** Loads everything on the page again, even if updates are paused. */
export function reloadAll(): void {
  reloads.dispatchEvent(new Event("reload"));
}

/** Polls a call. */
export function useData<Reply>(name: string, request: object = {}, everyMs?: number): Data<Reply> {
  return useLoader([name, request], () => read<Reply>(name, request), everyMs);
}

/** Polls `load`, whatever errors it has. It starts over if the JSON of `inputs` changes. */
export function useLoader<Reply>(
  inputs: unknown,
  load: () => Promise<Reply>,
  everyMs = DEFAULT_INTERVAL_MS,
): Data<Reply> {
  const key = JSON.stringify(inputs);
  const latest = useLatest({ load, everyMs, isPaused: useContext(Paused) });
  const [state, setState] = useState<State<Reply>>();
  useRerenderEverySecond();

  useEffect(() => {
    let last: State<Reply> = { key, loadedAt: Date.now(), dueAt: Date.now() };
    let timer: number | undefined;
    let polls = 0;

    const poll = async () => {
      clearTimeout(timer);
      const number = ++polls;
      const began = Date.now();
      const { reply, error }: Partial<Data<Reply>> = await latest.current.load().then(
        (reply) => ({ reply }),
        (error) => ({ error }),
      );
      if (number !== polls) return;

      // The jitter keeps a team's open tabs from all polling a restarted node at the same moment.
      const now = Date.now();
      const intervalMs = (error ? DEFAULT_INTERVAL_MS : latest.current.everyMs) * (0.9 + Math.random() / 5);
      const pauseMs = Math.max(intervalMs, Math.min(BACKOFF * (now - began), BACKOFF_MS_MAX));
      const isOutage = error !== undefined && (error.status === 0 || error.status >= 500);
      last = isOutage ? { ...last, error } : { key, reply, error, loadedAt: now, dueAt: now + pauseMs };
      setState(last);
      timer = setTimeout(pollIfWatched, pauseMs);
    };
    const pollIfWatched = () => {
      if (document.hidden || latest.current.isPaused) timer = setTimeout(pollIfWatched, IDLE_CHECK_MS);
      else void poll();
    };

    setState(last);
    void poll();
    reloads.addEventListener("reload", poll);
    return () => {
      polls++;
      clearTimeout(timer);
      reloads.removeEventListener("reload", poll);
    };
  }, [key, latest]);

  if (state?.key !== key) return { ageMs: 0, isOld: false };
  const { reply, error, loadedAt, dueAt } = state;
  const cachedMs = (reply as { ageMs?: number } | undefined)?.ageMs ?? 0;
  const isOld = error !== undefined || Date.now() > dueAt + GRACE_MS || cachedMs > CACHED_MS_MAX;
  return { reply, error, ageMs: Date.now() - loadedAt + cachedMs, isOld };
}

/** Returns the interval for polling a value of this size, which is 1 s longer for every 100 KB. */
export function intervalForSize(bytes: number): number {
  return DEFAULT_INTERVAL_MS + bytes / 100;
}

function useLatest<Value>(value: Value): { current: Value } {
  const reference = useRef(value);
  reference.current = value;
  return reference;
}

function useRerenderEverySecond(): void {
  const [, setTime] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => setTime(Date.now()), 1_000);
    return () => clearInterval(timer);
  }, []);
}
