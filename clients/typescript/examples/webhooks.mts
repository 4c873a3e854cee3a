import { Client, type Job, Permanent, RetryAfter } from "flin-client";

const client = new Client(process.env.FLIN_URL);

async function call(job: Job): Promise<void> {
  const response = await fetch(job.json<{ url: string }>().url, { method: "POST", signal: job.lost });
  if (response.status === 429) throw new RetryAfter(60_000);
  if (response.status === 410) throw new Permanent("the endpoint is gone");
  if (!response.ok) throw new Error(`status ${response.status}`);
}

await client.queue("webhooks").work(call, { timeoutMs: 10_000, shutdownTimeoutMs: 20_000 });
client.close();
