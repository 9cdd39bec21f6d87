// Checks whether the clients of a consumer group have the same subscriptions. They must, because they share its messages.
import type { Client, Subscription } from "../../api/types";

/** Clients with the same subscription to a topic; null: they do not subscribe to it. */
export interface Faction {
  topic: string;
  subscription: Subscription | null;
  clients: string[];
}

export interface Consistency {
  /** For the topics with different subscriptions. */
  factions: Faction[];
  /** The number of clients that have not reported their subscriptions yet. */
  unknown: number;
}

/** "b||a" and "a || b" mean the same, and so do "" and "*". */
function meaning(subscription: Subscription): string {
  const text = subscription.expression.trim();
  if (subscription.type === "sql") return `sql:${text}`;
  const tags = [...new Set(text.split("||").map((tag) => tag.trim()).filter(Boolean))].sort();
  return `tag:${tags.length === 0 || tags.includes("*") ? "*" : tags.join("||")}`;
}

/** The clients by subscription, for the topics where subscriptions differ. */
export function consistencyOf(clients: readonly Client[]): Consistency {
  const told = clients.filter((client) => client.subscriptions.length > 0);
  const topics = [...new Set(told.flatMap((client) => client.subscriptions.map((s) => s.topic)))].sort();
  const factions: Faction[] = [];
  for (const topic of topics) {
    const found = new Map<string, Faction>();
    for (const client of told) {
      const subscription = client.subscriptions.find((s) => s.topic === topic) ?? null;
      // Workers of one consumer group may read different topics.
      if (!subscription && client.worker) continue;
      const key = subscription ? meaning(subscription) : "";
      const faction = found.get(key);
      if (faction) faction.clients.push(client.client_id);
      else found.set(key, { topic, subscription, clients: [client.client_id] });
    }
    if (found.size > 1) factions.push(...[...found.values()].sort((a, b) => b.clients.length - a.clients.length));
  }
  return { factions, unknown: clients.length - told.length };
}
