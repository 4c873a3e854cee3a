// The page for the message that has a producer's ID, and the form that leads to it.

import { download, read, type Target, write } from "../api";
import { DialogButton } from "../components/changes";
import { Field, withValues } from "../components/forms";
import { Heading, TargetLink } from "../components/layout";
import { Loaded } from "../components/notices";
import { useData } from "../data";
import { go, href, hrefOf, type Route } from "../route";
import { DeadLetterActions, type Message, MessageContent, Outcome } from "./message";
import type { Queue } from "./queue";

export function JobSearch({ target }: { target: Target }) {
  return (
    <form
      class="row"
      aria-label="Find a job"
      onSubmit={withValues(({ id }) => go(href("job", { ...target, id })))}
    >
      <Field label="Find a job by the ID given by the producer" name="id" type="search" required />
      <button type="submit">Find</button>
    </form>
  );
}

export function JobPage({ route }: { route: Route }) {
  const { target } = route;
  const request = { ...target, jobId: route.get("id") ?? "" };
  const job = useData<Message>("job", request, 1_000);
  const queue = useData<Queue>("queue", target).reply;

  const back = hrefOf("queue", target, { state: job.reply?.state });
  const cancel = async () => {
    await write("job/cancel", { ...request, id: job.reply?.id });
    const other = await read<Message>("job", request).catch(() => undefined);
    const rest = other ? ` Message ${other.id} has the same ID, and is still in the queue.` : "";
    return <Outcome text={`The job was cancelled.${rest}`} back={back} />;
  };

  // A user may be allowed to cancel a job without being allowed to see it.
  const mayExist = job.reply !== undefined || job.error?.status === 403;
  return (
    <>
      <Heading
        title={`Job ${request.jobId}`}
        detail={
          <>
            {job.reply ? `Message ${job.reply.id} in` : "In"} the queue{" "}
            <TargetLink target={target} href={back} />
          </>
        }
      >
        {job.reply && queue && <DeadLetterActions target={target} queue={queue} message={job.reply} />}
        {queue?.mayCancel && mayExist && (
          <DialogButton
            label="Cancel job"
            title="Cancel this job?"
            action="Remove job"
            isDestructive
            onSubmit={cancel}
          >
            <p>
              {job.reply ? `Message ${job.reply.id}` : "Every message with this ID"} is removed permanently.
              If a worker is running it, that worker loses its lease.
            </p>
          </DialogButton>
        )}
      </Heading>
      <Loaded from={job}>
        {(message) => <MessageContent message={message} load={() => download("job/download", request)} />}
      </Loaded>
    </>
  );
}
