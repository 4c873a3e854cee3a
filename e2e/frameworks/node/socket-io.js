// Tests Socket.IO's Redis adapter with two servers, each with its own Flin node and one client.

const assert = require("node:assert/strict");
const { once } = require("node:events");
const http = require("node:http");
const { createAdapter } = require("@socket.io/redis-adapter");
const { Redis } = require("ioredis");
const { Server } = require("socket.io");
const { io: connect } = require("socket.io-client");
const { server, otherServer, until, keepWorking, run } = require("./harness");

const TIMEOUT_MS = 60_000;
let ada, bob;

/** Starts a server and connects a client, which joins the room called `name`. */
async function start(name, address) {
  const [publisher, subscriber] = [new Redis(address), new Redis(address)];
  const web = http.createServer().listen(0, "127.0.0.1");
  await once(web, "listening");
  const io = new Server(web, { adapter: createAdapter(publisher, subscriber, { requestsTimeout: TIMEOUT_MS }) });
  io.on("connection", (socket) => socket.join(name));
  // The PING reply arrives after the adapter's subscriptions have been confirmed.
  await subscriber.ping();
  const client = connect(`http://127.0.0.1:${web.address().port}`, { transports: ["websocket"] });
  const inbox = [];
  client.on("news", (news) => inbox.push(news)).on("who", (reply) => reply(name));
  await until(`${name} is connected`, () => client.connected);
  return { io, client, inbox };
}

async function received({ inbox }, expected) {
  await until("all messages have arrived", () => inbox.length >= expected.length);
  assert.deepEqual(inbox.splice(0), expected);
}

async function steadyWork() {
  [ada, bob] = [await start("ada", server), await start("bob", otherServer)];
  const sent = await keepWorking((n) => ada.io.emit("news", n));
  await received(ada, sent);
  await received(bob, sent);
}

async function rooms() {
  const bytes = Buffer.from([0, 255, 13, 10]);
  bob.io.to("nobody").emit("news", "unheard");
  bob.io.to("ada").emit("news", bytes);
  await received(ada, [bytes]);
}

async function acknowledgements() {
  assert.deepEqual((await ada.io.timeout(TIMEOUT_MS).emitWithAck("who")).sort(), ["ada", "bob"]);
}

async function socketsOfAllServers() {
  const ids = (sockets) => sockets.map((socket) => socket.id).sort();
  assert.deepEqual(ids(await ada.io.fetchSockets()), ids([ada.client, bob.client]));
}

run(steadyWork, rooms, acknowledgements, socketsOfAllServers);
