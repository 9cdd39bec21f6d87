// The types of the HTTP API: the messages of admin.proto, which types.mjs generates, and what that file does not have.
// 64-bit integers are numbers, bytes are base64, and enums are their names.
import type { Sentence, StartFrom } from "./admin";

export type * from "./admin";

// The values of text fields. A text that is missing for one of them does not compile.
export type AccessAction = "publish" | "subscribe" | "create" | "update" | "delete" | "get" | "list";
export type CopyState = "copying" | "promoting" | "promoted" | "deleted";
export type DeliveryEventKind = "leased" | "settled" | "dead_lettered" | "changed" | "given_back" | "released";
export type DiskLevel = "normal" | "warn" | "clean" | "refuse";
export type FilterType = "tag" | "sql";
export type Health = "good" | "bad" | "unknown";
export type Level = "ok" | "warn" | "unknown" | "bad";
export type MirrorState = "copying" | "paused" | "promoting" | "promoted";
export type ReplicaRole = "leader" | "follower" | "candidate" | "learner" | "rejoining";
export type WhyReason =
  | "not_found" | "not_due" | "in_transaction" | "transaction_given_up" | "acknowledged" | "dead_lettered" | "filtered"
  | "before_start" | "passed_over" | "expired" | "leased" | "behind_predecessor" | "behind_spread" | "group_paused"
  | "in_flight_limit" | "consumer_offline" | "not_subscribed" | "ready";

/** The permissions of a user in the console. Each role includes the ones before. */
export type Role = "see" | "operate" | "administer";

/** The largest and smallest values that the node accepts. */
export interface Limits {
  topic_name_bytes: number;
  group_name_bytes: number;
  user_name_bytes: number;
  queues: number;
  attempts: number;
  retry_levels: number;
  retry_pause_ms: number;
  dedup_window_min_ms: number;
  dedup_window_max_ms: number;
  lite_idle_min_ms: number;
  body_bytes: number;
  properties: number;
  /** Names and values of properties, tag and keys together. */
  properties_bytes: number;
  message_group_bytes: number;
  lite_topic_bytes: number;
  delay_ms: number;
  broker_groups: number;
  /** Open transactions in one answer, from each broker group. */
  listed_transactions: number;
}

/** The values of settings that are not set. */
export interface Defaults {
  retention_ms: number;
  /** The size of the log of a broker group; 0: no limit. */
  log_bytes: number;
  dedup_window_ms: number;
  queues: number;
  priority_queues: number;
  attempts: number;
  start_from: StartFrom;
}

export interface Session {
  access_control: boolean;
  /** Empty without access control. */
  user: string;
  /** After a sign-in at an identity provider: the person, and the users whose rules apply. */
  person?: { name: string; users: string[] } | null;
  role: Role;
  expires_unix_ms: number | null;
  cluster: string;
  node: { id: number; name: string };
  version: string;
  limits: Limits;
  defaults: Defaults;
}

/** The identity provider of the node. Without one its name is empty. */
export interface Provider {
  enabled: boolean;
  provider: string;
}

/** The parameters with which the identity provider sends the browser back. */
export interface ProviderReturn {
  state: string;
  code: string;
  error: string;
}

export interface SignedIn {
  session: Session;
  /** The page at which the sign-in began. */
  to: string;
}

export interface LoginRequest {
  user: string;
  secret: string;
}

/** The name of a gRPC status; `NETWORK` if the node did not answer, `UNANSWERED` if it may have made a change. */
export type ErrorCode =
  | "CANCELLED" | "UNKNOWN" | "INVALID_ARGUMENT" | "DEADLINE_EXCEEDED" | "NOT_FOUND" | "ALREADY_EXISTS"
  | "PERMISSION_DENIED" | "RESOURCE_EXHAUSTED" | "FAILED_PRECONDITION" | "ABORTED" | "OUT_OF_RANGE"
  | "UNIMPLEMENTED" | "INTERNAL" | "UNAVAILABLE" | "DATA_LOSS" | "UNAUTHENTICATED" | "NETWORK" | "UNANSWERED";

export interface ErrorBody {
  error: { code: ErrorCode; message: string; localized?: Sentence };
}
