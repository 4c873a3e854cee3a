/** A queue's settings, and their encoding for Q.CONFIG. */

import { type Argument, encodePayload, type Payload, toMap } from "../encoding.js";
import {
  checkBoolean,
  checkDuration,
  checkInteger,
  checkOptions,
  checkString,
} from "../validation.js";

export interface QueueSettings {
  /** The number of attempts after which a message becomes a dead letter, or 0 for no limit. */
  maxDeliveries: number;
  /** The delay after the first failed attempt, which doubles after each further failure. */
  retryDelayMs: number;
  retryDelayMaxMs: number;
  /** The lease duration for workers that do not set `leaseMs`. */
  visibilityMs: number;
  /** The time limit of each delivery, unless the message sets its own, or 0 for no limit. */
  timeoutMs: number;
  /** The time to live of messages that have none of their own, or 0 for no limit. */
  retentionMs: number;
  /** How long dead letters are kept, or 0 for no limit. */
  deadRetentionMs: number;
  /** How long a message with the same id is a duplicate. */
  deduplicationMs: number;
  /** The maximum number of messages, not counting dead letters, or 0 for no limit. */
  maxLength: number;
  /** Whether a full queue drops its oldest messages instead of rejecting new ones. */
  dropOldest: boolean;
  /** The maximum number of leased messages across all workers, or 0 for no limit. */
  maxLeased: number;
  shards: number;
  paused: boolean;
  /** A cron expression in UTC that pushes one message per tick, or "" for none. */
  schedule: string;
  /** The payload of the messages that the schedule pushes. */
  schedulePayload: Buffer;
}

/** The settings to change. */
export interface QueueSettingsUpdate extends Partial<Omit<QueueSettings, "schedulePayload">> {
  schedulePayload?: Payload;
}

/** Converts one kind of setting. A node omits some settings while they are 0 or empty. */
interface Codec<T> {
  encode(name: string, value: unknown): Argument;
  decode(reply: Buffer | string | undefined): T;
}

const COUNT: Codec<number> = { encode: checkInteger, decode: (reply) => Number(reply ?? 0) };
const DURATION: Codec<number> = { encode: checkDuration, decode: COUNT.decode };
const FLAG: Codec<boolean> = {
  encode: (name, value) => Number(checkBoolean(name, value)),
  decode: (reply) => String(reply) === "1",
};
const TEXT: Codec<string> = { encode: checkString, decode: (reply) => String(reply ?? "") };
const BYTES: Codec<Buffer> = { encode: encodePayload, decode: (reply) => Buffer.from(reply ?? "") };

const CODECS: { [Name in keyof QueueSettings]: Codec<QueueSettings[Name]> } = {
  maxDeliveries: COUNT,
  retryDelayMs: DURATION,
  retryDelayMaxMs: DURATION,
  visibilityMs: DURATION,
  timeoutMs: DURATION,
  retentionMs: DURATION,
  deadRetentionMs: DURATION,
  deduplicationMs: DURATION,
  maxLength: COUNT,
  dropOldest: FLAG,
  maxLeased: COUNT,
  shards: COUNT,
  paused: FLAG,
  schedule: TEXT,
  schedulePayload: BYTES,
};

export function encodeSettings(settings: QueueSettingsUpdate): Argument[] {
  checkOptions("the settings", settings, Object.keys(CODECS));

  const args: Argument[] = [];
  for (const [name, codec] of Object.entries(CODECS)) {
    const value = settings[name as keyof QueueSettings];
    if (value !== undefined) {
      args.push(toKebabCase(name), codec.encode(name, value));
    }
  }
  return args;
}

export function decodeSettings(reply: (Buffer | string)[]): QueueSettings {
  const values = toMap(reply);
  const settings = Object.entries(CODECS).map(([name, codec]) => [
    name,
    codec.decode(values.get(toKebabCase(name))),
  ]);
  return Object.fromEntries(settings);
}

function toKebabCase(name: string): string {
  return name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
}
