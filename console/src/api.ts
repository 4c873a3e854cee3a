// The client for the node's API (node/src/api/console), and the types of its replies.

/**
 * A prefix of a value. Each byte that is not valid UTF-8 is encoded as the character U+F700 plus
 * that byte. The digest identifies the whole value.
 */
export type Excerpt = { text: string; bytes: number; isCut: boolean; digest?: string };
/** A key, queue or topic. */
export type Target = { database: number; name: string };
/** Sentences that describe the data that could not be read. */
export type Gaps = { gaps: string[] };
export type Rows<Row> = Gaps & { rows: Row[] };
/** When a key expires, and how long that is from now by the node's clock. */
export type Expiry = { atMs: number; inMs: number } | null;
export type Page<Row> = Rows<Row> & { next: string | null };
export type Listing<Row> = Rows<Row> & { total: number };

export type Session = { user: string; isAnonymous: boolean; node: string; version: string };
export type QueueBacklog = Target & Record<MessageState, number> & { bullmq: boolean; isPaused: boolean };
export type MessageState = "ready" | "leased" | "delayed" | "dead";
export type ConsumerGroup = { name: string; members: number; lag: number; lagMs: number };
export type GroupBacklog = ConsumerGroup & { database: number; topic: string };

/** `Member`, `Partition`, `RaftGroup`, `Handover` and `Cluster` mirror admin.proto. */
export type Member = {
  nodeId: number;
  name: string;
  alive: boolean;
  state: number;
  zone: string;
  version: string;
  replicas: number;
  leaders: number;
  dataBytes: number;
  diskTotalBytes: number;
  diskFreeBytes: number;
  diskIsShort: boolean;
  commandsPerSecond: number;
  p99Us: number;
  connections: number;
};
type Replicated = { leader: number; nodes: number[]; healthy: number; bytes: number };
export type Partition = Replicated & {
  partition: number;
  adding: number;
  removing: number;
  readsPerSecond: number;
  writesPerSecond: number;
  raftGroup: number;
};
export type RaftGroup = Replicated & { id: number; partitions: number[] };
export type Handover = { source: number; target: number; partitions: number[]; isMerge: boolean };
export type Cluster = {
  partitions: number;
  replicationFactor: number;
  members: Member[];
  rebalance: {
    moving: number;
    replicasLeft: number;
    handoversLeft: number;
    secondsLeft: number | null;
    blocked: string;
  };
  raftGroups: RaftGroup[];
  fixedRaftGroups: number;
  handovers: Handover[];
  splits: number;
  merges: number;
  lastScaleUp: string;
  keyFamilies: string[];
  tiedPartitions: number[];
  spanningPerSecond: number;
  transactionsPerSecond: number;
};
export type Overview = { cluster: Cluster; problems: { what: string; advice: string }[]; hints: string[] };

export type Step = { timeMs: number; reads: number; writes: number; p99Us: number; rows: number[] };
export type History = {
  stepSeconds: number;
  stepsMax: number;
  partitions: number;
  partitionsPerRow: number;
  steps: Step[];
};

const READ_TIMEOUT_MS = 10_000;
/** Longer than the 15 seconds after which a node times out a write. */
const LONG_TIMEOUT_MS = 30_000;

/** A failed call. The status is 0 if the node did not respond. */
export class ApiError extends Error {
  constructor(
    message: string,
    readonly status: number,
  ) {
    super(message);
  }
}

async function post(name: string, request: object, timeoutMs: number): Promise<Blob> {
  let response: Response;
  let body: Blob;
  try {
    response = await fetch(`api/${name}`, {
      method: "POST",
      headers: { "Content-Type": "application/json" },
      body: JSON.stringify(request),
      signal: AbortSignal.timeout(timeoutMs),
    });
    body = await response.blob();
  } catch {
    throw new ApiError("The node does not respond.", 0);
  }

  if (!response.ok) {
    // A proxy's errors are not JSON.
    const reply: { error?: string } = await parse<object>(body).catch(() => ({}));
    throw new ApiError(reply.error ?? `The request failed with status ${response.status}.`, response.status);
  }
  return body;
}

async function parse<Reply>(body: Blob): Promise<Reply> {
  return JSON.parse((await body.text()) || "null");
}

/** Makes a call that changes nothing. */
export async function read<Reply>(name: string, request: object = {}): Promise<Reply> {
  return parse(await post(name, request, READ_TIMEOUT_MS));
}

/** Makes a call that returns raw bytes. */
export function download(name: string, request: object): Promise<Blob> {
  return post(name, request, LONG_TIMEOUT_MS);
}

/** Makes a call that changes something. It is never retried. */
export async function write<Reply = unknown>(name: string, request: object = {}): Promise<Reply> {
  try {
    return await parse(await post(name, request, LONG_TIMEOUT_MS));
  } catch (cause) {
    if (cause instanceof ApiError && cause.status === 0) {
      throw new ApiError("The node did not respond, so the change may or may not have been made.", 0);
    }
    throw cause;
  }
}
