// The login page, which asks for a user name and a password.

import { call } from "../api";
import { Field, useAction, type Values, withValues } from "../components/forms";
import { Heading } from "../components/layout";

export function LoginPage({ onLogin }: { onLogin: () => void }) {
  const login = useAction((credentials: Values) => call("login", credentials).then(onLogin));
  return (
    <form class="card" onSubmit={withValues(login.run)}>
      <Heading title="Log in to Flin" detail="Use the same user and password as a Redis client." />
      <Field label="User" name="user" initial="default" autocomplete="username" />
      <Field label="Password" name="password" type="password" autocomplete="current-password" />
      {login.notice}
      <button type="submit" class="primary">
        Log in
      </button>
    </form>
  );
}
