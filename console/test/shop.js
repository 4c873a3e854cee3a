// The data of a small shop: keys of all types, queues with dead messages, and a group that lags.

import { addDead, times } from "./cluster.js";

export async function fillShop(redis) {
  const ago = (minutes) => Date.now() - minutes * 60_000;
  await Promise.all([
    ...times(300, (at) => redis.set(`session:${at}`, `{"user":${at}}`, "EX", 3_600)),
    redis.set("greeting", "hello"),
    redis.hset("user:ada", "name", "Ada", "plan", "pro"),
    redis.rpush("user:ada:visits", "/", "/cart"),
    redis.sadd("tags", "new", "sale"),
    redis.zadd("ranking", 12.5, "ada", 7, "bob"),
    ...times(12, (at) => redis.xadd("payments", `${ago(12 - at)}-0`, "order", 1_000 + at, "cents", 1_999)),
  ]);
  await redis.xgroup("CREATE", "payments", "accounting", 0);
  await redis.xreadgroup("GROUP", "accounting", "worker-1", "COUNT", 3, "STREAMS", "payments", ">");

  await redis.call("T.CREATE", "orders", 4);
  await redis.call("T.JOIN", "orders", "shipping", "shipper-1", "SESSION", 3_600_000);
  for (const at of times(120, Number)) {
    await redis.call("T.PUBLISH", "orders", "", "order", 1_000 + at, "status", at % 3 ? "paid" : "created");
  }

  const photo = (at) => `{"photo":"uploads/${1_000 + at}.heic","width":640}`;
  await addDead(redis, "photos", "unsupported format: image/heic", times(3, photo));
  await addDead(
    redis,
    "photos",
    "timeout after 30 s",
    times(5, (at) => photo(at + 3)),
  );
  await redis.call("Q.PUSH", "photos", "VALUES", ...times(14, (at) => photo(at + 8)));
  await redis.call("Q.PUSH", "mails", "VALUES", ...times(70, (at) => `welcome ${at}`));
  await redis.call("Q.TAKE", "mails", "COUNT", 2, "VISIBLE", 3_600_000);
  await redis.call("Q.PUSH", "mails", "DELAY", 3_600_000, "VALUES", "reminder");
}
