// The login page, which asks for a user name and a password.

import { useState } from "preact/hooks";
import { write } from "../api";
import { useAction } from "../components/changes";
import { Field, type Values, withValues } from "../components/forms";
import { Button, Heading } from "../components/layout";
import { Notice } from "../components/notices";

export function LoginPage({ hasEnded }: { hasEnded: boolean }) {
  const [error, setError] = useState("");
  const login = useAction(async (credentials: Values) => {
    await write("login", credentials);
  }, setError);
  return (
    <form class="card" onSubmit={withValues(login.run)}>
      <Heading title="Log in to Flin" detail="Use the same user and password as a Redis client." />
      {hasEnded && (
        <Notice kind="warning">
          Your login has ended. This happens after 8 hours, if your password or user is removed or disabled,
          or if you log out in another tab.
        </Notice>
      )}
      <Field label="User" name="user" initial="default" autocomplete="username" />
      <Field label="Password" name="password" type="password" autocomplete="current-password" />
      {error && <Notice kind="bad">{error}</Notice>}
      <Button label="Log in" kind="primary" isBusy={login.isBusy} />
    </form>
  );
}
