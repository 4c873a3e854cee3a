import assert from "node:assert/strict";
import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { describe, test } from "node:test";
import { createServer } from "node:tls";
import { Client, type ClientOptions, TimeoutError } from "flin-client";
import { Fixture, FLIN_URL, range, SUITE } from "./fixture.js";

describe("a client", SUITE, () => {
  test("rejects a missing URL", () => {
    for (const url of [undefined, "", []]) assert.throws(() => new Client(url), /needs a URL/);
  });

  for (const [options, expected] of [
    [{}, "localhost"],
    [{ tls: { ca: [] } }, "localhost"],
    [{ tls: { servername: "flin.test" } }, "flin.test"],
  ] satisfies [ClientOptions, string][]) {
    test(`sends the server name with the options ${JSON.stringify(options)}`, async (context) => {
      const names: string[] = [];
      const server = createServer({
        SNICallback: (name, done) => {
          names.push(name);
          done(new Error("the test ends here"));
        },
      });
      await once(server.listen(0, "localhost"), "listening");
      context.after(() => server.close());

      const url = `rediss://localhost:${(server.address() as AddressInfo).port}`;
      const client = new Client(url, { ...options, callTimeoutMs: 1000 }, () => {});
      context.after(() => client.close());
      await assert.rejects(client.queue("jobs").push("hello"));
      assert.deepEqual(new Set(names), new Set([expected]));
    });
  }

  for (const fault of ["closed", "silent"]) {
    test(`gives up on a ${fault} node at its time limit`, async (context) => {
      const { relay, queue, topic } = await new Fixture(context).relayed({ callTimeoutMs: 300 });
      if (fault === "closed") {
        relay.close();
      } else {
        relay.dropsRequests = true;
      }

      await assert.rejects(queue.push("hello"), TimeoutError);
      await Promise.all(
        range(3).map((n) => assert.rejects(topic.publish("", { n }), TimeoutError)),
      );
    });

    test(`moves on from a ${fault} seed`, async (context) => {
      const fixture = new Fixture(context);
      const { relay } = await fixture.relayed();
      if (fault === "closed") {
        relay.close();
      } else {
        relay.dropsRequests = true;
      }

      await fixture.connect(`${relay.url},${FLIN_URL}`).queue(fixture.name).push("hello");
      assert.equal((await fixture.queue.lengths()).ready, 1);
    });
  }

  test("moves on from a seed that is cut off from its cluster", async (context) => {
    const fixture = new Fixture(context);
    const { relay } = await fixture.relayed();
    relay.intercept = (request) =>
      request.includes("Q.PUSH") ? "-CLUSTERDOWN no leader\r\n" : undefined;

    await fixture.connect([relay.url, FLIN_URL]).queue(fixture.name).push("hello");
    assert.equal((await fixture.queue.lengths()).ready, 1);
  });

  test("moves its ioredis connection on from a closed seed", async (context) => {
    const fixture = new Fixture(context);
    const { relay } = await fixture.relayed();
    relay.close();

    assert.equal(await fixture.connect([relay.url, FLIN_URL]).redis.ping(), "PONG");
  });

  test("ends calls when their signal aborts", async (context) => {
    const { relay, queue, topic } = await new Fixture(context).relayed();
    relay.dropsRequests = true;
    const controller = new AbortController();
    const { signal } = controller;
    const calls = [queue.push("a", { signal }), topic.publish("", { n: 1 }, { signal })];

    controller.abort(new Error("enough"));
    calls.push(queue.push("b", { signal }));
    await Promise.all(calls.map((call) => assert.rejects(call, /enough/)));
  });

  test("reports a wrong password without retrying", async (context) => {
    const fixture = new Fixture(context);
    const url = new URL(FLIN_URL);
    url.username = "nobody";
    url.password = "wrong";
    const queue = fixture.connect(url.href).queue(fixture.name);

    await assert.rejects(queue.push("hello"), /WRONGPASS/);
    await assert.rejects(
      queue.work(assert.fail as () => void, { handleSignals: false }),
      /WRONGPASS/,
    );
  });

  test("rejects keyPrefix in the options and in a URL", (context) => {
    const fixture = new Fixture(context);
    const url = new URL(FLIN_URL);
    url.searchParams.set("keyPrefix", "app:");

    assert.throws(
      () => fixture.connect(FLIN_URL, { keyPrefix: "app:" }),
      /keyPrefix is not supported/,
    );
    assert.throws(() => fixture.connect(url.href), /keyPrefix is not supported/);
  });

  test("finishes its calls and stops its workers when it is closed", async (context) => {
    const fixture = new Fixture(context);
    const client = fixture.connect(FLIN_URL);
    const queue = client.queue(fixture.name);
    await queue.pause();
    const working = queue.work(() => {}, { handleSignals: false });
    const pushing = queue.push("hello");

    client.close();
    await Promise.all([working, pushing]);
    await assert.rejects(queue.push("late"), /closed/);
  });
});
