// The page for the message that has a producer's ID, and the form that leads to it.

import { useState } from "preact/hooks";
import { call, download, type Target } from "../api";
import { DialogButton, Field, withValues } from "../components/forms";
import { Heading, TargetLink } from "../components/layout";
import { Loaded, Notice } from "../components/notices";
import { usePolled } from "../polling";
import { go, href, hrefOf, type Route } from "../route";
import { type Message, MessageContent } from "./message";
import type { Queue } from "./queue";

export function JobSearch({ target }: { target: Target }) {
  return (
    <>
      <h2>Find a job</h2>
      <form class="row" onSubmit={withValues(({ id }) => go(href("job", { ...target, id })))}>
        <Field label="ID given by the producer" name="id" type="search" required />
        <button type="submit">Find</button>
      </form>
    </>
  );
}

export function JobPage({ route }: { route: Route }) {
  const request = { ...route.target, jobId: route.get("id") ?? "" };
  // The key resets the page's state when the URL names another job.
  return <Job key={JSON.stringify(request)} request={request} />;
}

function Job({ request }: { request: Target & { jobId: string } }) {
  const { jobId, ...target } = request;
  const job = usePolled<Omit<Message, "shard">>("job", request);
  const queue = usePolled<Queue>("queue", target).data;
  const [isCancelled, setCancelled] = useState(false);
  const cancel = () => call("job/cancel", request).then(() => setCancelled(true));

  // A user may be allowed to cancel a job without being allowed to see it.
  const mayExist = job.data !== undefined || job.error?.status === 403;
  const back = hrefOf("queue", target, { state: job.data?.state });
  return (
    <>
      <Heading
        title={`Job ${jobId}`}
        detail={
          <>
            {job.data ? `Message ${job.data.id} in` : "In"} the queue{" "}
            <TargetLink target={target} href={back} />
          </>
        }
      >
        {queue?.mayCancel && mayExist && !isCancelled && (
          <DialogButton
            label="Cancel job"
            title="Cancel this job?"
            action="Remove job"
            isDestructive
            onSubmit={cancel}
          >
            <p>The job is removed permanently. If a worker is running it, that worker loses its lease.</p>
          </DialogButton>
        )}
      </Heading>
      {isCancelled ? (
        <Notice kind="good">
          The job was cancelled. <a href={back}>Back to the queue</a>
        </Notice>
      ) : (
        <Loaded from={job}>
          {(data) => <MessageContent message={data} load={() => download("job/download", request)} />}
        </Loaded>
      )}
    </>
  );
}
