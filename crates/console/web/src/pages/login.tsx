import { useState } from "preact/hooks";
import { type Session, post } from "../api";
import { Problem } from "../ui";
import { SignOn } from "./sign_on";

export function Login({ session, onLogin }: { session: Session; onLogin: (session: Session) => void }) {
  const [error, setError] = useState<string>();
  const [isBusy, setBusy] = useState(false);
  const submit = async (event: SubmitEvent) => {
    event.preventDefault();
    const form = new FormData(event.currentTarget as HTMLFormElement);
    setBusy(true);
    try {
      onLogin(await post<Session>("/api/login", { user: form.get("user"), password: form.get("password") }));
    } catch (failure) {
      setError((failure as Error).message);
    }
    setBusy(false);
  };
  return (
    <form class="login card" onSubmit={submit}>
      <img src="/assets/icon.svg" alt="" width="44" height="44" />
      <h1>Log in to {session.clusterName || "Kalda"}</h1>
      <p>
        {session.hasSignOn ? "Your ACLs apply here, too." : session.hasPasswords ? "Use the account of your Kafka client. Its ACLs apply here, too." : "This cluster accepts only tokens. Its operator can turn on single sign-on with console.oidc.client.id."}
      </p>
      {session.hasSignOn && <SignOn />}
      {session.hasPasswords && (
        <>
          <label>
            User
            <input name="user" autocomplete="username" autocapitalize="none" required autofocus={!session.hasSignOn} />
          </label>
          <label>
            Password
            <input name="password" type="password" autocomplete="current-password" required />
          </label>
          {error && <Problem>{error}</Problem>}
          <button class={session.hasSignOn ? undefined : "main"} disabled={isBusy}>
            {isBusy ? "Logging in…" : "Log in"}
          </button>
        </>
      )}
    </form>
  );
}
