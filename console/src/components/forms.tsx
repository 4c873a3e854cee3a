// Forms: those that change the URL, and dialogs that change data.

import type { ComponentChildren, JSX } from "preact";
import { useEffect, useId, useRef, useState } from "preact/hooks";
import { sentence } from "../format";
import { go, type Route } from "../route";
import { Notice } from "./notices";

export type Values = Record<string, string>;

type FieldProps = {
  label: string;
  name: string;
  initial?: string | number;
  multiline?: boolean;
} & Pick<
  JSX.IntrinsicElements["input"],
  "min" | "max" | "step" | "required" | "maxLength" | "autocomplete"
> & {
    type?: "text" | "number" | "password" | "search" | "datetime-local";
    size?: number;
  };

export function Field({ label, initial, multiline, ...attributes }: FieldProps): JSX.Element {
  const id = useId();
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {multiline ? (
        <textarea
          id={id}
          name={attributes.name}
          rows={6}
          spellcheck={false}
          defaultValue={String(initial ?? "")}
        />
      ) : (
        <input
          id={id}
          autocomplete="off"
          spellcheck={false}
          defaultValue={String(initial ?? "")}
          {...(attributes as object)}
        />
      )}
    </div>
  );
}

/** A handler of `submit` that gets the values of the form. They are read as typed: `FormData` may change line ends. */
export function withValues(handle: (values: Values) => void): (event: Event) => void {
  return (event) => {
    event.preventDefault();
    const fields = (event.currentTarget as HTMLFormElement).querySelectorAll<HTMLInputElement>("[name]");
    handle(Object.fromEntries([...fields].map((field) => [field.name, field.value])));
  };
}

/** One field that sets a parameter of the URL, and goes back to the first page. */
export function Filter(props: { route: Route; label: string; name?: string }): JSX.Element {
  const { route, label, name = "filter" } = props;
  const submit = (values: Values) =>
    go(route.with({ [name]: values[name] || null, offset: null, from: null }));
  return (
    <form class="row" onSubmit={withValues(submit)}>
      <Field key={route.get(name)} label={label} name={name} type="search" initial={route.get(name)} />
      <button type="submit">Filter</button>
    </form>
  );
}

/** Runs an action at most once at a time, and keeps its error. */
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
  /** The label of the button that does it. */
  action: string;
  isDestructive?: boolean;
  /** The dialog stays open with the error if this fails. */
  onSubmit: (values: Values) => Promise<unknown>;
  children: ComponentChildren;
};

/** A button that opens a dialog with a form. */
export function DialogButton(props: DialogProps & { label: string; isQuiet?: boolean }): JSX.Element {
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <button type="button" class={props.isQuiet ? "link" : undefined} onClick={() => setOpen(true)}>
        {props.label}
      </button>
      {isOpen && <Dialog {...props} onClose={() => setOpen(false)} />}
    </>
  );
}

export function Dialog(props: DialogProps & { onClose: () => void }): JSX.Element {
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
          <button type="button" onClick={close}>
            Cancel
          </button>
          <button type="submit" class={props.isDestructive ? "danger" : "primary"}>
            {props.action}
          </button>
        </div>
      </form>
    </dialog>
  );
}
