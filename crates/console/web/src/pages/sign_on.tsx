// Single sign-on. The node sends the browser to the provider, and names a failure in `?login=`.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Problem } from "../ui";

const PROBLEMS: ReadonlyMap<string, string> = new Map([
  ["state", "This login did not begin in this browser, or it took too long. Try again."],
  ["refused", "Your identity provider has refused the login."],
  ["provider", "The console could not complete the login with the identity provider. The log of the node says why."],
  ["token", "The brokers do not accept the token of your identity provider. The log of the node says why."],
]);

export function SignOn(): JSX.Element {
  const [problem] = useState(() => PROBLEMS.get(new URLSearchParams(location.search).get("login") ?? ""));
  const begin = (): void => {
    const page = problem ? "/" : location.pathname + location.search;
    location.assign(`/login/start?to=${encodeURIComponent(page)}`);
  };
  return (
    <>
      {problem && <Problem>{problem}</Problem>}
      <button type="button" class="main" onClick={begin}>
        Log in with single sign-on
      </button>
    </>
  );
}
