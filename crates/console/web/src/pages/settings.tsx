import { useData } from "../api";
import { bytes, duration, matches } from "../format";
import { parameter } from "../router";
import { Badge, Card, Command, Empty, Header, Problem, Search, Table, Waiting, useCommand } from "../ui";

export interface Setting {
  name: string;
  value: string | null;
  source: string;
  isSecret: boolean;
  isReadOnly: boolean;
  default: string | null;
  from: string | null;
  brokers?: number[];
}

/** Why a setting has its value. */
function reason(setting: Setting): string {
  const from = setting.from && setting.from !== setting.name ? ` as ${setting.from}` : "";
  switch (setting.source) {
    case "DYNAMIC_TOPIC_CONFIG":
      return "set for this topic";
    case "DYNAMIC_BROKER_CONFIG":
      return `changed at run time for this broker${from}`;
    case "DYNAMIC_DEFAULT_BROKER_CONFIG":
      return `changed at run time for all brokers${from}`;
    case "STATIC_BROKER_CONFIG":
      return `configuration of the broker${from}`;
    case "DEFAULT_CONFIG":
      return "default";
    default:
      return setting.source.toLowerCase().replaceAll("_", " ");
  }
}

/** A value, and what it means if it is a time or a size. */
function Value({ name, text }: { name: string; text: string | null }) {
  const number = Number(text);
  const unit = name.endsWith(".ms") ? duration : name.endsWith(".bytes") ? bytes : undefined;
  const isEndless = number > Number.MAX_SAFE_INTEGER || (number === -1 && name.includes("retention."));
  return (
    <>
      <span class="mono setting">{text === "" ? "(empty)" : (text ?? "–")}</span>
      {unit && (isEndless || number >= 1000) && <small class="dim unbroken"> {isEndless ? "no limit" : unit(number)}</small>}
    </>
  );
}

export function SettingsTable({ settings }: { settings: Setting[] }) {
  if (!settings.length) return <Empty title="Every setting has its default" />;
  return (
    <Card>
      <Table
        rows={settings}
        id={(it) => it.name + (it.brokers ?? "")}
        columns={[
          { name: "Setting", sort: (it) => it.name, cell: (it) => <span class="mono">{it.name}</span> },
          {
            name: "Value",
            cell: (it) => (it.isSecret ? <Badge>hidden</Badge> : <Value name={it.name} text={it.value} />),
            value: (it) => (it.isSecret ? "hidden" : it.value),
          },
          { name: "Default", wide: true, cell: (it) => <span class="dim"><Value name={it.name} text={it.default} /></span>, value: (it) => it.default },
          {
            name: "Reason",
            sort: reason,
            cell: (it) => (
              <span class="sentence">
                {reason(it)}
                {it.brokers && <small class="dim"> · broker {it.brokers.join(", ")}</small>}
              </span>
            ),
          },
        ]}
      />
    </Card>
  );
}

export function Settings() {
  const [wantsAll, setWantsAll] = parameter("all");
  const [search, setSearch] = parameter("search");
  const { data, error } = useData<{ settings: Setting[]; failed: string[] }>(`/api/settings${wantsAll ? "?all=1" : ""}`, 8);
  const command = useCommand();
  const rows = data?.settings.filter((it) => matches(search, `${it.name} ${it.value}`));
  return (
    <>
      <Header title="Settings">
        <label class="check">
          <input type="checkbox" checked={!!wantsAll} onChange={(event) => setWantsAll(event.currentTarget.checked ? "1" : "")} /> Defaults
        </label>
        <Search value={search} placeholder="Search settings" onInput={setSearch} />
      </Header>
      {data?.failed.map((why) => <Problem>{why}</Problem>)}
      {!rows ? <Waiting error={error} /> : !rows.length && data!.failed.length ? null : <SettingsTable settings={rows} />}
      <Command of={command("export-config --only brokers")} />
    </>
  );
}
