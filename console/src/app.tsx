// The application shell: login, navigation, and the page that the URL selects.

import type { ComponentType } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { type Session, write } from "./api";
import { ActionButton, ChangesProvider, DialogAndOutcome } from "./components/changes";
import { Button, Heading, type Tab, Tabs } from "./components/layout";
import { Loaded } from "./components/notices";
import { Name } from "./components/text";
import { Paused, useData } from "./data";
import { ClientsPage } from "./pages/clients";
import { JobPage } from "./pages/job";
import { KeyPage } from "./pages/key";
import { KeysPage } from "./pages/keys";
import { LoginPage } from "./pages/login";
import { MessagePage } from "./pages/message";
import { NodesPage } from "./pages/nodes";
import { OverviewPage } from "./pages/overview";
import { QueuePage } from "./pages/queue";
import { QueuesPage } from "./pages/queues";
import { SlowLogPage } from "./pages/slow-log";
import { TopicPage } from "./pages/topic";
import { TopicsPage } from "./pages/topics";
import { UsersPage } from "./pages/users";
import { href, type Route, useRoute } from "./route";

/** The navigation entries and their pages. Each entry links to its first page. */
const SECTIONS: [string, Record<string, ComponentType<{ route: Route }>>][] = [
  ["Overview", { "": OverviewPage }],
  ["Nodes", { nodes: NodesPage }],
  ["Keys", { keys: KeysPage, key: KeyPage }],
  ["Queues", { queues: QueuesPage, queue: QueuePage, message: MessagePage, job: JobPage }],
  ["Topics", { topics: TopicsPage, topic: TopicPage }],
  ["Slow log", { slowlog: SlowLogPage }],
  ["Clients", { clients: ClientsPage }],
  ["Users", { users: UsersPage }],
];

export function App() {
  const session = useData<Session>("session", {}, 2_000);
  // The login page explains itself to a user who was logged in and has not logged out.
  const expectsLogin = useRef(false);
  const user = session.reply?.user;
  useEffect(() => {
    if (user !== undefined) expectsLogin.current = true;
  }, [user]);

  const logOut = async () => {
    await write("logout").catch(() => {
      throw new Error("You are still logged in, because the node did not answer. Try again.");
    });
    expectsLogin.current = false;
  };
  if (session.reply) return <Frame key={user} session={session.reply} onLogout={logOut} />;
  return (
    <main class="alone">
      {session.error?.status === 401 ? (
        <LoginPage hasEnded={expectsLogin.current} />
      ) : (
        <Loaded from={session}>{() => null}</Loaded>
      )}
    </main>
  );
}

function Frame({ session, onLogout }: { session: Session; onLogout: () => Promise<void> }) {
  const route = useRoute();
  const [isPaused, setPaused] = useState(false);
  const main = useRef<HTMLElement>(null);
  const current = SECTIONS.find(([, pages]) => Object.hasOwn(pages, route.page));
  const Page = current?.[1][route.page] ?? NotFound;
  const menu = SECTIONS.map(
    ([label, pages]): Tab => [label, href(Object.keys(pages)[0] ?? ""), label === current?.[0]],
  );

  // Move keyboard and screen reader focus to the new content, as a page load would.
  const { view } = route;
  useEffect(() => {
    void view;
    main.current?.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [view]);

  return (
    <Paused.Provider value={isPaused}>
      <ChangesProvider view={view}>
        <header>
          <a class="brand" href={href("")}>
            <img src="icon.svg" alt="" width={24} height={24} /> Flin
          </a>
          <Tabs label="Pages" tabs={menu} asMenu />
          <div class="session">
            <Button
              label={isPaused ? "Resume updates" : "Pause updates"}
              kind="link"
              onClick={() => setPaused(!isPaused)}
            />
            {!session.isAnonymous && <ActionButton label="Log out" kind="link" onClick={onLogout} />}
            <span class="muted">
              <Name text={session.user} /> on {session.node}
            </span>
          </div>
        </header>
        <main ref={main} tabIndex={-1}>
          <DialogAndOutcome />
          <Page key={view} route={route} />
        </main>
      </ChangesProvider>
    </Paused.Provider>
  );
}

function NotFound() {
  return <Heading title="No such page" detail="Choose one from the navigation." />;
}
