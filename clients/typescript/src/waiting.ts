/** Waits for times, conditions and abort signals. All times come from `performance.now()`. */

/** Node.js fires a timer immediately if its delay is longer than this. */
const TIMER_MS_MAX = 2 ** 31 - 1;

/**
 * One timer that serves many deadlines. The callback examines all of them, and sets the alarm again
 * for the earliest one that remains.
 */
export class Alarm {
  readonly #callback: () => void;
  #time = Infinity;
  #timer: NodeJS.Timeout | undefined;

  constructor(callback: () => void) {
    this.#callback = callback;
  }

  /** Makes the alarm fire at `time`, unless it is already set to fire earlier. */
  set(time: number): void {
    if (time >= this.#time) return;

    clearTimeout(this.#timer);
    this.#time = time;
    const delayMs = Math.min(Math.max(Math.ceil(time - performance.now()), 1), TIMER_MS_MAX);
    this.#timer = setTimeout(() => {
      this.#time = Infinity;
      // After the event loop was blocked, timers run before the replies that have arrived in the
      // meantime are read. Those replies must count before anything is declared overdue.
      setImmediate(this.#callback);
    }, delayMs);
  }

  clear(): void {
    clearTimeout(this.#timer);
    this.#time = Infinity;
  }
}

/** Lets tasks wait until shared state satisfies a predicate. */
export class Condition {
  readonly #waiters = new Set<{ isMet: () => boolean; resolve: () => void }>();

  async until(isMet: () => boolean): Promise<void> {
    if (!isMet()) await new Promise<void>((resolve) => this.#waiters.add({ isMet, resolve }));
  }

  /** Must be called after each change to the state. */
  notify(): void {
    for (const waiter of this.#waiters) {
      if (!waiter.isMet()) continue;
      this.#waiters.delete(waiter);
      waiter.resolve();
    }
  }
}

const abortCallbacks = new WeakMap<AbortSignal, Set<() => void>>();

/**
 * Calls `callback` when `signal` aborts, or immediately if it has already aborted. Returns a
 * function that unsubscribes. Callbacks share one listener, because adding a listener takes linear
 * time, and Node.js warns about a signal that has more than ten.
 */
export function onAbort(signal: AbortSignal, callback: () => void): () => void {
  if (signal.aborted) {
    callback();
    return () => {};
  }

  const callbacks = abortCallbacks.get(signal) ?? new Set();
  if (callbacks.size === 0) {
    abortCallbacks.set(signal, callbacks);
    signal.addEventListener("abort", runAbortCallbacks);
  }
  callbacks.add(callback);

  return () => {
    callbacks.delete(callback);
    if (callbacks.size === 0) signal.removeEventListener("abort", runAbortCallbacks);
  };
}

function runAbortCallbacks(this: AbortSignal): void {
  for (const callback of abortCallbacks.get(this) ?? []) {
    callback();
  }
}

/** Sleeps for `ms` milliseconds, or until `signal` aborts. */
export async function pause(ms: number, signal: AbortSignal): Promise<void> {
  let timer: NodeJS.Timeout | undefined;
  let unsubscribe = () => {};
  await new Promise<void>((resolve) => {
    timer = setTimeout(resolve, Math.min(ms, TIMER_MS_MAX));
    unsubscribe = onAbort(signal, resolve);
  });

  clearTimeout(timer);
  unsubscribe();
}

/** Lets the event loop run the callbacks that are ready. */
export function nextTurn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}
