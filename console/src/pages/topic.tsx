// The page for one topic or stream: its consumer groups with their lag, and its entries, either
// live or starting at a given time.

import type { ConsumerGroup, Excerpt, Expiry, Gaps, Page, Target } from "../api";
import { downloadValue } from "../commands";
import { DeleteButton } from "../components/changes";
import { Field, type Values, withValues } from "../components/forms";
import { Badge, Facts, Heading, type Tab, Tabs, TargetLink } from "../components/layout";
import { Loaded, Notice } from "../components/notices";
import { PagedTable, Table } from "../components/table";
import { Name, pairs } from "../components/text";
import { Value } from "../components/value";
import { useData } from "../data";
import { bytes, count, counted, dateTime, duration, expiryText, NONE } from "../format";
import { go, hrefOf, type Route } from "../route";

type Position = { owner: string | null; position: string; lag: number | null; lagMs: number | null };
type Group = ConsumerGroup & { pending: number | null; shards: Position[] };
type Topic = Gaps & {
  type: "topic" | "stream";
  /** The name of the topic to which this stream belongs, if it is a shard. */
  shardOf: string | null;
  expiry: Expiry;
  mayDelete: boolean;
  limits: [string, number][];
  /** `null` for a shard that could not be read. */
  shards: ({ entries: number; bytes: number; lastId: string } | null)[];
  /** `null` if the user may not see the consumer groups. */
  groups: Group[] | null;
};
type Entry = { id: string; shard: number; key: Excerpt | null; fields: Excerpt[]; fieldsLeftOut: number };

export function TopicPage({ route }: { route: Route }) {
  const { target } = route;
  const topic = useData<Topic>("topic", target, 1_000);
  const { reply } = topic;
  const parent = reply?.shardOf != null && { ...target, name: reply.shardOf };
  const detail = reply && (
    <>
      {reply.type === "stream" ? "Stream" : "Topic"} in database {target.database}
      {reply.expiry && `, ${expiryText(reply.expiry)}`}
      {parent && ", a shard of "}
      {parent && <TargetLink target={parent} href={hrefOf("topic", parent)} />}
    </>
  );
  return (
    <>
      <Heading title={target.name} detail={detail}>
        {reply?.mayDelete && !parent && (
          <DeleteButton
            target={target}
            noun={reply.type}
            page="topic"
            contents="entries and consumer groups"
          />
        )}
      </Heading>
      <Loaded from={topic}>{(data) => <Content route={route} topic={data} />}</Loaded>
    </>
  );
}

function Content({ route, topic }: { route: Route; topic: Topic }) {
  const sum = (field: "entries" | "bytes") => topic.shards.reduce((sum, it) => sum + (it?.[field] ?? 0), 0);
  const limits = topic.limits.filter(([, value]) => value > 0);
  const isStream = topic.type === "stream";
  return (
    <>
      <Facts
        facts={[
          ["Entries", count(sum("entries"))],
          ["Size", bytes(sum("bytes"))],
          ["Shards", topic.shards.length],
          ...limits.map(([name, value]): [string, string] => [name, count(value)]),
        ]}
      />
      <h2>Consumer groups</h2>
      {topic.groups ? (
        <Groups route={route} groups={topic.groups} isStream={isStream} />
      ) : (
        <Notice kind="warning">
          You have no permissions to run {isStream ? "XINFO GROUPS" : "T.GROUPS"} here.
        </Notice>
      )}
      <Entries route={route} topic={topic} />
    </>
  );
}

function Groups({ route, groups, isStream }: { route: Route; groups: Group[]; isStream: boolean }) {
  const chosen = groups.find((group) => group.name === route.get("group"));
  const name = (group: Group) => (
    <a href={route.with({ group: group === chosen ? null : group.name })}>
      <Name text={group.name} />
    </a>
  );
  const members = (group: Group) =>
    group.members === 0 && group.lag > 0 ? <Badge kind="warning">none</Badge> : group.members;
  return (
    <>
      <Table
        label="Consumer groups"
        rows={groups}
        id={(group) => group.name}
        empty="No consumer groups."
        columns={[
          ["Group", name, "wide"],
          ["Members", members, "number"],
          isStream && ["Not acknowledged", (group) => count(group.pending ?? 0), "number"],
          ["Unread", (group) => count(group.lag), "number"],
          ["Behind", (group) => duration(group.lagMs), "number"],
        ]}
      />
      {chosen && (
        <Table
          label="Shards of the group"
          rows={chosen.shards}
          columns={[
            ["Shard", (_, shard) => shard],
            ["Read by", (row) => (row.owner === null ? NONE : <Name text={row.owner} />), "wide"],
            ["Position", (row) => row.position],
            ["Unread", (row) => (row.lag === null ? NONE : count(row.lag)), "number"],
            ["Behind", (row) => (row.lagMs === null ? NONE : duration(row.lagMs)), "number"],
          ]}
        />
      )}
    </>
  );
}

function Entries({ route, topic }: { route: Route; topic: Topic }) {
  const { target } = route;
  const from = route.get("from");
  const oldestFirst = route.get("order") === "oldest";

  // The live tail is the newest page.
  const isLive = from === undefined && !oldestFirst;
  const page = useData<Page<Entry>>(
    "topic/entries",
    { ...target, from, oldestFirst },
    isLive ? 1_000 : 5_000,
  );
  const tabs: Tab[] = [
    ["Live, newest first", route.with({ order: null, from: null }), isLive],
    ["Oldest first", route.with({ order: "oldest", from: null }), oldestFirst],
  ];
  const jump = ({ time = "" }: Values) => go(route.with({ order: "oldest", from: new Date(time).getTime() }));
  const stream = ({ shard }: Entry) =>
    topic.type === "stream" ? target : { ...target, name: `${target.name}[${shard}]` };
  return (
    <>
      <h2>Entries</h2>
      <div class="row">
        <Tabs label="Order" tabs={tabs} />
        <form class="row" onSubmit={withValues(jump)}>
          <Field label="From this time on" name="time" type="datetime-local" step={1} required />
          <button type="submit">Jump</button>
        </form>
      </div>
      <PagedTable
        label="Entries"
        route={route}
        from={page}
        id={(entry) => `${entry.shard} ${entry.id}`}
        empty="No entries here."
        columns={[
          ["Time", (entry) => dateTime(Number.parseInt(entry.id, 10))],
          ["Id", (entry) => entry.id],
          topic.type === "topic" && ["Shard", (entry) => entry.shard, "number"],
          topic.type === "topic" && ["Key", (entry) => entry.key && <Name text={entry.key.text} />, "short"],
          ["Fields", (entry) => <Fields entry={entry} stream={stream(entry)} />, "wide"],
        ]}
      />
    </>
  );
}

function Fields({ entry, stream }: { entry: Entry; stream: Target }) {
  const load = (at: number) => () => downloadValue(stream, ["XRANGE", entry.id, entry.id], [0, 1, at]);
  return (
    <div class="fields">
      {pairs(entry.fields).map(([name, value], at) => (
        <span key={at}>
          <span class="muted">
            <Name text={name.text} />
          </span>{" "}
          <Value value={value} load={load(2 * at + 1)} />
        </span>
      ))}
      {entry.key && entry.fields.length === 0 && <span class="muted">The key was deleted.</span>}
      {entry.fieldsLeftOut > 0 && <span class="muted">and {counted(entry.fieldsLeftOut, "more field")}</span>}
    </div>
  );
}
