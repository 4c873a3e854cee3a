// Forms that change the URL, and dialogs that change data.

import type { ComponentChildren, JSX } from "preact";
import { useEffect, useId, useRef, useState } from "preact/hooks";
import { sentence } from "../format";
import { go, type Route } from "../route";
import { Button } from "./layout";
import { Notice } from "./notices";

export type Values = Record<string, string>;

type Attributes = "min" | "max" | "step" | "required" | "maxLength" | "autocomplete";

type FieldProps = Pick<JSX.IntrinsicElements["input"], Attributes> & {
  label: string;
  name: string;
  initial?: string | number;
  multiline?: boolean;
  type?: "text" | "number" | "password" | "search" | "datetime-local";
  size?: number;
};

export function Field({ label, name, initial, multiline, ...attributes }: FieldProps) {
  const control = { id: useId(), name, spellcheck: false, defaultValue: String(initial ?? "") };
  return (
    <div class="field">
      <label for={control.id}>{label}</label>
      {multiline ? (
        <textarea {...control} rows={6} />
      ) : (
        <input {...control} autocomplete="off" {...(attributes as object)} />
      )}
    </div>
  );
}

/**
 * Returns a `submit` handler that passes the form's values to `handle`. The values are read exactly
 * as typed, because `FormData` may change line endings.
 */
export function withValues(handle: (values: Values) => void): (event: Event) => void {
  return (event) => {
    event.preventDefault();
    const fields = (event.currentTarget as HTMLFormElement).querySelectorAll<HTMLInputElement>("[name]");
    handle(Object.fromEntries([...fields].map((field) => [field.name, field.value])));
  };
}

/** A single field that sets a URL parameter and returns to the first page. */
export function Filter({ route, label, name = "filter" }: { route: Route; label: string; name?: string }) {
  const submit = (values: Values) =>
    go(route.with({ [name]: values[name] || null, offset: null, from: null }));
  return (
    <form class="row" onSubmit={withValues(submit)}>
      <Field key={route.get(name)} label={label} name={name} type="search" initial={route.get(name)} />
      <button type="submit">Filter</button>
    </form>
  );
}

/** Runs an action, prevents concurrent runs, and stores the action's error. */
export function useAction<Argument = void>(action: (argument: Argument) => Promise<unknown>) {
  const [state, setState] = useState<{ isBusy?: boolean; error?: string }>({});
  const run = (argument: Argument) => {
    if (state.isBusy) return;
    setState({ isBusy: true });
    action(argument).then(
      () => setState({}),
      (cause: Error) => setState({ error: sentence(cause.message) }),
    );
  };
  return { run, notice: state.error && <Notice kind="bad">{state.error}</Notice> };
}

type DialogProps = {
  title: string;
  /** The label of the submit button. */
  action: string;
  isDestructive?: boolean;
  /** If this fails, the dialog stays open and shows the error. */
  onSubmit: (values: Values) => Promise<unknown>;
  children: ComponentChildren;
};

type DialogButtonProps = DialogProps & { label: string; kind?: "link" };

/** A button that opens a dialog with a form. */
export function DialogButton(props: DialogButtonProps) {
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <Button label={props.label} kind={props.kind} onClick={() => setOpen(true)} />
      {isOpen && <Dialog {...props} onClose={() => setOpen(false)} />}
    </>
  );
}

/** A button that asks for confirmation before it destroys the item described by `noun`. */
export function DestroyButton(props: Omit<DialogButtonProps, "action"> & { noun: string }) {
  return <DialogButton {...props} action={`${props.label} ${props.noun}`} isDestructive />;
}

export function Dialog(props: DialogProps & { onClose: () => void }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const titleId = useId();
  const close = () => dialog.current?.close();
  const submit = useAction((values: Values) => props.onSubmit(values).then(close));
  useEffect(() => dialog.current?.showModal(), []);
  return (
    <dialog ref={dialog} aria-labelledby={titleId} onClose={props.onClose}>
      <form onSubmit={withValues(submit.run)}>
        <h2 id={titleId}>{props.title}</h2>
        {props.children}
        {submit.notice}
        <div class="row end">
          <Button label="Cancel" onClick={close} />
          <button type="submit" class={props.isDestructive ? "danger" : "primary"}>
            {props.action}
          </button>
        </div>
      </form>
    </dialog>
  );
}
