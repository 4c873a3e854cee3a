/** Converts between JavaScript values and the arguments and replies of commands. */

import { types } from "node:util";
import { isRecord, wrongType } from "./validation.js";

export type Argument = string | number | Buffer;

/** A string is stored as UTF-8, binary data is stored as it is, and anything else becomes JSON. */
export type Payload = string | Uint8Array | ArrayBuffer | number | boolean | object;

/** A node closes the connection if an argument is larger, which would also fail other calls. */
const VALUE_BYTES_MAX = 16 * 1024 * 1024;
/** A node counts this many bytes for each argument, in addition to its length. */
const ARGUMENT_OVERHEAD_BYTES = 32;
const REQUEST_BYTES_MAX = 32 * 1024 * 1024;

/** The limits of one batch of messages or entries. A single element may exceed the size. */
export const BATCH_LENGTH_MAX = 1000;
export const BATCH_BYTES_MAX = 1024 * 1024;

export function encodePayload(name: string, value: unknown): string | Buffer {
  const encoded = encode(name, value);
  const bytes = Buffer.byteLength(encoded);
  if (bytes > VALUE_BYTES_MAX) {
    throw new RangeError(`${name} has ${bytes} bytes, but the limit is 16 MiB`);
  }
  return encoded;
}

function encode(name: string, value: unknown): string | Buffer {
  if (typeof value === "string") return value;
  if (typeof value === "bigint") return String(value);

  // Bytes are copied, because the caller may reuse its buffer before a retry sends it again.
  if (types.isUint8Array(value)) return Buffer.from(value);
  if (types.isAnyArrayBuffer(value)) return Buffer.from(new Uint8Array(value));

  if (value == null) throw wrongType(name, "a string, bytes or a JSON value", value);
  return toJson(name, value);
}

/** Like `JSON.stringify`, but throws instead of dropping or mangling a value. */
function toJson(name: string, root: unknown): string {
  return JSON.stringify(
    root,
    function (this: Record<string, unknown>, key: string, value: unknown) {
      const original = this[key];

      // An undefined property is left out, and reading it back gives undefined again.
      if (original === undefined && !Array.isArray(this)) return undefined;
      if (survivesJson(original, value)) return value;

      const place = key === "" ? name : `${JSON.stringify(key)} in ${name}`;
      throw wrongType(place, "a value that JSON can represent", original);
    },
  );
}

/**
 * Returns whether JSON can represent `original` without losing data. `value` is the result of its
 * `toJSON` method, or `original` itself if it has no such method.
 */
function survivesJson(original: unknown, value: unknown): boolean {
  if (typeof value === "string" || typeof value === "boolean") return true;
  if (typeof value === "number") return Number.isFinite(value);
  if (value === null) return !types.isDate(original);
  if (ArrayBuffer.isView(original)) return false;
  if (Array.isArray(value)) return true;
  if (!isRecord(value)) return false;

  // An instance of a class that has only private fields or getters would become `{}`.
  const prototype = Object.getPrototypeOf(value);
  const isPlainObject = prototype === null || Object.getPrototypeOf(prototype) === null;
  return isPlainObject || Object.keys(value).length > 0;
}

/** Returns the names and values of an object or a map. */
export function toPairs(name: string, value: unknown): [string, unknown][] {
  if (isRecord(value)) return Object.entries(value);
  if (!types.isMap(value)) throw wrongType(name, "an object or a Map", value);

  return [...value].map(([key, element]) => {
    if (typeof key !== "string") throw wrongType(`each name in ${name}`, "a string", key);
    return [key, element];
  });
}

/** Returns the size of the arguments of one message or entry, which must fit in a request. */
export function checkSize(name: string, args: Argument[]): number {
  let bytes = 0;
  for (const argument of args) {
    const length = typeof argument === "number" ? 0 : Buffer.byteLength(argument);
    if (length > VALUE_BYTES_MAX) {
      throw new RangeError(`a part of ${name} exceeds the limit of 16 MiB`);
    }
    bytes += length + ARGUMENT_OVERHEAD_BYTES;
  }

  if (bytes > REQUEST_BYTES_MAX) {
    throw new RangeError(`${name} has ${bytes} bytes, but the limit is 32 MiB`);
  }
  return bytes;
}

/** Converts a list of alternating names and values to a map. */
export function toMap<T>(list: T[]): Map<string, T> {
  const map = new Map<string, T>();
  for (let index = 0; index < list.length; index += 2) {
    map.set(String(list[index]), list[index + 1] as T);
  }
  return map;
}
