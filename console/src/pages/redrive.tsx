// Shows the failure reasons of dead letters, and the job that redrives them.

import { call } from "../api";
import { DialogButton, Field, Filter, useAction, type Values } from "../components/forms";
import { Button } from "../components/layout";
import { Notice } from "../components/notices";
import { Name } from "../components/text";
import { count, counted, sentence } from "../format";
import { usePolled } from "../polling";
import type { Route } from "../route";

type Reasons = { matching: number; isComplete: boolean; reasons: [string, number][] };

type Job = {
  user: string;
  rate: number;
  limit: number;
  done: number;
  state: "running" | "finished" | "cancelled" | "failed";
  error: string | null;
};

type Props = { route: Route; dead: number; mayRedrive: boolean };

export function DeadMessages({ route, dead, mayRedrive }: Props) {
  const request = { ...route.target, reason: route.get("reason") };
  const preview = usePolled<Reasons>("queue/reasons", request, { version: String(dead) }).data;
  const job = usePolled<Job | null>("redrive", route.target, { everyMs: 1_000 });
  const cancel = useAction(() => call("redrive/cancel", route.target).then(job.reload));
  // Without a filter every message matches, regardless of how many were examined.
  const isExact = preview?.isComplete || !request.reason;
  const matching = request.reason ? (preview?.matching ?? 0) : dead;
  const messages = `${isExact ? "" : "at least "}${counted(matching, "message")}`;
  const limit = isExact ? matching : dead;
  const start = ({ rate }: Values) =>
    call("redrive/start", { ...request, rate: Number(rate), limit }).then(job.reload);
  return (
    <>
      {job.data && <Progress job={job.data} onCancel={mayRedrive ? cancel.run : undefined} />}
      {cancel.notice}
      <div class="row">
        <Filter route={route} label="Reason contains" name="reason" />
        {mayRedrive && preview && (matching > 0 || !isExact) && job.data?.state !== "running" && (
          <DialogButton
            label={`Run ${messages} again`}
            title="Run dead messages again"
            action="Start"
            onSubmit={start}
          >
            <p>
              This makes {messages} ready again, the oldest first
              {request.reason && (
                <>
                  : those whose reason contains “<Name text={request.reason} />”
                </>
              )}
              . Those whose time to live is over are removed instead. The job goes on when you leave this
              page.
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
        )}
      </div>
      {preview && preview.reasons.length > 0 && (
        <nav class="row reasons" aria-label="Most frequent reasons">
          {preview.reasons.map(([reason, number]) => (
            <a key={reason} href={route.with({ reason, from: null })}>
              <Name text={reason} /> <strong>{count(number)}</strong>
            </a>
          ))}
          {request.reason && <a href={route.with({ reason: null, from: null })}>All reasons</a>}
          {!preview.isComplete && <span class="muted">Counted among the oldest messages.</span>}
        </nav>
      )}
    </>
  );
}

function Progress({ job, onCancel }: { job: Job; onCancel?: () => void }) {
  const done = `${counted(job.done, "message")} redriven.`;
  if (job.state === "finished") return <Notice kind="good">Finished: {done}</Notice>;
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
      <progress aria-label="Redriven messages" value={job.done} max={job.limit} />
      <span>
        {count(job.done)} of {count(job.limit)}, at {count(job.rate)} a second. Started by{" "}
        <Name text={job.user} />.
      </span>
      {onCancel && <Button label="Cancel job" onClick={onCancel} />}
    </div>
  );
}
