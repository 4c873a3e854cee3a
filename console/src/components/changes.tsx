// The buttons and dialogs through which all pages change data.
//
// A dialog belongs to the application shell, and keeps the props that it was opened with. Its change
// therefore refers to what the user saw at that moment, even if the page has been updated since.

import { type ComponentChildren, createContext, type JSX } from "preact";
import { useContext, useEffect, useId, useRef, useState } from "preact/hooks";
import { type Target, write } from "../api";
import { reloadAll } from "../data";
import { sentence, timeOfDay } from "../format";
import { go, href, Route } from "../route";
import { Field, type Values, withValues } from "./forms";
import { Button, type ButtonKind } from "./layout";
import { Notice, type NoticeKind } from "./notices";
import { asShown, Name } from "./text";

/** An action can end with a message for the user. */
// biome-ignore lint/suspicious/noConfusingVoidType: most actions return nothing
type Outcome = Promise<string | JSX.Element | void>;

type DialogProps = {
  title: string;
  /** The label of the submit button. */
  action: string;
  isDestructive?: boolean;
  /** Whether to change nothing if the user has not touched any field. */
  isEdit?: boolean;
  /** If this fails, the dialog stays open and shows the error. */
  onSubmit: (values: Values) => Outcome;
  children: ComponentChildren;
};

type Changes = {
  dialog?: DialogProps;
  announcement?: { kind: NoticeKind; message: ComponentChildren; view: string; timeMs: number };
  open: (dialog?: DialogProps) => void;
  announce: (kind: NoticeKind, message: ComponentChildren) => void;
};

/** How long a button stays inactive after its action, which absorbs a repeated click or key. */
const HOLD_MS = 500;

const Context = createContext<Changes>({ open: () => {}, announce: () => {} });

/** Keeps the open dialog and the outcome of the last action, until the user leaves `view`. */
export function ChangesProvider({ view, children }: { view: string; children: ComponentChildren }) {
  const [dialog, open] = useState<DialogProps>();
  const [announcement, setAnnouncement] = useState<Changes["announcement"]>();
  useEffect(() => {
    open(undefined);
    setAnnouncement((last) => (last?.view === view ? last : undefined));
  }, [view]);

  // An action may have just led to another view.
  const announce = (kind: NoticeKind, message: ComponentChildren) =>
    setAnnouncement(
      message ? { kind, message, view: new Route(location.hash).view, timeMs: Date.now() } : undefined,
    );
  return <Context.Provider value={{ dialog, announcement, open, announce }}>{children}</Context.Provider>;
}

export function DialogAndOutcome() {
  const { dialog, announcement } = useContext(Context);
  return (
    <>
      {announcement && (
        <Notice kind={announcement.kind}>
          At {timeOfDay(announcement.timeMs)}: {announcement.message}
        </Notice>
      )}
      {dialog && <Dialog {...dialog} />}
    </>
  );
}

export function useOpenDialog(): (dialog: DialogProps) => void {
  return useContext(Context).open;
}

/** Leads to another page, which takes this one's place in the browser's history. */
export function Redirect({ to }: { to: string }) {
  const { dialog } = useContext(Context);
  useEffect(() => {
    // Leaving would close the dialog, with whatever the user has typed.
    if (!dialog) location.replace(to);
  }, [dialog, to]);
  return null;
}

/** Runs an action once at a time, reports its outcome, and then reloads the page's data. */
export function useAction<Argument = void>(
  action: (argument: Argument) => Outcome,
  onError: (message: string) => void,
) {
  const { announce } = useContext(Context);
  // A second click can arrive before the state has been rendered.
  const isRunning = useRef(false);
  const [isBusy, setBusy] = useState(false);
  const release = () => {
    isRunning.current = false;
    setBusy(false);
  };

  const run = async (argument: Argument) => {
    if (isRunning.current) return;
    isRunning.current = true;
    setBusy(true);
    try {
      announce("good", (await action(argument)) ?? undefined);
      setTimeout(release, HOLD_MS);
    } catch (cause) {
      onError(sentence((cause as Error).message));
      release();
    }
    reloadAll();
  };
  return { run, isBusy };
}

/** A button that acts without a dialog. */
export function ActionButton(props: { label: string; kind?: ButtonKind; onClick: () => Outcome }) {
  const { announce } = useContext(Context);
  const { run, isBusy } = useAction(props.onClick, (message) => announce("bad", <Name text={message} />));
  return <Button {...props} isBusy={isBusy} onClick={run} />;
}

type DialogButtonProps = DialogProps & { label: string; kind?: "link" };

/** A button that opens a dialog with a form. */
export function DialogButton(props: DialogButtonProps) {
  const open = useOpenDialog();
  return <Button label={props.label} kind={props.kind} onClick={() => open(props)} />;
}

/** A button that asks for confirmation before it destroys the item described by `noun`. */
export function DestroyButton(props: Omit<DialogButtonProps, "action"> & { noun: string }) {
  return <DialogButton {...props} action={`${props.label} ${props.noun}`} isDestructive />;
}

/** Builds a request that destroys `target`. The user may have typed its name as it is shown. */
export function confirmed(target: Target, { confirmation = "" }: Values): object {
  return {
    ...target,
    confirmation: asShown(confirmation) === asShown(target.name) ? target.name : confirmation,
  };
}

type DeleteProps = { target: Target; noun: string; page: "queue" | "topic"; contents: string };

/** A button that deletes a queue, topic or stream once the user has typed its name. */
export function DeleteButton({ target, noun, page, contents }: DeleteProps) {
  const remove = async (values: Values) => {
    await write(`${page}/delete`, confirmed(target, values));
    go(href(`${page}s`));
    return <Name text={`Deleted the ${noun} ${target.name}.`} />;
  };
  return (
    <DestroyButton label="Delete" title={`Delete this ${noun}?`} noun={noun} onSubmit={remove}>
      <p>
        <Name text={target.name} /> is removed permanently, with its {contents}.
      </p>
      <Field label={`Type the name of the ${noun}`} name="confirmation" />
    </DestroyButton>
  );
}

function Dialog(props: DialogProps) {
  const { open, announce } = useContext(Context);
  const dialog = useRef<HTMLDialogElement>(null);
  const titleId = useId();
  const [error, setError] = useState("");
  useEffect(() => dialog.current?.showModal(), []);

  const close = () => dialog.current?.close();
  // A browser closes a dialog at a repeated Escape, whatever the page says.
  const fail = (message: string) =>
    dialog.current?.open ? setError(message) : announce("bad", <Name text={message} />);
  const submit = useAction(async (values: Values) => {
    const fields = dialog.current?.querySelectorAll<HTMLInputElement>("[name]") ?? [];
    const isUntouched = [...fields].every((field) => field.value === field.defaultValue);
    const outcome = props.isEdit && isUntouched ? undefined : await props.onSubmit(values);
    close();
    return outcome;
  }, fail);
  return (
    <dialog
      ref={dialog}
      aria-labelledby={titleId}
      onCancel={(event) => submit.isBusy && event.preventDefault()}
      onClose={() => open(undefined)}
    >
      <form onSubmit={withValues(submit.run)}>
        <h2 id={titleId}>{props.title}</h2>
        {props.children}
        {error && (
          <Notice kind="bad">
            <Name text={error} />
          </Notice>
        )}
        <div class="row end">
          {submit.isBusy && <span class="muted">Sent. Waiting for the node…</span>}
          <Button label="Cancel" isBusy={submit.isBusy} onClick={close} />
          <Button
            label={props.action}
            kind={props.isDestructive ? "danger" : "primary"}
            isBusy={submit.isBusy}
          />
        </div>
      </form>
    </dialog>
  );
}
