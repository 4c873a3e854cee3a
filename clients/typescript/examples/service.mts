import { createServer } from "node:http";
import { Client } from "flin-client";

const client = new Client(process.env.FLIN_URL);
const server = createServer((_, response) => response.end("ok"));
server.listen(Number(process.env.PORT), "127.0.0.1");

const stop = new AbortController();
process.once("SIGTERM", () => server.close(() => stop.abort()));
await client.queue("mails").work((job) => console.log(`sending ${job.payload}`), { signal: stop.signal });
client.close();
