// Formats numbers, sizes and times.

import type { Expiry } from "./api";

export const NONE = "–";

export function count(number: number): string {
  return number.toLocaleString("en-US");
}

/** Formats a count with its noun: `1 message`, `2 messages`. */
export function counted(number: number, one: string, several = `${one}s`): string {
  return `${count(number)} ${number === 1 ? one : several}`;
}

export function bytes(number: number): string {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(number, 1)) / 10));
  return power === 0 ? `${number} B` : `${(number / 1024 ** power).toFixed(1)} ${"KMGT"[power - 1]}iB`;
}

export function latency(us: number): string {
  if (us === 0) return NONE;
  if (us < 1_000) return `${us} µs`;
  return us < 1_000_000 ? `${(us / 1e3).toFixed(1)} ms` : `${(us / 1e6).toFixed(1)} s`;
}

/** Formats a duration using its two largest units. */
export function duration(ms: number): string {
  const seconds = Math.round(ms / 1_000);
  const [days, hours, minutes] = [86_400, 3_600, 60].map((unit) => Math.floor(seconds / unit));
  const rest = (number: number, unit: string) => (number ? ` ${number} ${unit}` : "");
  if (days) return `${count(days)} d${rest(Number(hours) % 24, "h")}`;
  if (hours) return `${hours} h${rest(Number(minutes) % 60, "min")}`;
  return minutes ? `${minutes} min${rest(seconds % 60, "s")}` : `${seconds} s`;
}

export function expiryText(expiry: Expiry): string {
  return expiry ? `expires in ${duration(expiry.inMs)}` : "no expiry";
}

/**
 * Formats a time as `2026-03-02 09:14:07` in the browser's time zone. The time may come from a
 * stream id, which need not be a valid date.
 */
export function dateTime(ms: number): string {
  const date = new Date(ms);
  return Number.isNaN(date.getTime()) ? NONE : date.toLocaleString("sv-SE");
}

export function timeOfDay(ms: number): string {
  return dateTime(ms).slice(-8);
}

/** Formats a message from the node as a sentence. */
export function sentence(words: string): string {
  return words.charAt(0).toUpperCase() + words.slice(1) + (/[.?]$/.test(words) ? "" : ".");
}
