/** The errors that the package throws, and the errors that handlers throw to steer retries. */

import { inspect, types } from "node:util";
import { RETRY_AFTER_MS_MIN } from "./constants.js";
import { checkDelay, checkString } from "./validation.js";

/** Receives the failures of handlers, and the problems that the client recovers from. */
export type Report = (error: Error) => void;

/**
 * A handler throws or returns this to receive its job or entry again later, without using up an
 * attempt. A delay below 100 ms counts as 100 ms. A job that would expire during the delay becomes
 * a dead letter.
 */
export class RetryAfter extends Error {
  override readonly name = "RetryAfter";
  readonly delayMs: number;

  constructor(delayMs: number) {
    const rounded = Math.max(checkDelay("delayMs", delayMs), RETRY_AFTER_MS_MIN);
    super(`the handler asked for a retry in ${rounded} ms`);
    this.delayMs = rounded;
  }
}

/**
 * A handler throws or returns this to make its job a dead letter without further attempts. A topic
 * has no dead letters, so a consumer reports the error and skips the entry.
 */
export class Permanent extends Error {
  override readonly name = "Permanent";

  constructor(reason: string, options?: { cause?: unknown }) {
    super(checkString("reason", reason), options);
  }
}

/** Returns the outermost `RetryAfter` or `Permanent` among an error and its causes. */
export function findVerdict(error: unknown): RetryAfter | Permanent | undefined {
  const seen = new Set<unknown>();
  let current = error;
  while (current && !seen.has(current)) {
    if (current instanceof RetryAfter || current instanceof Permanent) return current;

    seen.add(current);
    current = (current as Error).cause;
  }
  return undefined;
}

/** Throws a handler's result if it is an error, including one from another realm. */
export function throwIfError(result: unknown): void {
  if (result instanceof Error || types.isNativeError(result)) throw result;
}

/** A call reached its time limit. The cluster may or may not have executed it. */
export class TimeoutError extends Error {
  override readonly name = "TimeoutError";
}

/** Only a part of a batch was added. */
export class BatchError<T = unknown> extends Error {
  override readonly name = "BatchError";
  /** The result of each element of the batch, in the format of `Promise.allSettled`. */
  declare readonly results: PromiseSettledResult<T>[];

  constructor(results: PromiseSettledResult<T>[]) {
    const failures = results.filter((result) => result.status === "rejected");
    const cause = failures[0]?.reason;
    const summary = `${failures.length} of ${results.length} elements of the batch failed`;
    super(`${summary} (see the results property): ${describeError(cause)}`, { cause });

    // The property is not enumerable, so that logging the error does not print the whole batch.
    Object.defineProperty(this, "results", { value: results });
  }
}

/** A report that is logged without its stack trace, which would tell the reader nothing. */
export class Notice extends Error {}

/** Returns the values of a batch. If no element succeeded, throws the first element's error. */
export function unwrapBatch<T>(results: PromiseSettledResult<T>[]): T[] {
  const values = results
    .filter((result) => result.status === "fulfilled")
    .map((result) => result.value);
  if (values.length === results.length) return values;

  const [first] = results;
  if (values.length === 0 && first?.status === "rejected") throw first.reason;
  throw new BatchError(results);
}

/** Returns whether a node sent this error, as opposed to the network or this package causing it. */
export function isReply(error: unknown): error is Error {
  return (error as Error | undefined)?.name === "ReplyError";
}

/** Returns whether a node replied that the topic does not exist. */
export function isMissingTopic(error: unknown): boolean {
  return isReply(error) && error.message.includes("no such topic");
}

/** Returns whether a node replied that the consumer group does not exist. */
export function isMissingGroup(error: unknown): boolean {
  return isReply(error) && error.message.startsWith("NOGROUP ");
}

/** Returns whether a node rejected a delay because the message would expire first. */
export function outlastsTtl(error: unknown): boolean {
  return isReply(error) && error.message.includes("would expire before");
}

/** Describes any thrown value without its stack trace. */
export function describeError(error: unknown): string {
  if (typeof error === "string") return error;

  const { name, message, code } = Object(error);
  if (typeof message !== "string") return inspect(error);
  return `${name ?? "Error"}: ${message || code || ""}`;
}
