// Form fields, and forms that change the URL.

import type { JSX } from "preact";
import { useId, useLayoutEffect } from "preact/hooks";
import { go, type Parameters, type Route } from "../route";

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
  // Follow the URL without replacing the field, which would lose the focus.
  useLayoutEffect(() => {
    (document.getElementById(control.id) as HTMLInputElement).value = control.defaultValue;
  }, [control.id, control.defaultValue]);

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

type FilterProps = { route: Route; label: string; name?: string; clears?: Parameters };

/** A single field that sets a URL parameter and returns to the first page. */
export function Filter({ route, label, name = "filter", clears }: FilterProps) {
  const submit = (values: Values) =>
    go(route.with({ ...clears, [name]: values[name] || null, offset: null, from: null }));
  return (
    <form class="row" onSubmit={withValues(submit)}>
      <Field label={label} name={name} type="search" initial={route.get(name)} />
      <button type="submit">Filter</button>
    </form>
  );
}
