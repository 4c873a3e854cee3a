/** Producers, workers and topic consumers for Flin. For everything else, use ioredis directly. */

export { Client, type ClientOptions } from "./client.js";
export type { CallOptions } from "./cluster.js";
export type { Payload } from "./encoding.js";
export { BatchError, Permanent, type Report, RetryAfter, TimeoutError } from "./errors.js";
export type { Job, LostReason } from "./queue/job.js";
export type { Message, MessageOptions } from "./queue/message.js";
export type { FoundMessage, PushOptions, PushResult, Queue, QueueLengths } from "./queue/queue.js";
export type { QueueSettings, QueueSettingsUpdate } from "./queue/settings.js";
export type { WorkOptions } from "./queue/worker.js";
export type { StopOptions } from "./signals.js";
export type { ConsumeOptions, Entry } from "./topic/consumer.js";
export type { CreateOptions, Fields, NewEntry, Topic } from "./topic/topic.js";
