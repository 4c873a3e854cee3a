import { Client } from "flin-client";

const client = new Client(process.env.FLIN_URL);
await client
  .topic("orders")
  .consume("billing", (entry) => console.log(`billing ${entry.fields.get("total")}`));
client.close();
