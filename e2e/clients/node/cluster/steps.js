// Reads the steps of the cluster test and prints their results. ../../README.md describes them.
const readline = require("node:readline");

// The steps that do not depend on the library. A subclass sets `keys` to an iterator in `scan`, and
// appends to `messages`.
class Client {
  messages = [];

  async next(count) {
    const keys = [];
    while (keys.length < Number(count)) {
      const page = await this.keys.next();
      if (page.done) break;
      keys.push(...page.value);
    }
    return keys;
  }

  received() {
    return this.messages.splice(0);
  }
}

async function serve(LibraryClient) {
  const clients = {};
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [name, step, ...words] = line.split(" ");
    if (step === "connect") clients[name] = new LibraryClient();
    try {
      const result = (await clients[name][step](...words)) ?? [];
      console.log(["ok", ...result].join(" "));
    } catch (error) {
      console.log("error", String(error).replace(/\s+/g, " "));
    }
  }
  process.exit();
}

module.exports = { Client, serve };
