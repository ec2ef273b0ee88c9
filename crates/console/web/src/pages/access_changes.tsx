// The forms that change users and ACLs.
import { useData } from "../api";
import { Action, Choice, Field, type Values } from "../form";
import { many } from "../format";
import { option, quoted, useSession } from "../ui";

export interface User {
  name: string;
  mechanisms: string[];
  acls: number;
}
export type Acl = Record<"principal" | "permission" | "operation" | "resource" | "pattern" | "name" | "host", string>;
export type Done = () => void;

const ROLES = Object.entries({
  viewer: "viewer: sees all but records",
  reader: "reader: consumes",
  writer: "writer: produces, and creates topics",
  admin: "admin: everything on these names",
  "cluster-admin": "cluster-admin: everything, also users",
});
const OPERATIONS = "READ WRITE DESCRIBE CREATE DELETE ALTER DESCRIBE_CONFIGS ALTER_CONFIGS ALL";

/** One of Kafka's constants for people. */
export function words(constant: string): string {
  return constant.toLowerCase().replaceAll("_", " ");
}

const choices = (constants: string) => constants.split(" ").map((it) => [it, words(it)]);
const hasNames = (value: Values) => !["", "viewer", "cluster-admin"].includes(value("role"));
const names = (value: Values) => (hasNames(value) ? value("names") : "");
/** As in an ACL, only a name with a star is a prefix. */
const prefix = (value: Values) => (names(value).endsWith("*") ? names(value).slice(0, -1) || "*" : "");
const topic = (value: Values) => (prefix(value) ? "" : names(value));
const group = (value: Values) => (topic(value) && value("role") !== "writer" ? value("group") : "");

const RIGHTS: Record<string, string> = { reader: "read describe", writer: "write describe create", admin: "all" };

/** The commands that give a user the role of the form. Only one for a prefix can also create the user. */
function roleCommands(verb: "create" | "alter", name: string, value: Values): string[] {
  const user = `user ${verb} ${quoted(name)}`;
  if (!topic(value)) return [user + option("role", value("role")) + option("prefix", prefix(value))];
  const allow = `acl allow ${quoted(name)} ${RIGHTS[value("role")]}${option("topic", topic(value))}${option("group", group(value))}`;
  return verb === "create" ? [user, allow] : [allow];
}

function grantOf(user: string, value: Values) {
  return value("role") ? { user, role: value("role"), prefix: prefix(value) || null, topic: topic(value) || null, group: group(value) || null } : null;
}

function Role({ value, all }: { value: Values; all: string[][] }) {
  return (
    <>
      <div class="row">
        <Choice name="role" label="Role" all={all} />
        {hasNames(value) && <Field name="names" label="Topic, prefix*, or *" />}
        {topic(value) && value("role") !== "writer" && <Field name="group" label="Group" hint="none" />}
      </div>
      {names(value) && <Matches prefix={prefix(value)} topic={topic(value)} />}
    </>
  );
}

/** The topics that a role would open now. */
function Matches({ prefix, topic }: { prefix: string; topic: string }) {
  const { data, error } = useData<{ topics: { name: string }[] }>("/api/topics", 0);
  const all = data?.topics.map(({ name }) => name).filter((name) => (prefix ? prefix === "*" || name.startsWith(prefix) : name === topic));
  if (!all) return <p class="dim">{error}</p>;
  const listed = all.length ? `: ${all.slice(0, 10).join(", ")}${all.length > 10 ? ", …" : ""}` : "";
  return (
    <p class="dim" role="status">
      This matches {many(all.length, "topic")} that you can see{listed}. {prefix && "It also covers later topics, and groups and transactional ids with this prefix."}
    </p>
  );
}

export function AddUser({ onDone }: { onDone: Done }) {
  return (
    <Action
      title="Add a user"
      verb="Add"
      kind="main"
      operation={(value) => ({ kind: "addUser", name: value("name"), password: value("password"), grant: grantOf(value("name"), value) })}
      onDone={onDone}
      command={(value) => roleCommands("create", value("name"), value)}
    >
      {(value) => (
        <>
          <div class="row">
            <Field name="name" label="Name" />
            <Field name="password" label="Password" />
          </div>
          <Role value={value} all={[["", "none"], ...ROLES]} />
        </>
      )}
    </Action>
  );
}

export function UserActions({ user, onDone }: { user: User; onDone: Done }) {
  const { name, mechanisms } = user;
  const isOwn = useSession().user === name;
  const addRole = (value: Values) => ({ kind: "addAcls", grant: grantOf(name, value) });
  const setPassword = (value: Values) => ({ kind: "setPassword", name, password: value("password") });
  const grant = (value: Values) => roleCommands("alter", name, value);
  const password = () => `user alter ${quoted(name)} --password-file password.txt`;
  const remove = () => `user delete ${quoted(name)}`;
  return (
    <>
      <Action title={`Add role for ${name}`} label="Add role" kind="plain" verb="Add" start={{ role: "reader" }} operation={addRole} onDone={onDone} command={grant}>
        {(value) => <Role value={value} all={ROLES} />}
      </Action>
      {mechanisms.length > 0 && (
        <Action title={`Password of ${name}`} label="Password" kind="plain" verb="Save" operation={setPassword} onDone={onDone} command={password}>
          {() => <Field name="password" label="New password" />}
        </Action>
      )}
      {!isOwn && (
        <Action title={`Remove ${name}`} label="Remove" kind="plain" verb="Remove" isDangerous isPlannedAtOnce operation={() => ({ kind: "deleteUser", name })} onDone={onDone} command={remove} />
      )}
    </>
  );
}

function aclOptions(acl: Acl): string {
  const way = words(acl.permission);
  const kind = acl.resource === "USER" ? "user-principal" : words(acl.resource).replace(" ", "-");
  return [
    option(`${way}-principal`, acl.principal),
    acl.host === "*" ? "" : option(`${way}-host`, acl.host),
    option("operation", acl.operation.replaceAll("_", "")),
    kind === "cluster" ? " --cluster" : option(kind, acl.name),
    acl.pattern === "PREFIXED" ? " --resource-pattern-type prefixed" : "",
  ].join("");
}

function aclCommand(acl: Acl, change: "add" | "remove"): string {
  // Only Kafka's tool knows the other resources and principals.
  if (!/^(TOPIC|GROUP|TRANSACTIONAL_ID|CLUSTER)$/.test(acl.resource) || !/^(User|Group):/.test(acl.principal)) return `acls --${change}${aclOptions(acl)}`;
  const kind = words(acl.resource).replace(" ", "-");
  return [
    `acl ${change === "add" ? words(acl.permission) : "delete"} ${quoted(acl.principal)} ${acl.operation.replaceAll("_", "").toLowerCase()}`,
    kind === "cluster" ? " --cluster" : option(kind, acl.name),
    acl.pattern === "PREFIXED" ? " --prefixed" : "",
    acl.host === "*" ? "" : option("host", acl.host),
    change === "remove" && acl.permission === "DENY" ? " --denied" : "",
  ].join("");
}

function aclOf(value: Values): Acl {
  const name = value("resource") === "CLUSTER" ? "kafka-cluster" : value("name");
  const isPrefix = /.\*$/.test(name);
  return {
    principal: value("user").includes(":") ? value("user") : `User:${value("user")}`,
    permission: value("permission"),
    operation: value("operation"),
    resource: value("resource"),
    pattern: isPrefix ? "PREFIXED" : "LITERAL",
    name: isPrefix ? name.slice(0, -1) : name,
    host: value("host") || "*",
  };
}

export function AddAcl({ onDone }: { onDone: Done }) {
  return (
    <Action
      title="Add an ACL"
      verb="Add"
      kind="main"
      start={{ permission: "ALLOW", operation: "READ", resource: "TOPIC" }}
      operation={(value) => ({ kind: "addAcls", acls: [aclOf(value)] })}
      onDone={onDone}
      command={(value) => aclCommand(aclOf(value), "add")}
    >
      {(value) => (
        <>
          <div class="row">
            <Field name="user" label="User" />
            <Choice name="permission" label="Permission" all={choices("ALLOW DENY")} />
            <Choice name="operation" label="Operation" all={choices(OPERATIONS)} />
          </div>
          <div class="row">
            <Choice name="resource" label="Resource" all={choices("TOPIC GROUP TRANSACTIONAL_ID CLUSTER")} />
            {value("resource") !== "CLUSTER" && <Field name="name" label="Name, prefix*, or *" />}
            <Field name="host" label="From address" hint="any" />
          </div>
        </>
      )}
    </Action>
  );
}

export function RemoveAcl({ acl, onDone }: { acl: Acl; onDone: Done }) {
  return (
    <Action
      title="Remove the ACL"
      label="Remove"
      kind="plain"
      verb="Remove"
      isDangerous
      isPlannedAtOnce
      operation={() => ({ kind: "deleteAcls", acls: [acl] })}
      onDone={onDone}
      command={() => aclCommand(acl, "remove")}
    />
  );
}
