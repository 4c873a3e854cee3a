// The application shell: login, navigation, and the page that the URL selects.

import type { ComponentType } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { call, LOGGED_OUT, type Session } from "./api";
import { useAction } from "./components/forms";
import { Button, Heading, type Tab, Tabs } from "./components/layout";
import { Loaded } from "./components/notices";
import { Name } from "./components/text";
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
import { Paused, usePolled } from "./polling";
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
  const session = usePolled<Session>("session");
  useEffect(() => {
    addEventListener(LOGGED_OUT, session.reload);
    return () => removeEventListener(LOGGED_OUT, session.reload);
  }, [session.reload]);
  if (session.data) {
    return <Frame key={session.data.user} session={session.data} onLogout={session.reload} />;
  }
  return (
    <main class="alone">
      {session.error?.status === 401 ? (
        <LoginPage onLogin={session.reload} />
      ) : (
        <Loaded from={session}>{() => null}</Loaded>
      )}
    </main>
  );
}

function Frame({ session, onLogout }: { session: Session; onLogout: () => void }) {
  const route = useRoute();
  const [isPaused, setPaused] = useState(false);
  const logout = useAction(() => call("logout").then(onLogout));
  const main = useRef<HTMLElement>(null);
  const current = SECTIONS.find(([, pages]) => Object.hasOwn(pages, route.page));
  const Page = current?.[1][route.page] ?? NotFound;
  const menu = SECTIONS.map(
    ([label, pages]): Tab => [label, href(Object.keys(pages)[0] ?? ""), label === current?.[0]],
  );
  const view = JSON.stringify([route.page, route.target]);
  // Move keyboard and screen reader focus to the new content, as a page load would.
  useEffect(() => {
    void view;
    main.current?.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [view]);
  return (
    <Paused.Provider value={isPaused}>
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
          {!session.isAnonymous && <Button label="Log out" kind="link" onClick={logout.run} />}
          <span class="muted">
            <Name text={session.user} /> on {session.node}
          </span>
        </div>
      </header>
      <main ref={main} tabIndex={-1}>
        {logout.notice}
        <Page key={view} route={route} />
      </main>
    </Paused.Provider>
  );
}

function NotFound() {
  return <Heading title="No such page" detail="Choose one from the navigation." />;
}
