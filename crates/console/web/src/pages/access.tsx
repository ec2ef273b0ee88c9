// Users and ACLs.
import { useData } from "../api";
import { count, matches } from "../format";
import { parameter, setQuery } from "../router";
import { Badge, Card, Command, Header, Problem, Search, Table, Tabs, Waiting, useCommand } from "../ui";
import { type Acl, AddAcl, AddUser, type Done, RemoveAcl, type User, UserActions, words } from "./access_changes";

interface Listed {
  users: User[];
  acls: Acl[];
  hasAuthorizer: boolean;
  mayChange: boolean;
}

export function Access() {
  const { data, error, reload } = useData<Listed>("/api/access");
  const [search, setSearch] = parameter("search");
  const command = useCommand();
  const tab = parameter("tab")[0] || "users";
  const onDone: Done = reload;
  return (
    <>
      <Header title="Access">
        <Search value={search} placeholder="Search users and ACLs" onInput={setSearch} />
        {data?.mayChange && (tab === "users" ? <AddUser onDone={onDone} /> : <AddAcl onDone={onDone} />)}
      </Header>
      {!data ? (
        <Waiting error={error} />
      ) : (
        <>
          {!data.hasAuthorizer && <Problem>This cluster has no authorizer: every client that can connect may do everything.</Problem>}
          <Tabs all={Object.entries({ users: "Users", acls: "ACLs" })} current={tab} onPick={(tab) => setQuery({ tab }, "push")} />
          <Card>{tab === "users" ? <Users data={data} search={search} onDone={onDone} /> : <Acls data={data} search={search} onDone={onDone} />}</Card>
          <Command of={command(tab === "users" ? "user list" : "acl list")} />
        </>
      )}
    </>
  );
}

type List = { data: Listed; search: string; onDone: Done };

function Users({ data, search, onDone }: List) {
  return (
    <Table
      rows={data.users.filter((user) => matches(search, `User:${user.name}`))}
      id={(user) => user.name}
      actions={data.mayChange ? (user) => <UserActions user={user} onDone={onDone} /> : undefined}
      columns={[
        {
          name: "User",
          sort: (user) => user.name,
          cell: (user) => (
            <a class="name" href={`/access?tab=acls&search=${encodeURIComponent(`User:${user.name}`)}`}>
              {user.name}
            </a>
          ),
        },
        { name: "Password for", wide: true, cell: (user) => user.mechanisms.join(", ") || "–" },
        { name: "ACLs", right: true, sort: (user) => user.acls, cell: (user) => count(user.acls) },
      ]}
    />
  );
}

function Acls({ data, search, onDone }: List) {
  const resource = (acl: Acl) => `${words(acl.resource)} ${acl.pattern === "PREFIXED" ? "prefix " : ""}${acl.name}`;
  return (
    <Table
      rows={data.acls.filter((acl) => matches(search, Object.values(acl).join(" ")))}
      id={(acl) => JSON.stringify(acl)}
      actions={data.mayChange ? (acl) => <RemoveAcl acl={acl} onDone={onDone} /> : undefined}
      columns={[
        { name: "Principal", sort: (acl) => acl.principal, cell: (acl) => <span class="name">{acl.principal}</span> },
        {
          name: "Right",
          sort: (acl) => acl.permission + acl.operation,
          cell: (acl) => <Badge tone={acl.permission === "DENY" ? "bad" : "good"}>{words(`${acl.permission} ${acl.operation}`)}</Badge>,
        },
        { name: "Resource", sort: resource, cell: resource },
        { name: "Host", wide: true, cell: (acl) => acl.host },
      ]}
    />
  );
}
