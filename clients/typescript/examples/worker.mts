import { Client } from "flin-client";

const client = new Client(process.env.FLIN_URL);
await client.queue("mails").work((job) => console.log(`sending ${job.payload}`), { concurrency: 8 });
client.close();
