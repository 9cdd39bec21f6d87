export { Client, type ClientOptions } from './client.js';
export type { Duration } from './duration.js';
export { ClientError, type ErrorKind, Failure } from './errors.js';
export { type Job, Message, type MessageOptions, type Outcome, type Sent } from './messages.js';
export { type Handler, type Summary, shutdownSignal, type Worker, type WorkerOptions } from './worker.js';
