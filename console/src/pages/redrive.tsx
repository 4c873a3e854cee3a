// Shows the failure reasons of dead letters, and the job that redrives them.

import { write } from "../api";
import { ActionButton, DialogButton } from "../components/changes";
import { Field, Filter, type Values } from "../components/forms";
import { Loaded, Notice } from "../components/notices";
import { Name } from "../components/text";
import { useData } from "../data";
import { count, counted, sentence } from "../format";
import type { Route } from "../route";

type Reasons = { matching: number; isComplete: boolean; reasons: [string, number][] };

type Job = {
  user: string;
  rate: number;
  limit: number;
  done: number;
  /** The number of messages that could not be redriven, and why. */
  kept: number;
  keptBecause: string | null;
  state: "running" | "finished" | "cancelled" | "failed";
  error: string | null;
};

type Props = { route: Route; dead: number; mayRedrive: boolean };

/** Returns the dead letters that the URL chooses: by their whole reason, or by a part of it. */
export function reasonFilter(route: Route): { reason: string; isExact: boolean } {
  const whole = route.get("exactly");
  return { reason: whole ?? route.get("reason") ?? "", isExact: whole !== undefined };
}

export function DeadMessages({ route, dead, mayRedrive }: Props) {
  const reasons = useData<Reasons>("queue/reasons", { ...route.target, ...reasonFilter(route) });
  const job = useData<Job | null>("redrive", route.target, 1_000);
  const cancel = async () => {
    await write("redrive/cancel", route.target);
  };
  return (
    <>
      {job.reply && (
        <Loaded from={job}>
          {(job) => job && <Progress job={job} onCancel={mayRedrive ? cancel : undefined} />}
        </Loaded>
      )}
      <div class="row">
        <Filter route={route} label="Reason contains" name="reason" clears={{ exactly: null }} />
        {mayRedrive && reasons.reply && job.reply?.state !== "running" && (
          <StartButton route={route} dead={dead} reasons={reasons.reply} />
        )}
      </div>
      <Loaded from={reasons}>{(reply) => <ReasonLinks route={route} reasons={reply} />}</Loaded>
    </>
  );
}

function StartButton({ route, dead, reasons }: { route: Route; dead: number; reasons: Reasons }) {
  const filter = reasonFilter(route);
  const isFiltered = filter.isExact || filter.reason !== "";

  // Without a filter every message matches, regardless of how many were examined.
  const isCounted = reasons.isComplete || !isFiltered;
  const matching = isFiltered ? reasons.matching : dead;
  if (matching === 0 && isCounted) return null;

  const messages = `${isCounted ? "" : "at least "}${counted(matching, "message")}`;
  const start = async ({ rate }: Values) => {
    await write("redrive/start", {
      ...route.target,
      ...filter,
      rate: Number(rate),
      limit: isCounted ? matching : dead,
    });
  };
  return (
    <DialogButton
      label={`Run ${messages} again`}
      title="Run dead messages again"
      action="Start"
      onSubmit={start}
    >
      <p>
        This makes {messages} ready again, the oldest first
        {isFiltered && (
          <>
            : those whose reason {filter.isExact ? "is" : "contains"} “<Name text={filter.reason} />”
          </>
        )}
        . Workers also receive those whose time to live is over. The job goes on when you leave this page.
      </p>
      <Field
        label="Messages a second"
        name="rate"
        type="number"
        initial={100}
        min={1}
        max={10_000}
        required
      />
    </DialogButton>
  );
}

function ReasonLinks({ route, reasons }: { route: Route; reasons: Reasons }) {
  const filter = reasonFilter(route);
  // The links keep their places while the counts change.
  const sorted = reasons.reasons.toSorted(([a], [b]) => a.localeCompare(b));
  const choose = (exactly: string | null) => route.with({ exactly, reason: null, from: null });
  return (
    <nav class="row reasons" aria-label="Most frequent reasons">
      {sorted.map(([reason, number]) => (
        <a key={reason} href={choose(reason)} aria-current={filter.isExact || undefined}>
          <Name text={reason} /> <strong>{count(number)}</strong>
        </a>
      ))}
      {(filter.isExact || filter.reason) && <a href={choose(null)}>All reasons</a>}
      {!reasons.isComplete && <span class="muted">Counted among the oldest messages.</span>}
    </nav>
  );
}

function Progress({ job, onCancel }: { job: Job; onCancel?: () => Promise<void> }) {
  let done = `${counted(job.done, "message")} redriven.`;
  if (job.kept > 0) {
    done += ` ${counted(job.kept, "message remains", "messages remain")} dead, because ${job.keptBecause}.`;
  }

  if (job.state === "finished")
    return <Notice kind={job.kept > 0 ? "warning" : "good"}>Finished: {done}</Notice>;
  if (job.state === "cancelled") return <Notice kind="warning">Cancelled: {done}</Notice>;
  if (job.state === "failed") {
    return (
      <Notice kind="bad">
        Stopped early: {done} {sentence(job.error ?? "")} The others are still dead.
      </Notice>
    );
  }
  return (
    <div class="card row">
      <progress aria-label="Redriven messages" value={job.done + job.kept} max={job.limit} />
      <span>
        {count(job.done)} of {count(job.limit)}, at {count(job.rate)} a second. Started by{" "}
        <Name text={job.user} />.
      </span>
      {onCancel && <ActionButton label="Cancel job" onClick={onCancel} />}
    </div>
  );
}
