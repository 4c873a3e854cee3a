// Reads and changes a single key with Redis commands (node/src/api/console/commands.rs).

import { download, type Excerpt, type Expiry, read, type Target, write } from "./api";

/** A key as its page shows it. */
export type Key = Target & { type: string; expiry: Expiry };
/** A command without its key. */
export type Words = [verb: string, ...rest: (string | number)[]];
export type Reply = string | number | null | Excerpt | Reply[];
/** A read, and the reply to it that the user has seen. */
export type Shown = [Words, Reply];

function withKey({ name }: Target, [verb, ...rest]: Words): string[] {
  return [verb, name, ...rest.map(String)];
}

export function readKey<Result extends Reply>(key: Target, words: Words): Promise<Result> {
  return read("key/command", { database: key.database, words: withKey(key, words) });
}

/** Downloads a string in a read's reply. `path` has the array indexes that lead to it. */
export function downloadValue(
  key: Target,
  words: Words,
  path: number[] = [],
  digest?: string,
): Promise<Blob> {
  return download("key/download", { database: key.database, words: withKey(key, words), path, digest });
}

/**
 * Runs `writes` atomically. The node rejects them with status 409 if the key has another type now,
 * or if one of the reads in `shown` has another reply.
 */
export async function changeKey(key: Key, shown: Shown[], writes: Words[]): Promise<void> {
  const all: Shown[] = [[["TYPE"], key.type], ...shown];
  await write("key/change", {
    database: key.database,
    shown: all.map(([words, reply]) => [withKey(key, words), withoutTexts(reply)]),
    writes: writes.map((words) => withKey(key, words)),
  });
}

/** Reduces each excerpt to its digest, which keeps a request small. */
function withoutTexts(reply: Reply): unknown {
  if (Array.isArray(reply)) return reply.map(withoutTexts);
  return reply !== null && typeof reply === "object" ? { digest: reply.digest } : reply;
}
