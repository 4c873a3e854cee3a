/** The options of a message, and their encoding for Q.PUSH and Q.ADD. */

import { randomUUID } from "node:crypto";
import { types } from "node:util";
import { type Argument, checkSize, encodePayload, type Payload, toPairs } from "../encoding.js";
import {
  checkBoolean,
  checkDelay,
  checkDuration,
  checkInteger,
  checkName,
  wrongType,
} from "../validation.js";

const PRIORITY_MAX = 9;

type HeaderValue = string | number | Uint8Array;

export interface MessageOptions {
  /**
   * A deduplication id, which also works with `find` and `cancel`. The message is not added if the
   * queue has seen this id within its `deduplicationMs`.
   */
  id?: string | null;
  /** Makes the message a duplicate only while a message with its id is waiting or leased. */
  unique?: boolean;
  /**
   * Like `unique`, but replaces a waiting message with this id. A leased one keeps running, so both
   * versions can overlap unless they share a `group`. A message that was pushed with a plain id
   * is only replaced within `deduplicationMs`.
   */
  replace?: boolean;
  /** The FIFO group. Messages in the same group run one at a time, in order. */
  group?: string;
  /** From 0 to 9. Messages with a higher priority run first. */
  priority?: number;
  /** How long the message waits before its first delivery. A negative delay means now. */
  delayMs?: number;
  /** The time after which the message expires. */
  ttlMs?: number;
  /** The time limit of each delivery. The default is the queue's `timeoutMs`. */
  timeoutMs?: number;
  headers?: Record<string, HeaderValue> | ReadonlyMap<string, HeaderValue>;
}

/** An element of `pushMany`. */
export interface Message extends MessageOptions {
  payload: Payload;
}

export interface EncodedMessage {
  args: Argument[];
  bytes: number;
}

export const MESSAGE_OPTIONS = [
  "id",
  "unique",
  "replace",
  "group",
  "priority",
  "delayMs",
  "ttlMs",
  "timeoutMs",
  "headers",
] satisfies (keyof MessageOptions)[];

/** Returns whether a message needs Q.ADD. Other messages only need the permission for Q.PUSH. */
export function needsAdd({ unique, replace, timeoutMs }: MessageOptions): boolean {
  return Boolean(unique || replace || timeoutMs);
}

/** Encodes a message for Q.PUSH. A random id makes retries safe if the message has none. */
export function encodeForPush(payload: Payload, options: MessageOptions): Argument[] {
  const args = encodeOptions(options);
  if (options.id == null) args.push("ID", randomUUID());
  args.push("VALUES", encodePayload("the payload", payload));

  checkSize("the message", args);
  return args;
}

/** Encodes a message for Q.ADD. The token makes a retry return the first attempt's result. */
export function encodeForAdd(payload: Payload, options: MessageOptions): EncodedMessage {
  const args = encodeOptions(options);
  args.push("TOKEN", randomUUID(), "PAYLOAD", encodePayload("the payload", payload));
  return { args, bytes: checkSize("the message", args) };
}

function encodeOptions(options: MessageOptions): Argument[] {
  const { id, group, priority, delayMs, ttlMs, headers } = options;
  const unique = checkBoolean("unique", options.unique ?? false);
  const replace = checkBoolean("replace", options.replace ?? false);
  const timeoutMs = checkDuration("timeoutMs", options.timeoutMs ?? 0);

  if ((unique || replace) && id == null) throw new TypeError("unique and replace require an id");
  if (unique && replace) {
    throw new TypeError("unique and replace exclude each other, so set only one");
  }

  const args: Argument[] = [];
  if (id != null) args.push("ID", checkName("id", id));
  if (unique) args.push("UNIQUE");
  if (replace) args.push("REPLACE");
  if (group != null) args.push("GROUP", checkName("group", group));
  if (priority != null) args.push("PRIORITY", checkInteger("priority", priority, 0, PRIORITY_MAX));
  if (delayMs != null) args.push("DELAY", checkDelay("delayMs", delayMs));
  if (ttlMs != null) args.push("TTL", checkDuration("ttlMs", ttlMs));
  if (timeoutMs > 0) args.push("TIMEOUT", timeoutMs);

  const headerPairs = headers == null ? [] : toPairs("headers", headers);
  for (const [name, value] of headerPairs) {
    if (typeof value !== "string" && typeof value !== "number" && !types.isUint8Array(value)) {
      throw wrongType(`header ${name}`, "a string, a number or bytes", value);
    }
    args.push("HEADER", name, encodePayload(`header ${name}`, value));
  }
  return args;
}
