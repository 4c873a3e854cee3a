// Prints how many BullMQ jobs are added and completed per second.
//
//     node bullmq-throughput.js [--json] PORT [SECONDS] [CONCURRENCY] [PREFIX] [UNFINISHED]
//
// One worker runs CONCURRENCY jobs of 100 bytes at a time. Each completed job is replaced by a new
// one, so there are always UNFINISHED jobs. Unless UNFINISHED exceeds CONCURRENCY, the worker
// fetches its jobs one at a time. A PREFIX with a hash tag, such as {bull}, puts all keys in one
// partition. --json also prints the total number of completed jobs.
//
// The CREDENTIALS variable may hold a FlinUser's Secret as JSON. With BACKEND=postgres, PORT must
// belong to a PostgreSQL server that trusts the user postgres, and PREFIX has no effect.

const { setTimeout: sleep } = require("node:timers/promises");
const { Queue, Worker, createPostgresBackend, setDefaultBackendFactory } = require("bullmq");

const WARM_UP_MS = 2000;

const asJson = process.argv[2] === "--json";
const words = process.argv.slice(asJson ? 3 : 2);
const { username, password, "ca.crt": ca } = JSON.parse(process.env.CREDENTIALS ?? "null") ?? {};
const isPostgres = process.env.BACKEND === "postgres";
if (isPostgres) setDefaultBackendFactory(createPostgresBackend);

function fail(error) {
  console.error(error);
  process.exit(1);
}

async function measure(port, seconds = 10, concurrency = 64, prefix = "bull", unfinished = concurrency) {
  if (![port, seconds, concurrency, unfinished].every((number) => number > 0)) {
    fail("usage: node bullmq-throughput.js [--json] PORT [SECONDS] [CONCURRENCY] [PREFIX] [UNFINISHED]");
  }
  const options = isPostgres ? { user: "postgres", migrate: true } : { username, password, ...(ca && { tls: { ca } }) };
  const connection = { host: "127.0.0.1", port, ...options };
  const queue = new Queue(`throughput-${process.pid}`, { connection, prefix }).on("error", fail);
  const add = () => queue.add("job", { text: "x".repeat(100) }, { removeOnComplete: true }).catch(fail);
  const worker = new Worker(queue.name, async () => {}, { connection, prefix, concurrency }).on("error", fail);
  let completed = 0;
  worker.on("completed", () => {
    completed++;
    add();
  });
  await Promise.all(Array.from({ length: unfinished }, add));
  await sleep(WARM_UP_MS);

  const [start, before] = [performance.now(), completed];
  await sleep(seconds * 1000);
  const perSecond = Math.round(((completed - before) * 1000) / (performance.now() - start));
  console.log(asJson ? JSON.stringify({ perSecond, completed }) : perSecond);
  process.exit(0);
}

measure(...words.slice(0, 3).map(Number), ...words.slice(3));
