/** A TCP relay in front of the test's node, which simulates network faults. */

import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";

export class Relay {
  url = "";
  dropsRequests = false;
  dropsReplies = false;
  /** Everything that clients have sent. */
  requests = "";
  /** May return a RESP reply for a request, which the node then never sees. */
  intercept: (request: string) => string | undefined = () => undefined;
  readonly #server = createServer();
  readonly #sockets = new Set<Socket>();

  static async start(target: string): Promise<Relay> {
    const relay = new Relay();
    const { hostname, port } = new URL(target);
    relay.#server.on("connection", (client) =>
      relay.#pipe(client, connect(Number(port), hostname)),
    );
    await once(relay.#server.listen(0, "127.0.0.1"), "listening");

    const url = new URL(target);
    url.host = `127.0.0.1:${(relay.#server.address() as AddressInfo).port}`;
    relay.url = url.href;
    return relay;
  }

  #pipe(client: Socket, node: Socket): void {
    for (const socket of [client, node]) {
      this.#sockets.add(socket);
      socket.setNoDelay().on("error", () => {});
      socket.on("close", () => {
        client.destroy();
        node.destroy();
      });
    }

    client.on("data", (data: Buffer) => {
      const request = data.toString("latin1");
      this.requests += request;
      const reply = this.intercept(request);
      if (reply) {
        client.write(reply);
      } else if (!this.dropsRequests) {
        node.write(data);
      }
    });
    node.on("data", (data: Buffer) => this.dropsReplies || client.write(data));
  }

  /** Returns how many times clients have sent this command or argument. */
  count(word: string): number {
    return this.requests.split(`\r\n${word}\r\n`).length - 1;
  }

  /** Breaks the current connections, and lets new ones work normally. */
  reset(): void {
    for (const socket of this.#sockets) socket.destroy();
    this.dropsRequests = false;
    this.dropsReplies = false;
  }

  close(): void {
    this.#server.close();
    this.reset();
  }
}
