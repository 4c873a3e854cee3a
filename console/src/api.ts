// The client for the node's API (node/src/api/console), and the types of its replies.

/**
 * A prefix of a value. Each byte that is not valid UTF-8 is encoded as the character U+F700 plus
 * that byte.
 */
export type Excerpt = { text: string; bytes: number; isCut: boolean };
/** A key, queue or topic. */
export type Target = { database: number; name: string };
/** Sentences that describe the data that could not be read. */
export type Gaps = { gaps: string[] };
export type Page<Row> = Gaps & { rows: Row[]; next: string | null };
export type Listing<Row> = Gaps & { rows: Row[]; total: number };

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

/** The event that is dispatched when the node requires a login. */
export const LOGGED_OUT = "flin-logged-out";

/** Longer than the 15 seconds after which a node times out a write. */
const TIMEOUT_MS = 30_000;

/** A failed call. The status is 0 if the node did not respond. */
export class ApiError extends Error {
  constructor(
    message: string,
    readonly status: number,
  ) {
    super(message);
  }
}

async function post(name: string, request: object): Promise<Response> {
  const response = await fetch(`api/${name}`, {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify(request),
    signal: AbortSignal.timeout(TIMEOUT_MS),
  }).catch(() => {
    throw new ApiError("The node does not respond. A change may or may not have been made.", 0);
  });
  if (response.ok) {
    return response;
  }
  if (response.status === 401 && name !== "login" && name !== "session") {
    dispatchEvent(new Event(LOGGED_OUT));
  }
  const body: { error?: string } = await response.json().catch(() => ({}));
  throw new ApiError(body.error ?? `The request failed with status ${response.status}.`, response.status);
}

/** Makes an API call. The call is never retried, because it may be a write. */
export async function call<Reply>(name: string, request: object = {}): Promise<Reply> {
  const response = await post(name, request);
  return response.status === 204 ? (null as Reply) : response.json();
}

/** Makes an API call that returns raw bytes. */
export async function download(name: string, request: object): Promise<Blob> {
  return (await post(name, request)).blob();
}

/** A command without its key. */
export type Words = [verb: string, ...rest: (string | number)[]];

/** Builds a request that runs a Redis command on the key `target`. */
export function command({ database, name }: Target, ...[verb, ...rest]: Words) {
  return { database, words: [verb, name, ...rest.map(String)] };
}

/** Runs a Redis command, without retries. */
export function run(target: Target, ...words: Words): Promise<unknown> {
  return call("key/command", command(target, ...words));
}
