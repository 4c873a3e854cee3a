import { Client } from "flin-client";

const client = new Client(process.env.FLIN_URL);

const mails = client.queue("mails");
await mails.push("hello", { group: "ada", timeoutMs: 60_000 });
await mails.pushMany([{ payload: "one" }, { payload: { to: "eve" }, priority: 9 }]);

const reminder = await mails.add("call Ada", { id: "reminder-7", replace: true, delayMs: 3_600_000 });
console.log(reminder.outcome);

const orders = client.topic("orders");
await orders.create(8);
await orders.publish("ada", { total: 12 });

client.close();
