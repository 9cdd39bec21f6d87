// Client and worker for the work queues of LedgerMQ, over its HTTP API.
export { Client } from './client.js';
export { ClientError, Failure } from './errors.js';
export { Message } from './messages.js';
export { shutdownSignal } from './worker.js';
