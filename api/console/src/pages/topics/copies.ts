import { mirrors } from "../../api/calls";
import { useLoad } from "../../api/load";
import type { Mirror } from "../../api/types";

const EVERY_MS = 30_000;
const NONE: ReadonlyMap<string, Mirror> = new Map();

/** The topics that a mirror writes, each with its mirror. Empty for a user who may not view the cluster's state. */
export function useCopies(): ReadonlyMap<string, Mirror> {
  return useLoad(async (signal) => copiesOf((await mirrors.list(signal)).mirrors), [], EVERY_MS).data ?? NONE;
}

function copiesOf(all: readonly Mirror[]): Map<string, Mirror> {
  const written = (mirror: Mirror) => mirror.copies.filter(({ state }) => state === "copying" || state === "promoting");
  return new Map(all.flatMap((mirror) => written(mirror).map(({ topic }) => [topic, mirror] as const)));
}
