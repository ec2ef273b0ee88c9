// The time zone in which all pages show and read times. The browser remembers the choice.

export const ZONES = [...new Set(["UTC", ...Intl.supportedValuesOf("timeZone")])];

let format = formatOf(chosenZone());

function formatOf(zone: string): Intl.DateTimeFormat {
  // Swedish dates are those of ISO 8601.
  return new Intl.DateTimeFormat("sv", { dateStyle: "short", timeStyle: "medium", timeZone: zone || undefined });
}

/** Empty for the zone of the browser. */
export function chosenZone(): string {
  return ZONES.find((zone) => zone === localStorage.zone) ?? "";
}

export function chooseZone(zone: string): void {
  localStorage.zone = zone;
  format = formatOf(zone);
}

export function zoneName(): string {
  return format.resolvedOptions().timeZone;
}

/** `2026-03-01 14:05:09`. Producers can write timestamps that no date has. */
export function wallClock(ms: number): string {
  return Number.isNaN(new Date(ms).getTime()) ? String(ms) : format.format(ms);
}

/** The value of a field for a date and a time. */
export function toField(ms: number): string {
  return wallClock(ms).replace(" ", "T").slice(0, 16);
}

/** The moment in such a field, or NaN. */
export function fromField(text: string): number {
  const wall = Date.parse(text + "Z");
  const offset = (ms: number) => Date.parse(wallClock(ms).replace(" ", "T") + "Z") - ms;
  // Twice, because summer time can begin between the first guess and the result.
  return wall - offset(wall - offset(wall));
}
