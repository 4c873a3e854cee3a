/** Checks arguments at run time, because JavaScript callers and `any` bypass the types. */

import { inspect } from "node:util";

/** The longest delay, lease or time to live that a node accepts, which is ten years. */
const DURATION_MS_MAX = 10 * 365 * 24 * 60 * 60 * 1000;

/** Maps the option names of other libraries, and likely mistakes, to this package's names. */
const SUGGESTIONS = new Map([
  ["jobId", "id"],
  ["data", "payload"],
  ["lockDuration", "leaseMs"],
]);

export function wrongType(name: string, expected: string, value: unknown): TypeError {
  const shown = inspect(value, {
    depth: 0,
    maxArrayLength: 3,
    maxStringLength: 40,
    breakLength: Infinity,
  });
  return new TypeError(`${name} must be ${expected}, but is ${shown}`);
}

/** Unlike `instanceof`, this also works for objects from another realm, such as a Jest test. */
export function isRecord(value: unknown): value is Record<string, unknown> {
  return Object.prototype.toString.call(value) === "[object Object]";
}

/** Checks that `options` is an object with no properties other than the `known` ones. */
export function checkOptions(name: string, options: unknown, known: readonly string[]): void {
  if (!isRecord(options)) throw wrongType(name, "an object", options);

  for (const key of Object.keys(options)) {
    if (known.includes(key)) continue;

    const suggestion = SUGGESTIONS.get(key) ?? `${key}Ms`;
    const advice = known.includes(suggestion)
      ? `use ${suggestion}`
      : `use one of ${known.join(", ")}`;
    throw new TypeError(`unknown property ${key} in ${name}: ${advice}`);
  }
}

export function checkString(name: string, value: unknown): string {
  if (typeof value !== "string") throw wrongType(name, "a string", value);
  return value;
}

export function checkName(name: string, value: unknown): string {
  if (typeof value !== "string" || value === "") throw wrongType(name, "a non-empty string", value);
  return value;
}

export function checkBoolean(name: string, value: unknown): boolean {
  if (typeof value !== "boolean") throw wrongType(name, "true or false", value);
  return value;
}

export function checkFunction(name: string, value: unknown): void {
  if (typeof value !== "function") throw wrongType(name, "a function", value);
}

/** Rejects generator functions, because calling one succeeds without running its body. */
export function checkHandler(handler: unknown): void {
  checkFunction("the handler", handler);
  if (Object.prototype.toString.call(handler).endsWith("GeneratorFunction]")) {
    throw wrongType("the handler", "an ordinary or async function", handler);
  }
}

export function checkSignal(signal: AbortSignal | undefined): AbortSignal | undefined {
  if (signal == null) return undefined;
  if (typeof signal.addEventListener !== "function") {
    throw wrongType("signal", "an AbortSignal", signal);
  }
  return signal;
}

export function checkInteger(
  name: string,
  value: unknown,
  min = 0,
  max = Number.MAX_SAFE_INTEGER,
): number {
  if (typeof value !== "number") throw wrongType(name, "a number", value);
  if (!Number.isInteger(value) || value < min || value > max) {
    const range = max === Number.MAX_SAFE_INTEGER ? `of at least ${min}` : `from ${min} to ${max}`;
    throw new RangeError(`${name} must be an integer ${range}, but is ${value}`);
  }
  return value;
}

/** Rounds to whole milliseconds. A positive time never becomes 0, which often means "no limit". */
export function checkDuration(
  name: string,
  value: unknown,
  min = 0,
  max = DURATION_MS_MAX,
): number {
  if (typeof value !== "number") throw wrongType(name, "a number of milliseconds", value);

  const rounded = value > 0 ? Math.max(1, Math.round(value)) : value;

  // The condition is negated so that it also rejects NaN.
  if (!(rounded >= min && rounded <= max)) {
    throw new RangeError(`${name} must be from ${min} to ${max} milliseconds, but is ${value}`);
  }
  return rounded;
}

/** Like `checkDuration`, but a negative delay means now. */
export function checkDelay(name: string, value: unknown): number {
  return checkDuration(name, Number.isFinite(value) ? Math.max(0, value as number) : value);
}

/** Returns a copy of the elements of an array or another iterable. */
export function checkList<T>(name: string, value: Iterable<T>): T[] {
  if (typeof value !== "object" || typeof value?.[Symbol.iterator] !== "function") {
    throw wrongType(name, "an array", value);
  }
  return [...value];
}
